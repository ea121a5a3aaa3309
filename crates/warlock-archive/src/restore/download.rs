//! Downloads many objects at a time, and yields them in order.

use std::sync::Arc;

use futures_util::stream::{self, Stream, StreamExt as _};
use tokio::sync::Semaphore;

use crate::format::keys::PrivateKeys;
use crate::format::object::{Content, ReadError};
use crate::limits::{DOWNLOAD_BYTES_MAX, DOWNLOADS_MAX};
use crate::store::folder::{Folder, Listed};

/// Downloads the objects. Downloads continue while the consumer is busy, within the limits on their
/// number and bytes.
pub(super) fn download(
    folder: Folder,
    keys: Option<Arc<PrivateKeys>>,
    objects: Vec<Listed>,
) -> impl Stream<Item = (Listed, Result<Content, ReadError>)> {
    let (source, budget) =
        (Arc::new((folder, keys)), Arc::new(Semaphore::new(DOWNLOAD_BYTES_MAX as usize)));
    let admitted = stream::iter(objects).then(move |listed| {
        let bytes = u32::try_from(listed.bytes).unwrap_or(u32::MAX).min(DOWNLOAD_BYTES_MAX);
        let permit = Arc::clone(&budget).acquire_many_owned(bytes);
        async move { (listed, permit.await.expect("the semaphore stays open")) }
    });
    let started = admitted.map(move |(listed, permit)| {
        let source = Arc::clone(&source);
        let task =
            tokio::spawn(async move { source.0.get(listed.name, source.1.as_deref()).await });
        async move { (listed, task.await.expect("a download does not panic"), permit) }
    });
    started.buffered(DOWNLOADS_MAX).map(|(listed, outcome, _permit)| (listed, outcome))
}
