//! The folder of one cluster. This module cannot address an object of another cluster (V4).

use std::fmt;

use futures_util::stream::{self, BoxStream, StreamExt as _};
use object_store::path::Path;
use object_store::{Error, ObjectMeta};
use warlock_admin::shared::Failure;

use super::Store;
use crate::format::keys::{PrivateKeys, Sealing};
use crate::format::name::{BASE_FOLDER, LOG_FOLDER, Name};
use crate::format::object::{self, Content, Header, ReadError};
use crate::limits::OBJECT_BYTES_MAX;

#[derive(Clone, Debug)]
pub(crate) struct Folder {
    store: Store,
    pub(crate) cluster_id: String,
}

/// An object as a listing shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) name: Name,
    pub(crate) bytes: u64,
}

impl Folder {
    pub(crate) const fn new(store: Store, cluster_id: String) -> Self {
        Self { store, cluster_id }
    }

    /// Returns when the store has confirmed the object.
    pub(crate) async fn put(
        &self,
        name: Name,
        header: Header,
        body: Vec<u8>,
        sealing: &Sealing,
    ) -> Result<(), Failure> {
        let header = Header { path: self.path(name), ..header };
        let stored = object::encode(&header, &body, sealing);
        drop(body);
        self.store.require_bound().await?;
        self.store.put(&header.path, stored).await?;
        self.store.require_bound().await
    }

    pub(crate) async fn delete(&self, names: &[Name]) -> Result<(), Failure> {
        let paths = Vec::from_iter(names.iter().map(|name| Ok(Path::from(self.path(name)))));
        let mut outcomes = self.store.client.delete_stream(stream::iter(paths).boxed());
        let verb = "delete in";
        while let Some(outcome) =
            self.store.limited(verb, async { Ok(outcomes.next().await) }).await?
        {
            match outcome {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(self.store.failure(verb, &error)),
            }
        }
        Ok(())
    }

    /// Downloads and verifies an object.
    pub(crate) async fn get(
        &self,
        name: Name,
        keys: Option<&PrivateKeys>,
    ) -> Result<Content, ReadError> {
        let path = self.path(name);
        let stored = self.store.get(&path, OBJECT_BYTES_MAX).await;
        object::decode(stored.map_err(ReadError::Failed)?.ok_or(ReadError::Missing)?, &path, keys)
    }

    /// Lists all objects. `progress` receives the number listed so far.
    pub(crate) async fn list(&self, progress: impl FnMut(u64)) -> Result<Vec<Listed>, Failure> {
        self.collect(self.store.client.list(Some(&self.cluster_id.as_str().into())), progress).await
    }

    /// The parts of all bases.
    pub(crate) async fn list_bases(&self) -> Result<Vec<Listed>, Failure> {
        self.collect(self.store.client.list(Some(&self.path(BASE_FOLDER).into())), drop).await
    }

    /// The segments that end at `slot` or later.
    pub(crate) async fn list_log_from(&self, slot: u64) -> Result<Vec<Listed>, Failure> {
        let (log, offset) = (self.path(LOG_FOLDER), self.path(Name::before_log_to(slot)));
        let listing = self.store.client.list_with_offset(Some(&log.into()), &offset.into());
        self.collect(listing, drop).await
    }

    /// Collects a listing. Foreign files are left out, so they are neither read nor deleted.
    async fn collect(
        &self,
        mut listing: BoxStream<'static, object_store::Result<ObjectMeta>>,
        mut progress: impl FnMut(u64),
    ) -> Result<Vec<Listed>, Failure> {
        let (prefix, mut all) = (self.path(""), Vec::new());
        while let Some(meta) =
            self.store.limited("list", async { Ok(listing.next().await) }).await?
        {
            let meta = meta.map_err(|error| self.store.failure("list", &error))?;
            let name = meta.location.as_ref().strip_prefix(&prefix).and_then(Name::parse);
            all.extend(name.map(|name| Listed { name, bytes: meta.size }));
            progress(all.len() as u64);
        }
        Ok(all)
    }

    fn path(&self, name: impl fmt::Display) -> String {
        format!("{}/{name}", self.cluster_id)
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.store.location, self.cluster_id)
    }
}
