async fn example() -> Result<(), neblo_app::Problem> {
use neblo_app::Files;

let founder = Files::found("data", "our-photos").await?;
let code = founder.invite().await?;
let friend = Files::join_circle("data", &code).await?; // on another computer
founder.remove(&code).await?;
Ok(())
}
