//! Asks people once whether their node shares the new versions of what has changed.

use super::has_changed;
use crate::{
    frontend::{
        api::{Client, FollowRequest, ListedPublication},
        cli::{
            Env,
            ask::{Answered, ask},
        },
    },
    problem::Problem,
};

impl Env {
    /// Asks about each source that has changed, unless its user has answered before. The node remembers the answer.
    pub(in crate::frontend::cli) async fn ask_about_new_versions(&self, client: &Client) -> Result<(), Problem> {
        if !self.out.is_watched() {
            return Ok(());
        }
        let mut changed: Vec<ListedPublication> = client.get("/v1/publications").await?;
        changed.retain(|it| it.undecided && has_changed(it));
        let names: Vec<_> = changed.iter().map(|it| it.publication.name.as_str()).collect();
        let which = match &names[..] {
            [] => return Ok(()),
            [one] => format!("{one} has changed"),
            all => format!("{} have changed", all.join(", ")),
        };
        let Some(answer) = ask(self.out, &format!("{which}. Share the new version, and later ones too?")) else {
            return Ok(());
        };
        let paths = changed.into_iter().map(|it| it.publication.path).collect();
        client.post("/v1/publications/follow", &FollowRequest { paths, follow: answer == Answered::Yes }).await
    }
}
