async fn example(node: neblo_app::Files) -> Result<(), neblo_app::Problem> {
for hit in node.search("holiday type:jpeg").await? {
    println!("{}, {} bytes: {}", hit.name, hit.size, hit.link);
}
Ok(())
}
