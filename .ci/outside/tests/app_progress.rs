async fn example(node: neblo_app::Files, link: &str) -> Result<(), neblo_app::Problem> {
node.get(link, "fetched", |done, total| println!("{done} of {total} bytes")).await?;
Ok(())
}
