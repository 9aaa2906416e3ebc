//! The operations that programs call. Each passes to its subject, and words the next step of a problem for the commands.

use futures::Stream;
use tokio::sync::mpsc;

use super::Service;
use crate::{
    model::{
        CommandSearchEvent, ConnectEvent, ConnectRequest, ExposeRequest, Exposed, GetEvent, GetRequest, Invitation,
        InviteRequest, Paths, Publication, PublishEvent, PublishRequest, SearchEvent, SearchRequest, Status, Transfer,
        UnexposeRequest, UnpublishRequest, Unpublished,
    },
    problem::Problem,
};

impl Service {
    /// The node's status.
    pub async fn status(&self) -> Result<Status, Problem> {
        Ok(self.report_status().await?)
    }

    /// The node's paths and relayed traffic.
    pub async fn paths(&self) -> Result<Paths, Problem> {
        Ok(self.report_paths().await?)
    }

    /// Creates a code with which others join the network.
    pub fn invitation(&self) -> Result<Invitation, Problem> {
        Ok(self.write_invitation(InviteRequest::default())?)
    }

    /// Publishes a file or folder. [`PublishEvent`] lists the events. If the reader disconnects, it publishes nothing,
    /// because nobody would get the link.
    pub async fn publish(&self, request: PublishRequest, events: mpsc::Sender<PublishEvent>) -> Result<(), Problem> {
        self.accept_command_consent(request.allow_weak).await?;
        Ok(self.publications.publish(request, events).await?)
    }

    /// Publishes bytes that are in no file, such as a command's output. The node keeps a copy.
    pub async fn publish_bytes<B, E>(
        &self,
        request: PublishRequest,
        bytes: impl Stream<Item = Result<B, E>> + Unpin,
        events: mpsc::Sender<PublishEvent>,
    ) -> Result<(), Problem>
    where
        B: AsRef<[u8]> + Send + 'static,
        E: std::fmt::Display,
    {
        self.accept_command_consent(request.allow_weak).await?;
        Ok(self.publications.publish_bytes(request, bytes, events).await?)
    }

    /// Unpublishes content under all names that match the target.
    pub async fn unpublish(&self, request: UnpublishRequest) -> Result<Unpublished, Problem> {
        Ok(self.publications.unpublish(request).await?)
    }

    /// Lists the publications.
    pub async fn publications(&self) -> Result<Vec<Publication>, Problem> {
        Ok(self.publications.list_publications().await?.into_iter().map(|it| it.publication).collect())
    }

    /// Searches all that is shared. [`SearchEvent`] lists the events.
    pub async fn search(&self, request: SearchRequest, events: mpsc::Sender<SearchEvent>) -> Result<(), Problem> {
        let (sender, mut found) = mpsc::channel::<CommandSearchEvent>(1);
        let forward = async {
            // Ends the search if the reader is gone.
            while let Some(found) = found.recv().await
                && events.send(found.event).await.is_ok()
            {}
            drop(found);
        };
        Ok(futures::join!(self.search.search(request, sender), forward).0?)
    }

    /// Downloads content, or watches a running download of it. [`GetEvent`] lists the events.
    ///
    /// The download continues when the reader disconnects, unless its data goes to `events`.
    pub async fn get(&self, request: GetRequest, events: mpsc::Sender<GetEvent>) -> Result<(), Problem> {
        self.accept_command_consent(request.allow_weak).await?;
        Ok(self.downloads.get(request, events).await?)
    }

    /// All downloads, including finished ones, oldest first.
    pub fn transfers(&self) -> Result<Vec<Transfer>, Problem> {
        Ok(self.downloads.list_transfers()?.into_iter().map(|it| it.transfer).collect())
    }

    /// Stops a download and keeps its data, unless a command waits for it. The caller must have disconnected from it.
    pub async fn stop_transfer(&self, id: u64) -> Result<Transfer, Problem> {
        Ok(self.downloads.stop_transfer(id).await?)
    }

    /// Stops a download and deletes its data. It ends following too, and leaves the last whole version.
    pub async fn cancel_transfer(&self, id: u64) -> Result<Transfer, Problem> {
        Ok(self.downloads.cancel_transfer(id).await?)
    }

    /// Removes one download from the list, or all without an `id`. Running ones and all files stay. Returns the removed ones.
    pub async fn forget_transfers(&self, id: Option<u64>) -> Result<Vec<Transfer>, Problem> {
        Ok(self.downloads.forget_transfers(id).await?)
    }

    /// Exposes a local address, and returns once a leader knows the service. The same address keeps its link.
    pub async fn expose(&self, request: ExposeRequest) -> Result<Exposed, Problem> {
        self.accept_command_consent(request.allow_weak).await?;
        Ok(self.tunnels.expose(request).await?.exposed)
    }

    /// Lists the exposed addresses.
    pub fn exposed(&self) -> Vec<Exposed> {
        self.tunnels.exposed()
    }

    /// Stops exposing the address of a link. Its connections break.
    pub async fn unexpose(&self, request: UnexposeRequest) -> Result<Exposed, Problem> {
        Ok(self.tunnels.unexpose(request).await?)
    }

    /// Opens the service of a link at a local address. It closes when the reader of `events` has gone.
    pub async fn connect(&self, request: ConnectRequest, events: mpsc::Sender<ConnectEvent>) -> Result<(), Problem> {
        Ok(self.tunnels.connect(request, events).await?)
    }

    /// Ends all tunnels. Connections through them break at once.
    pub(crate) async fn end_tunnels(&self) {
        self.tunnels.end_tunnels().await;
    }
}
