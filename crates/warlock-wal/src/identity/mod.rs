//! The identity of a data directory (P7). See `docs/internals/format-identity.md`.

pub(crate) mod bootstrap;
mod format;
pub(crate) mod key;
pub(crate) mod lineage;
pub(crate) mod membership;

use std::collections::BTreeMap;
use std::io::{self, IoSlice};

use warlock_paxos::{
    Boot, Boots, Durable, Incarnation, LogTime, MembershipRecord, NodeId, Slot, Span,
};

use self::format::{VERSION, decode};
use crate::disk::unreadable::read_lossy;
use crate::disk::{Disk, DiskFile, block};
use crate::error::{Doing, IoError};
use crate::identity::key::{ClusterKey, Secret};
use crate::identity::lineage::{Lineage, Rivals};
use crate::layout::{IDENTITY_FILE, INITIAL_STATE_FILE, shows_use};
use crate::limits::{CLUSTER_NAME_BYTES_MAX, MET_MAX, PAGE_BYTES};

/// More than any file of this version.
const FILE_BYTES_MAX: u64 = 16 * PAGE_BYTES;

/// The node and the cluster that a data directory belongs to.
///
/// Every change is durable before the call returns. After an error the file holds either the old
/// or the new state.
#[derive(Debug)]
pub struct Identity<D: Disk> {
    disk: D,
    cluster: String,
    node: NodeId,
    incarnation: Incarnation,
    starts: Boots,
    /// Proves possession of this directory. It cannot be derived from the incarnation.
    seed: Secret,
    /// The id that the node asked for, if its cluster gave it another one.
    requested_id: Option<NodeId>,
    key: Option<ClusterKey>,
    founding: Option<MembershipRecord>,
    /// The slot of an initial state that has yet to replace the other files.
    initial_state: Option<Slot>,
    lineage: Lineage,
    /// The node has reached the role that it joined for; only its cluster changes the role now.
    is_seated: bool,
    longest_grant: Span,
    notes: Notes,
    /// The file as this process made it, and the length of its blocks.
    file: Option<(D::File, usize)>,
}

/// The part of the identity against which the other files are checked, to detect files that are
/// outdated or come from another directory.
#[derive(Clone, Debug)]
pub(crate) struct Owner {
    /// The [end](ClusterKey::ended) of its cluster; that of none if the directory belongs to none.
    pub(crate) ended: ClusterKey,
    pub(crate) lineage: Lineage,
    /// The newest start on record, and the one before it.
    starts: [Boot; 2],
}

impl Owner {
    pub(crate) fn load<D: Disk>(disk: &D) -> Result<Self, IoError> {
        let identity = match Identity::read(disk.clone()) {
            Err(IdentityError::Io(error)) => return Err(error),
            found => found.ok().flatten(),
        };
        let starts = identity.as_ref().map_or(Boots::NONE, |it| it.starts().clone());
        let (count, mut numbers) = (starts.count(), starts.numbers().iter().rev());
        let mut next = |count| numbers.next().map_or(NO_BOOT, |&number| Boot { count, number });
        let starts = [next(count), next(count.saturating_sub(1))];
        let (key, lineage) = identity.map_or((None, Lineage::NONE), |it| (it.key, it.lineage));
        Ok(Self { ended: key.map_or(ClusterKey::NONE, |key| key.ended()), lineage, starts })
    }

    /// The newest start on record.
    pub(crate) const fn newest_boot(&self) -> Boot {
        self.starts[0]
    }

    /// Whether a log that was opened last when `start` was the newest on record is the newest log:
    /// since then one start was recorded, or none if the process ended before it could.
    pub(crate) fn opened_last_after(&self, start: Boot) -> bool {
        self.starts.contains(&start)
    }
}

/// Stands for the newest start of a directory that was never started.
pub(crate) const NO_BOOT: Boot = Boot { count: 0, number: 0 };

/// The newest known boot of each member, and the least that it, or the one before, had persisted.
pub type PeerBoots = BTreeMap<NodeId, (Boot, Durable)>;

/// What a node has observed of its peers and its clocks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// The boots of its peers.
    pub met: PeerBoots,
    /// The directory is excluded forever: its cluster has ended, or saw a later boot or a clone.
    pub is_barred: bool,
    /// The log time, with the wall-clock time as its date. `None` if the wall clock was never set,
    /// and so cannot measure the downtime.
    pub clocks: Option<LogTime>,
}

impl<D: Disk> Identity<D> {
    /// [Reads](Self::read) the identity for the process that has locked the directory.
    pub fn load(disk: D) -> Result<Option<Self>, IdentityError> {
        let found = Self::read(disk)?;
        if let Some(identity) = &found {
            // A process that was killed may have written this and not synced it.
            let file = identity.disk.open(IDENTITY_FILE);
            file.and_then(|file| file.sync_data()).doing("sync", IDENTITY_FILE)?;
        }
        Ok(found)
    }

