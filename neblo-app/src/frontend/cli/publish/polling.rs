//! Reads the state of new publications while the command waits for a keeper.

use std::collections::BTreeSet;

use crate::{
    frontend::api::{Client, ListedPublication, PublicationFilter},
    problem::Problem,
};

/// Up to this number, each has a request of its own, so that the time does not grow with the node's other publications.
const MAX_SINGLE_REQUESTS: usize = 32;

/// Lists the publications of these links and of these sources. Others may be among them.
pub(super) async fn find_listed(
    client: &Client,
    links: &BTreeSet<String>,
    paths: &BTreeSet<String>,
) -> Result<Vec<ListedPublication>, Problem> {
    if links.len().max(paths.len()) > MAX_SINGLE_REQUESTS {
        return client.get("/v1/publications").await;
    }
    let by_link = links.iter().map(|link| PublicationFilter { link: Some(link.clone()), ..Default::default() });
    let by_path = paths.iter().map(|path| PublicationFilter { path: Some(path.clone()), ..Default::default() });
    let mut listed = Vec::new();
    for filter in Vec::from_iter(by_link.chain(by_path)) {
        listed.extend(client.post::<Vec<ListedPublication>>("/v1/publications/find", &filter).await?);
    }
    Ok(listed)
}
