//! The backends of simulated nodes, and a storage engine on the simulated disk: one file that is
//! replaced on every write.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, IoSlice};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::{Buf, BufMut};
use warlock_node::RecoveryOptions;
use warlock_store::conformance::Contents;
use warlock_store::{Backend, Change, DiskOptions, Edition, Engine};
use warlock_wal::{Disk, DiskFile, FaultyDisk};

use super::super::World;

pub(super) const FILE: &str = "engine";
const NEXT: &str = "engine.next";

impl World {
    /// Gives a process on this disk its back end: now and then another than the last one had.
    pub(in super::super) fn with_backend(
        &mut self,
        options: RecoveryOptions<'static>,
        disk: &FaultyDisk,
    ) -> Result<RecoveryOptions<'static>, String> {
        if !self.profile.has_backends {
            return Ok(options);
        }
        let names = disk.list().map_err(|error| error.to_string())?;
        let has_engine = names.iter().any(|name| name == FILE);
        let changed_bytes = self.random.pick(&[500, 5_000, 50_000]);
        let engine = FileEngine::open(disk, has_engine).map_err(|error| error.to_string())?;
        let engine = DiskOptions { engine: Arc::new(engine), changed_bytes };
        if self.random.chance(if has_engine { 850 } else { 500 }) {
            return Ok(RecoveryOptions { backend: Backend::Disk(engine), ..options });
        }
        let backend = if self.random.chance(700) { Backend::Ordered } else { Backend::Memory };
        Ok(RecoveryOptions { backend, former: has_engine.then_some(engine), ..options })
    }
}

/// Removes an engine that a start has had no more use for.
pub(super) fn remove_former(
    options: &RecoveryOptions<'_>,
    disk: &FaultyDisk,
) -> Result<(), String> {
    options.former.iter().try_for_each(|_| disk.remove(FILE)).map_err(|error| error.to_string())
}

#[derive(Debug)]
struct FileEngine {
    disk: FaultyDisk,
    contents: Mutex<Arc<Contents>>,
}

impl FileEngine {
    /// A file that is damaged counts as none, as it would once an operator had moved it away.
    fn open(disk: &FaultyDisk, exists: bool) -> io::Result<Self> {
        let engine = Self { disk: disk.clone(), contents: Mutex::default() };
        if exists {
            let file = disk.open(FILE)?;
            let mut bytes = vec![0; usize::try_from(file.length()?).unwrap_or(0)];
            warlock_wal::read_lossy(&file, &mut bytes, 0)?;
            // Again, as the last rename may have been one whose sync failed.
            engine.write(&mut decode(&bytes).unwrap_or_default().into_iter())?;
        }
        Ok(engine)
    }

    fn contents(&self) -> MutexGuard<'_, Arc<Contents>> {
        self.contents.lock().expect("there is one thread")
    }
}

impl Engine for FileEngine {
    fn edition(&self) -> Arc<dyn Edition> {
        Arc::<Contents>::clone(&self.contents())
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change>) -> io::Result<()> {
        let mut contents = self.contents();
        let next = contents.changed(changes);
        let file = self.disk.create(NEXT)?;
        file.write_at(&mut [IoSlice::new(&encode(&next.0))], 0)?;
        file.sync_data()?;
        self.disk.rename(NEXT, FILE)?;
        self.disk.sync_directory()?;
        *contents = Arc::new(next);
        Ok(())
    }
}

fn encode(contents: &BTreeMap<u128, Arc<[u8]>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (key, value) in contents {
        bytes.put_u128(*key);
        bytes.put_u64(value.len() as u64);
        bytes.put_slice(value);
    }
    bytes.put_u64(checksum(&bytes));
    bytes
}

fn decode(bytes: &[u8]) -> Option<Vec<Change>> {
    let (mut rest, sum) = bytes.split_last_chunk()?;
    let mut changes = (u64::from_be_bytes(*sum) == checksum(rest)).then(Vec::new)?;
    while !rest.is_empty() {
        let (key, length) = (rest.get_u128(), usize::try_from(rest.get_u64()).ok()?);
        changes.push((key, Some(rest.split_off(..length)?.to_vec())));
    }
    Some(changes)
}

fn checksum(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}