    /// Reads the identity; `None` if the directory is new. One that has only a log is damaged. A
    /// running node may replace the file meanwhile.
    pub fn read(disk: D) -> Result<Option<Self>, IdentityError> {
        let file = match disk.open(IDENTITY_FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let names = disk.list().doing("list", ".")?;
                if names.iter().any(|name| shows_use(name)) {
                    return Err(IdentityError::Damaged);
                }
                let is_restoring = names.iter().any(|name| name == INITIAL_STATE_FILE);
                return if is_restoring { Err(IdentityError::IncompleteRestore) } else { Ok(None) };
            }
            other => other.doing("open", IDENTITY_FILE)?,
        };
        let length = file.length().doing("look at", IDENTITY_FILE)?;
        let mut bytes = vec![0; usize::try_from(length.min(FILE_BYTES_MAX)).unwrap_or(0)];
        let filled = read_lossy(&file, &mut bytes, 0).doing("read", IDENTITY_FILE)?;
        decode(disk, &bytes[..filled]).map(Some)
    }

    /// The disk that it is on.
    #[must_use]
    pub const fn disk(&self) -> &D {
        &self.disk
    }

    /// Stores the identity of a new directory, which has not been started yet.
    ///
    /// # Panics
    /// If the name of the cluster is longer than [`CLUSTER_NAME_BYTES_MAX`].
    pub fn create(
        disk: D,
        cluster: &str,
        node: NodeId,
        incarnation: Incarnation,
        seed: Secret,
    ) -> Result<Self, IdentityError> {
        let mut identity = Self::new(disk, cluster, node, incarnation, seed);
        identity.store()?;
        Ok(identity)
    }

    /// An identity that is not on the disk.
    pub(crate) fn new(
        disk: D,
        cluster: &str,
        node: NodeId,
        incarnation: Incarnation,
        seed: Secret,
    ) -> Self {
        assert!(
            cluster.len() <= CLUSTER_NAME_BYTES_MAX,
            "settings limit the length of the cluster's name"
        );
        Self {
            disk,
            cluster: cluster.to_owned(),
            node,
            incarnation,
            starts: Boots::NONE,
            seed,
            requested_id: None,
            key: None,
            founding: None,
            initial_state: None,
            lineage: Lineage::NONE,
            is_seated: false,
            longest_grant: Span::from_millis(0),
            notes: Notes::default(),
            file: None,
        }
    }

    /// Checks that the directory belongs to the cluster and the node that the settings name.
    pub fn expect(&self, cluster: &str, node: NodeId) -> Result<(), IdentityError> {
        if self.cluster != cluster {
            return Err(IdentityError::OtherCluster {
                found: self.cluster.clone(),
                expected: cluster.to_owned(),
            });
        }
        if self.node != node && self.requested_id != Some(node) {
            return Err(IdentityError::OtherNode { found: self.node, expected: node });
        }
        Ok(())
    }

    /// Durably records a boot with the random `number`, which grants leases of duration `grant`.
    /// Call it once the log is open, so that a directory that was started always has a log.
    pub fn record_boot(&mut self, number: u64, grant: Span) -> Result<(), IdentityError> {
        self.starts.push(number);
        self.longest_grant = self.longest_grant.max(grant);
        self.store()
    }

    /// The longest time for which the node may have granted a lease that has not ended yet.
    #[must_use]
    pub const fn longest_grant(&self) -> Span {
        self.longest_grant
    }

    /// Durably replaces the [longest grant](Self::longest_grant). `syncs` is whether a sync of one
    /// file reaches the disk; if not, the whole disk is synced.
    pub fn record_grant(&mut self, grant: Span, syncs: bool) -> Result<(), IdentityError> {
        self.longest_grant = grant;
        self.store()?;
        if !syncs {
            self.disk.sync_all().doing("sync", IDENTITY_FILE)?;
        }
        Ok(())
    }

    /// Replaces the notes. A barred directory stays barred.
    ///
    /// # Panics
    /// If more than [`MET_MAX`] were met.
    pub fn remember(&mut self, mut notes: Notes) -> Result<(), IdentityError> {
        assert!(notes.met.len() <= MET_MAX, "P7: nobody meets more than the members");
        notes.is_barred |= self.notes.is_barred;
        if notes == self.notes {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.notes, notes);
        let stored = self.store();
        if stored.is_err() {
            // A retry must write again, because these notes may not be durable.
            self.notes = before;
        }
        stored
    }

    /// Records a cluster's first membership, which is in force once all its members have done so.
    pub fn record_founding(
        &mut self,
        key: ClusterKey,
        first: MembershipRecord,
    ) -> Result<(), IdentityError> {
        self.key = Some(key);
        self.founding = Some(first);
        self.store()
    }

    /// Records that a cluster has taken the node in, as `node`.
    pub fn record_admission(
        &mut self,
        node: NodeId,
        key: ClusterKey,
        lineage: Lineage,
    ) -> Result<(), IdentityError> {
        self.lineage = lineage;
        if node != self.node {
            self.requested_id = Some(self.node);
            self.node = node;
        }
        self.key = Some(key);
        self.store()
    }

    /// The name of the cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The node that owns the directory.
    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.node
    }

    /// The random number of the directory.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The secret that proves possession of this directory.
    #[must_use]
    pub const fn seed(&self) -> &Secret {
        &self.seed
    }

    /// The cluster that the directory belongs to, or that it has recorded the founding of.
    #[must_use]
    pub const fn key(&self) -> Option<&ClusterKey> {
        self.key.as_ref()
    }

    /// The predecessors of the cluster.
    #[must_use]
    pub const fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Whether another cluster may claim the same state.
    #[must_use]
    pub fn is_contested(&self) -> bool {
        self.lineage.claim.rivals != Rivals::Nobody
    }

    /// Whether the node has ever reached the role that it joined for.
    #[must_use]
    pub const fn is_seated(&self) -> bool {
        self.is_seated
    }

    /// Records that another cluster may have a prior claim: one of its members looked for a node
    /// at this address while there was none.
    pub fn note_contested(&mut self) -> Result<(), IdentityError> {
        if std::mem::replace(&mut self.lineage.claim.rivals, Rivals::Anybody) != Rivals::Anybody {
            self.store()?;
        }
        Ok(())
    }

    /// Records that the node has reached the role that it joined for.
    pub fn note_seated(&mut self) -> Result<(), IdentityError> {
        if !std::mem::replace(&mut self.is_seated, true) {
            self.store()?;
        }
        Ok(())
    }

    /// The first membership of the cluster, if this directory was there when it was founded.
    #[must_use]
    pub const fn founding(&self) -> Option<&MembershipRecord> {
        self.founding.as_ref()
    }

    /// The starts of this directory.
    #[must_use]
    pub const fn starts(&self) -> &Boots {
        &self.starts
    }

    /// What the node has observed of its peers and its clocks.
    #[must_use]
    pub const fn notes(&self) -> &Notes {
        &self.notes
    }

    /// Replaces the file, or overwrites it if its length is unchanged. Overwriting needs no entry
    /// in the journal of the file system, which the log would have to wait for.
    pub(crate) fn store(&mut self) -> Result<(), IdentityError> {
        let block = self.encode();
        let kept = self.file.take().filter(|(_, length)| *length == block.len());
        let file = match kept {
            Some((file, _)) => {
                // One after the other, so that one copy is good at any time.
                for start in [0, block.len() as u64] {
                    file.write_at(&mut [IoSlice::new(&block)], start)
                        .doing("write", IDENTITY_FILE)?;
                    file.sync_data().doing("sync", IDENTITY_FILE)?;
                }
                file
            }
            None => block::replace_file(&self.disk, IDENTITY_FILE, &block, 2)?,
        };
        self.file = Some((file, block.len()));
        Ok(())
    }
}

