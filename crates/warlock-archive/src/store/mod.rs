//! The bucket or folder of an archive: its description, and the folders of its clusters.

pub(crate) mod folder;
pub(crate) mod location;

use std::error::Error as _;
use std::sync::Arc;
use std::{fmt, fs, io, iter};

use bytes::Bytes;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt as _, PutMode};
use tokio::time::timeout;
use warlock_admin::shared::Failure;
use warlock_errors::ErrorCode;
use warlock_resp::text::quote;

use self::location::{Location, Purpose};
use crate::format::description::{DESCRIPTION_NAME, Description};
use crate::format::keys::Sealing;
use crate::format::name::is_cluster_id;
use crate::limits::{SMALL_FILE_BYTES_MAX, UPLOAD_TIME_MAX};
use crate::time::Time;

/// The start of the name of the object with which `setup` tests the store.
const PROBE_PREFIX: &str = "warlock-archive.test-";

const NO_CREDENTIALS: &str = "No variable has credentials, and the machine has no role either. Set \
    those in `warlock-archive --help`. sudo drops them, unless it has --preserve-env.";

/// A client of the store.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    client: Arc<dyn ObjectStore>,
    pub(crate) location: Location,
    /// The description that a directory must have while this client writes to it.
    expected: Option<Description>,
}

/// The entries at the top level of an archive.
#[derive(Debug)]
pub(crate) struct Top {
    /// The ids of the clusters that have a folder.
    pub(crate) clusters: Vec<String>,
    /// The name of an entry that does not belong in an archive, if there is one.
    foreign: Option<String>,
}

impl Store {
    pub(crate) fn open(location: Location, purpose: Purpose) -> Result<Self, Failure> {
        if let Some(path) = location.directory() {
            fs::read_dir(path).map_err(|error| unusable_directory(&location, &error))?;
        }
        match location.client(purpose) {
            Ok(client) => Ok(Self { client, location, expected: None }),
            Err(error) => {
                let message = format!("{location}: {}", with_cause(&error));
                Err(Failure::new(ErrorCode::InvalidUsage, message).advise(
                    "Correct the variables of the store, which `warlock-archive --help` lists. The \
                     machine also needs CA certificates, such as Debian's ca-certificates.",
                ))
            }
        }
    }

    /// Opens the store like [`open`](Self::open), and creates the last directory of a folder's
    /// path. A missing parent is more likely a volume that is not mounted.
    pub(crate) fn create(location: Location) -> Result<Self, Failure> {
        if let Some(path) = location.directory().filter(|path| !path.exists()) {
            let sync = |()| fs::File::open(path.join(".."))?.sync_all();
            let created = fs::create_dir(path).and_then(sync).or_else(|error| {
                if error.kind() == io::ErrorKind::AlreadyExists { Ok(()) } else { Err(error) }
            });
            created.map_err(|error| match path.parent().filter(|it| !it.exists()) {
                Some(parent) => unusable_directory(&parent.display(), &error),
                None => unusable_directory(&location, &error),
            })?;
        }
        Self::open(location, Purpose::Upload)
    }

    /// A client that writes into a directory only while that has this description. Below the mount
    /// point of an absent volume, writes would succeed, and leave a hole in the archive.
    pub(crate) fn bound_to(&self, description: &Description) -> Self {
        Self { expected: self.location.directory().map(|_| description.clone()), ..self.clone() }
    }

    /// Fails if the directory is not the one that this client is [bound to](Self::bound_to).
    async fn require_bound(&self) -> Result<(), Failure> {
        if self.expected.is_none() || self.description().await? == self.expected {
            return Ok(());
        }
        let message =
            format!("{} is no longer this archive: is its volume mounted?", self.location);
        Err(Failure::new(ErrorCode::StoreUnavailable, message)
            .advise("Mount it. If you have emptied the folder, restart the archiver."))
    }

    /// The description, unless there is none.
    pub(crate) async fn description(&self) -> Result<Option<Description>, Failure> {
        let stored = self.limited("read", self.get(DESCRIPTION_NAME, SMALL_FILE_BYTES_MAX)).await?;
        stored.map(|bytes| Description::decode(&bytes)).transpose()
    }

    /// Lists the top level. Call it after [`description`](Self::description): the library reports
    /// every failure of a listing alike, and a store that has just answered is not out of reach.
    pub(crate) async fn top(&self) -> Result<Top, Failure> {
        let listed = self.limited("list", async {
            self.client.list_with_delimiter(None).await.map_err(|it| self.failure("list", &it))
        });
        let listed =
            listed.await.map_err(|it| Failure::new(ErrorCode::StoreRefused, it.message))?;
        let (clusters, others): (Vec<_>, Vec<_>) =
            listed.common_prefixes.iter().map(Path::to_string).partition(|it| is_cluster_id(it));
        let files = listed.objects.iter().map(|it| it.location.to_string());
        // Some tools make a folder as an object without a name.
        let foreign = others.into_iter().chain(files).find(|name| {
            !["", "lost+found", DESCRIPTION_NAME].contains(&name.as_str())
                && !name.starts_with(PROBE_PREFIX)
        });
        Ok(Top { clusters, foreign })
    }

