//! Asks people once whether their node shares the new versions of what has changed.

use super::has_changed;
use crate::{
    frontend::{
        api::{Client, FollowRequest, ListedPublication, PublicationFilter},
        cli::{
            Env,
            ask::{Answered, ask},
        },
    },
    problem::Problem,
};

impl Env {
    /// Asks about the changes that the node has noticed by itself. Looking at thousands of sources would take longer than a search.
    pub(in crate::frontend::cli) async fn ask_about_noticed_versions(&self, client: &Client) -> Result<(), Problem> {
        if self.out.is_watched() {
            let filter = PublicationFilter { changed: true, ..PublicationFilter::default() };
            let noticed: Vec<ListedPublication> = client.post("/v1/publications/find", &filter).await?;
            self.ask_about_new_versions(client, &noticed).await?;
        }
        Ok(())
    }

    /// Asks about each of these whose source has changed, unless its user has answered before. Returns whether the node got an answer.
    pub(in crate::frontend::cli) async fn ask_about_new_versions(
        &self,
        client: &Client,
        listed: &[ListedPublication],
    ) -> Result<bool, Problem> {
        if !self.out.is_watched() {
            return Ok(false);
        }
        let changed: Vec<_> = listed.iter().filter(|it| it.undecided && has_changed(it)).collect();
        let names: Vec<_> = changed.iter().map(|it| it.publication.name.as_str()).collect();
        let which = match &names[..] {
            [] => return Ok(false),
            [one] => format!("{one} has changed"),
            all => format!("{} have changed", all.join(", ")),
        };
        let Some(answer) = ask(self.out, &format!("{which}. Share the new version, and later ones too?")) else {
            return Ok(false);
        };
        let paths = changed.into_iter().map(|it| it.publication.path.clone()).collect();
        let request = FollowRequest { paths, follow: answer == Answered::Yes };
        client.post::<()>("/v1/publications/follow", &request).await?;
        Ok(true)
    }
}
