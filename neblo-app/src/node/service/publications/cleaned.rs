//! Publishes a copy without places and names instead of the user's files.

use std::path::PathBuf;

use tokio::sync::mpsc;

use crate::{
    api::{CommandPublishRequest, PublishEvent},
    content::Extras,
    node::service::Service,
    problem::Problem,
    traces::copy_cleaned,
};

impl Service {
    /// Returns the path to publish: that of a new cleaned copy if the request wants one and the files need one.
    pub(super) async fn clean_source(
        &self,
        path: PathBuf,
        request: &mut CommandPublishRequest,
        name: &str,
        events: &mpsc::Sender<PublishEvent>,
    ) -> Result<PathBuf, Problem> {
        if !request.clean {
            return Ok(path);
        }
        request.no_dates = true;
        let extras = Extras { hidden: request.request.hidden, secrets: request.request.secrets };
        let copy = self.0.offers.copies.choose_path(name);
        let (from, to, reader) = (path.clone(), copy.clone(), events.clone());
        let copying = self.run_at(&path, move || copy_cleaned(&from, extras, &to, || reader.is_closed()));
        let Some(warnings) = copying.await? else { return Ok(path) };
        for message in warnings {
            let _reader_gone = events.send(PublishEvent::Warning { message }).await;
        }
        // The command has seen the original.
        request.request.file = None;
        Ok(copy)
    }
}
