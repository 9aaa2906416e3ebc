async fn example(node: neblo_app::Files, link: &str) {
use neblo_app::problem::Code;

match node.get(link, "fetched", |_, _| {}).await {
    Ok(path) => println!("fetched {}", path.display()),
    Err(problem) if problem.code == Code::NotFound => println!("nobody offers it now"),
    Err(problem) if problem.code == Code::Partial => println!("a part is here: the same call fetches the rest"),
    Err(problem) => println!("{problem}"),
}
}
