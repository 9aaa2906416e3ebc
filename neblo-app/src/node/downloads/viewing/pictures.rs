//! Decodes photos for the user's own browser: HEIC for the viewer, and thumbnails of what is on this computer.

use axum::body::Bytes;
use futures::TryStreamExt;

use super::{
    View,
    cache::{PICTURE, THUMBNAIL},
};
use crate::{
    node::downloads::Downloads,
    problem::NodeProblem,
    storage::thumbnails::{Size, is_photo},
};

impl Downloads {
    /// Returns a photo as a JPEG that fills a screen.
    pub(crate) async fn read_picture(&self, target: &str) -> Result<Bytes, NodeProblem> {
        self.decode_view(self.find_view(target).await?, Size::Screen).await
    }

    pub(super) async fn decode_view(&self, view: View, size: Size) -> Result<Bytes, NodeProblem> {
        let refuse = || {
            NodeProblem::usage("this is no photo that NEBLO can read").advise("get it, and open it in another program")
        };
        let key = (view.link.root, if size == Size::Screen { PICTURE } else { THUMBNAIL });
        if !is_photo(&view.link.name, view.link.len) {
            return Err(refuse());
        }
        let (cached, forgotten) = (self.viewing.cache.lock().read(key), self.viewing.forgotten.lock().clone());
        let jpeg = match cached {
            Some(jpeg) => jpeg,
            None => {
                let _holds_a_photo = self.viewing.photos.acquire().await;
                let append = async |mut photo: Vec<u8>, piece: Bytes| {
                    photo.extend_from_slice(&piece);
                    Ok(photo)
                };
                let photo = self.read_view(view, None)?.try_fold(Vec::new(), append).await?;
                let decoded = self.contents.decoder.decode(key.0, photo, size, self.node.clock()).await;
                // A bad photo is remembered as empty, so that it costs its time only once.
                decoded
                    .map_err(|error| NodeProblem::failed(format!("cannot decode a photo: {error}")))?
                    .unwrap_or_default()
                    .into()
            }
        };
        if !forgotten.is_cancelled() {
            self.viewing.cache.lock().insert(key, jpeg.clone());
        }
        Some(jpeg).filter(|jpeg| !jpeg.is_empty()).ok_or_else(refuse)
    }
}