    /// Checks that the store is an archive with this `sealing`, or may become one. Changes nothing.
    pub(crate) async fn inspect(&self, sealing: &Sealing) -> Result<Option<Description>, Failure> {
        let (description, top) = (self.description().await?, self.top().await?);
        match (&description, top.foreign) {
            (Some(description), _) => description.require_sealing(sealing)?,
            (None, Some(name)) => {
                let message = format!("{} is no archive, and has {}", self.location, quote(name));
                return Err(Failure::new(ErrorCode::NotAnArchive, message));
            }
            (None, None) => {}
        }
        Ok(description)
    }

    /// Makes the store an archive. Of two processes that do so at once, the first wins.
    pub(crate) async fn describe(&self, sealing: &Sealing) -> Result<Description, Failure> {
        self.put(DESCRIPTION_NAME, Description::new(sealing).encode()).await?;
        let description = self.description().await?.ok_or_else(|| self.forgets())?;
        description.require_sealing(sealing).map(|()| description)
    }

    /// Writes, reads and deletes an object. Returns the failure to delete it, which an operator may
    /// intend.
    pub(crate) async fn probe(&self) -> Result<Option<Failure>, Failure> {
        let name = format!("{PROBE_PREFIX}{}", Time::now().0);
        self.put(&name, name.clone().into()).await?;
        let read = self.limited("read", self.get(&name, SMALL_FILE_BYTES_MAX)).await;
        let deleted = self.client.delete(&name.as_str().into()).await;
        read?.filter(|bytes| *bytes == name).ok_or_else(|| self.forgets())?;
        Ok(deleted.err().map(|error| self.failure("delete in", &error)))
    }

    /// Stores an object. An existing object is not overwritten (V3).
    async fn put(&self, path: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        let (path, bytes) = (Path::from(path), Bytes::from(bytes));
        let put = |mode: PutMode| self.client.put_opts(&path, bytes.clone().into(), mode.into());
        self.limited("write to", async {
            let outcome = match put(PutMode::Create).await {
                // Conditional writes are turned off. An existing object with this name is
                // equivalent, so overwriting it is safe.
                Err(Error::NotImplemented { .. }) => put(PutMode::Overwrite).await,
                outcome => outcome,
            };
            match outcome {
                Ok(_) | Err(Error::AlreadyExists { .. }) => Ok(()),
                Err(error) => Err(self.failure("write to", &error)),
            }
        })
        .await
    }

    /// Reads an object, unless it is missing. An object of more than `bytes_max` reads as empty.
    async fn get(&self, path: &str, bytes_max: u64) -> Result<Option<Bytes>, Failure> {
        let read = async {
            let found = self.client.get(&Path::from(path)).await?;
            if found.meta.size > bytes_max { Ok(Bytes::new()) } else { found.bytes().await }
        };
        match read.await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failure("read", &error)),
        }
    }

    /// Applies a timeout to a request. The library has timeouts too, but not for a local folder.
    async fn limited<T>(
        &self,
        verb: &str,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        timeout(UPLOAD_TIME_MAX, request).await.unwrap_or_else(|_| {
            let message =
                format!("cannot {verb} {}: no answer for {UPLOAD_TIME_MAX:?}", self.location);
            Err(Failure::new(ErrorCode::StoreUnavailable, message))
        })
    }

    fn failure(&self, verb: &str, error: &Error) -> Failure {
        let message = format!("cannot {verb} {}: {}", self.location, with_cause(error));
        let is_denied = |error: &io::Error| {
            use io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
            matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem)
        };
        let is_refused = matches!(
            error,
            Error::PermissionDenied { .. } | Error::Unauthenticated { .. } | Error::NotFound { .. }
        );
        match self.location.directory() {
            Some(_) if causes(error).filter_map(|it| it.downcast_ref()).any(is_denied) => {
                Failure::new(ErrorCode::StoreRefused, message).advise(FOLDER_ADVICE)
            }
            _ if is_refused => Failure::new(ErrorCode::StoreRefused, message),
            Some(_) => Failure::new(ErrorCode::StoreUnavailable, message)
                .advise("Check that the volume is mounted, and has free space."),
            _ if self.location.has_credentials() => {
                Failure::new(ErrorCode::StoreUnavailable, message)
            }
            _ => Failure::new(ErrorCode::StoreUnavailable, message).advise(NO_CREDENTIALS),
        }
    }

    fn forgets(&self) -> Failure {
        let message = format!("{} does not return what was written to it", self.location);
        Failure::new(ErrorCode::StoreRefused, message)
    }
}

const FOLDER_ADVICE: &str = "Check the path, that its volume is mounted, and its permissions. The \
    folder of the service belongs to the user warlock, so read it with sudo.";

fn unusable_directory(name: &dyn fmt::Display, error: &io::Error) -> Failure {
    Failure::new(ErrorCode::StoreRefused, format!("{name}: {error}")).advise(FOLDER_ADVICE)
}

fn causes(error: &Error) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    iter::successors(error.source(), |cause| (*cause).source())
}

/// An error of the library with its root cause, on one line.
fn with_cause(error: &Error) -> String {
    let mut text = error.to_string();
    let cause = causes(error).last().map(ToString::to_string).filter(|it| !text.contains(it));
    text.extend(cause.map(|cause| format!(": {cause}")));
    Vec::from_iter(text.split_whitespace()).join(" ")
}
