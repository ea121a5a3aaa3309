//! Computes the state of a cluster at some time from its archive (V6).

mod choice;
mod download;
mod replay;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;

use futures_util::StreamExt as _;
use tempfile::TempDir;
use tokio::sync::mpsc;
use warlock_admin::shared::{Failure, Output, bytes, on_thread, unwritten};
use warlock_errors::ErrorCode;
use warlock_runtime::keyring::Keys;

pub(crate) use self::choice::catalogs;
use self::download::download;
pub(crate) use self::replay::Replayed;
use self::replay::{Means, Stop};
use crate::catalog::{Catalog, Plan};
use crate::cli::Restore;
use crate::format::keys::PrivateKeys;
use crate::format::name::Name;
use crate::format::object::ReadError;
use crate::store::Store;
use crate::store::folder::{Folder, Listed};
use crate::store::location::{Location, Purpose};
use crate::time::Time;

/// The maximum number of downloaded objects that wait for the replay.
const QUEUED_MAX: usize = 2;

/// The archive of one cluster, open for reading.
pub(crate) struct Restorer {
    pub(crate) folder: Folder,
    pub(crate) catalog: Catalog,
    keys: Option<Arc<PrivateKeys>>,
    at: Option<Time>,
    means: Means,
    output: Output,
    /// What is wrong with each object that could not be used.
    pub(crate) flaws: Vec<String>,
    /// The directory for data beyond memory, and its subdirectory of the last replay.
    scratch: (PathBuf, Option<TempDir>),
}

impl Restorer {
    /// Chooses the cluster. A replay on disk uses the directory `scratch`.
    pub(crate) async fn open(
        request: &Restore,
        scratch: PathBuf,
        output: Output,
    ) -> Result<Self, Failure> {
        let location = Location::parse(&request.store)?;
        let keys = request.key.as_deref().map(PrivateKeys::read).transpose()?;
        let store = Store::open(location, Purpose::Download)?;
        let (description, all) = catalogs(&store, request.cluster.as_deref(), output).await?;
        description.map_or(Ok(()), |it| it.require_keys(keys.as_ref()))?;
        let (folder, catalog) = choice::choose(all, request.at)?;
        let means = Means {
            memory_max: request.memory_max.unwrap_or(warlock_settings::memory() / 2),
            is_on_disk: false,
            backend_program: request.backend_program.clone(),
        };
        let (keys, at, flaws) = (keys.map(Arc::new), request.at, Vec::new());
        Ok(Self { folder, catalog, keys, at, means, output, flaws, scratch: (scratch, None) })
    }

    /// Replays the archive. If an object is unusable, the replay uses others that give the same
    /// state, such as an earlier base.
    pub(crate) async fn replay(&mut self) -> Result<(Replayed, Plan), Failure> {
        if self.catalog.plan(self.at).is_none() {
            // A listing may show an object that is being archived, and miss the one before it.
            self.catalog = Catalog::new(self.folder.list(drop).await?);
        }
        loop {
            let plan = self.catalog.plan(self.at).ok_or_else(|| self.refusal())?;
            match self.attempt(&plan).await {
                Ok(replayed) => return Ok((replayed, plan)),
                Err(Stop::Failed(failure)) => return Err(failure),
                Err(Stop::Unusable(name, why)) => self.distrust(name, &why),
                Err(Stop::OutOfMemory) => self.means.is_on_disk = true,
            }
        }
    }

    /// The newest keyring that has the keys of these authorities.
    pub(crate) async fn keyring(
        &mut self,
        authorities: &[[u8; 32]],
    ) -> Result<Option<Vec<u8>>, Failure> {
        for Listed { name, .. } in Vec::from_iter(self.catalog.keyrings()) {
            match self.folder.get(name, self.keys.as_deref()).await {
                Ok(content) => {
                    if Keys::from_file(&content.body)
                        .is_some_and(|it| it.has_authorities(authorities))
                    {
                        return Ok(Some(content.body.into()));
                    }
                }
                Err(error) => self.note_unread(name, error)?,
            }
        }
        Ok(None)
    }

    /// Reads these objects, only to find their flaws.
    pub(crate) async fn check(&mut self, objects: Vec<Listed>) -> Result<(), Failure> {
        let mut meter = self.meter("checking", &objects);
        let mut downloads = pin!(download(self.folder.clone(), self.keys.clone(), objects));
        while let Some((listed, outcome)) = downloads.next().await {
            meter(listed.bytes);
            outcome.map(drop).or_else(|error| self.note_unread(listed.name, error))?;
        }
        Ok(())
    }

    async fn attempt(&mut self, plan: &Plan) -> Result<Replayed, Stop> {
        let (parent, last) = &mut self.scratch;
        drop(last.take());
        let directory = TempDir::with_prefix_in(".warlock-archive-", &parent);
        let directory = last.insert(directory.map_err(|it| Stop::Failed(unwritten(parent, &it)))?);
        let (objects_tx, objects) = mpsc::channel(QUEUED_MAX);
        let (order, means) = ((plan.clone(), self.at), self.means.clone());
        let path = directory.path().to_owned();
        let replayed = on_thread(move || replay::run(&order, objects, &means, &path));
        let mut meter = self.meter("replaying", &plan.objects);
        let mut downloads =
            pin!(download(self.folder.clone(), self.keys.clone(), plan.objects.clone()));
        while let Some((listed, outcome)) = downloads.next().await {
            meter(listed.bytes);
            if objects_tx.send((listed.name, outcome)).await.is_err() {
                break;
            }
        }
        drop(objects_tx);
        replayed.await
    }

    /// Returns a function that adds to the bytes that are done, and shows them.
    fn meter(&self, verb: &'static str, objects: &[Listed]) -> impl FnMut(u64) + use<> {
        let (all, mut done) = (objects.iter().map(|it| it.bytes).sum(), 0);
        let mut show =
            self.output.meter(move |done| format!("{verb}: {} of {}", bytes(done), bytes(all)));
        move |more| {
            done += more;
            show(done);
        }
    }

    /// Records why an object that no state needs could not be read.
    fn note_unread(&mut self, name: Name, error: ReadError) -> Result<(), Failure> {
        match error {
            // The object has expired in the meantime.
            ReadError::Missing => {}
            ReadError::Unusable(why) => self.distrust(name, why),
            ReadError::Failed(failure) => return Err(failure),
        }
        Ok(())
    }

    fn distrust(&mut self, name: Name, why: &str) {
        self.flaws.push(format!("{}/{name} {why}", self.folder));
        self.catalog.distrust(name);
    }

    /// Says why the state cannot be computed, and names the nearest time that can.
    fn refusal(&self) -> Failure {
        let nearest = match self.catalog.nearest(self.at) {
            Some(time) => format!("The nearest time that can be restored is {time}"),
            None => "No time can be restored".to_owned(),
        };
        let (code, why) = match (self.flaws.first(), self.at) {
            (Some(flaw), _) => (ErrorCode::ArchiveDamaged, flaw.clone()),
            (None, Some(at)) if at > Time::now() => {
                (ErrorCode::TimeNotArchived, format!("{at} is in the future"))
            }
            (None, Some(at)) => (ErrorCode::TimeNotArchived, format!("no period covers {at}")),
            (None, None) => (
                ErrorCode::ArchiveDamaged,
                format!(
                    "the newest state in {} lacks an object, or its base is still being stored",
                    self.folder
                ),
            ),
        };
        Failure::new(code, format!("{why}. {nearest}"))
    }
}
