//! Says which last copies an order would destroy. Commands and page ask their user before they give it.

use std::collections::BTreeSet;

use super::Service;
use crate::{
    model::{KeepRequest, PlannedOrders},
    problem::NodeProblem,
};

impl Service {
    pub(crate) async fn list_last_copies(&self, orders: PlannedOrders) -> Result<BTreeSet<String>, NodeProblem> {
        let PlannedOrders { unpublish, keep, refuse, replace, leave } = orders;
        let targets = if leave { None } else { Some(unpublish.as_slice()) };
        let keep = if leave { Some(KeepRequest::OFF) } else { keep };
        let mut names = BTreeSet::from_iter(self.publications.list_last_copies(targets).await?);
        names.extend(self.keeper.list_last_copies(keep, &refuse)?);
        if let Some(replacement) = replace {
            names.extend(self.publications.list_replaced_files(replacement).await?);
        }
        Ok(names)
    }
}