/// Why a data directory cannot be used by this node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// The disk failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// The file is missing or unreadable although the directory is in use (P7).
    #[error(
        "the identity of this data directory is damaged or missing: remove the member with \
         `warlock-admin remove`, and start with an empty directory and --join. If no majority is \
         left that could do that, run `warlockd recover` on another node"
    )]
    Damaged,
    /// Restoring a backup into the directory was interrupted.
    #[error(
        "a backup was being restored here, and not all of it came: run `warlockd restore` again, \
         or empty the directory"
    )]
    IncompleteRestore,
    /// A later version of the program wrote the file.
    #[error(
        "{IDENTITY_FILE} has format version {0}, this program knows up to {VERSION}: upgrade it"
    )]
    NewerVersion(u32),
    /// The directory belongs to another cluster.
    #[error(
        "the data directory belongs to cluster {found:?}, and cluster.name is {expected:?}: \
         correct that or data_dir. If the cluster has never started, move the directory aside"
    )]
    OtherCluster {
        /// The cluster that it belongs to.
        found: String,
        /// The cluster of the settings.
        expected: String,
    },
    /// The directory belongs to another node.
    #[error(
        "the data directory belongs to node {found}, and node_id is {expected}: correct node_id or \
         data_dir. If the cluster has never started, move the directory aside"
    )]
    OtherNode {
        /// The node that it belongs to.
        found: NodeId,
        /// The node of the settings.
        expected: NodeId,
    },
}
