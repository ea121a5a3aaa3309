//! The identity of a data directory (P7). See `docs/internals/format-identity.md`.

pub(crate) mod bootstrap;
pub(crate) mod key;
pub(crate) mod lineage;
pub(crate) mod membership;

use std::collections::BTreeMap;
use std::io::{self, IoSlice};

use bytes::{Buf, BufMut};
use warlock_paxos::{
    Ballot, Boot, Boots, Durable, Incarnation, LogTime, MembershipRecord, NodeId, Slot, Span, View,
    decode_membership, encode_membership,
};

use crate::disk::block::{self, HEAD_LENGTH};
use crate::disk::{Disk, DiskFile};
use crate::error::{Doing, IoError};
use crate::identity::key::{ClusterKey, Secret};
use crate::identity::lineage::{Lineage, Rivals};
use crate::limits::{CLUSTER_NAME_BYTES_MAX, MET_MAX, PAGE, PAGE_BYTES};
use crate::log::segment::{self, TEMPORARY_SUFFIX};
use crate::snapshot;

/// The name of the file.
pub const FILE: &str = "identity";
const MAGIC: &[u8; 8] = b"WLKident";
const VERSION: u32 = 1;
const FIXED_LENGTH: usize = HEAD_LENGTH + 2 + 16 + 8 + 2;
const MET_LENGTH: usize = 2 + 16 + 26;
/// More than any file of this version.
const FILE_BYTES_MAX: u64 = 16 * PAGE_BYTES;

/// Who owns a data directory, and what it belongs to.
///
/// Every change is durable before the call returns. After an error the file holds either the old
/// or the new state.
#[derive(Debug)]
pub struct Identity<D: Disk> {
    pub(crate) disk: D,
    cluster: String,
    node: NodeId,
    incarnation: Incarnation,
    starts: Boots,
    /// Proves that somebody has this directory; nobody can tell it from the incarnation.
    seed: Secret,
    /// The id that the node asked for, if its cluster gave it another one.
    pub(crate) wish: Option<NodeId>,
    pub(crate) key: Option<ClusterKey>,
    pub(crate) founding: Option<MembershipRecord>,
    /// The state of the slots below is still to be put in the place of everything else here.
    pub(crate) foundation: Option<Slot>,
    pub(crate) lineage: Lineage,
    /// The node has become once what it joined as; since then only its cluster changes that.
    pub(crate) is_seated: bool,
    longest_grant: Span,
    pub(crate) notes: Notes,
    /// The file as this process made it, and the length of its blocks.
    file: Option<(D::File, usize)>,
}

/// What the other files of a directory have to agree with: files of another one, or older ones of
/// this one, can be put among them.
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
        let mut next = |count| numbers.next().map_or(NO_START, |&number| Boot { count, number });
        let starts = [next(count), next(count.saturating_sub(1))];
        let (key, lineage) = identity.map_or((None, Lineage::NONE), |it| (it.key, it.lineage));
        Ok(Self { ended: key.map_or(ClusterKey::NONE, |key| key.ended()), lineage, starts })
    }

    /// The newest start on record.
    pub(crate) const fn newest_start(&self) -> Boot {
        let [newest, _] = self.starts;
        newest
    }

    /// Whether a log that was opened last when `start` was the newest on record is the newest log:
    /// since then one start was recorded, or none if the process ended before it could.
    pub(crate) fn opened_last_after(&self, start: Boot) -> bool {
        self.starts.contains(&start)
    }
}

/// Stands for the newest start of a directory that was never started.
pub(crate) const NO_START: Boot = Boot { count: 0, number: 0 };

/// The newest start of each member that a node has on record, and what that start, or the one
/// before, had on disk at least.
pub type Encounters = BTreeMap<NodeId, (Boot, Durable)>;

/// What a node remembers of the world around its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// Whom it has met.
    pub met: Encounters,
    /// The directory never takes part in anything again: its cluster has met a later start, or
    /// another copy, of it, or has ended.
    pub is_barred: bool,
    /// What the log clock showed, and the wall clock as its date; `None` if that was never set, so
    /// that it says nothing of the time that has passed since.
    pub clocks: Option<LogTime>,
}

impl<D: Disk> Identity<D> {
    /// Reads the identity; `None` if the directory has none, because it is new.
    ///
    /// # Errors
    /// [`IdentityError`]; a directory without an identity but with a log is damaged, not new.
    pub fn load(disk: D) -> Result<Option<Self>, IdentityError> {
        let found = Self::read(disk)?;
        if let Some(identity) = &found {
            // A process that was killed may have written this and not synced it.
            identity.disk.open(FILE).and_then(|file| file.sync_data()).doing("sync", FILE)?;
        }
        Ok(found)
    }

    fn read(disk: D) -> Result<Option<Self>, IdentityError> {
        let file = match disk.open(FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let names = disk.list().doing("list", ".")?;
                let has = |is: fn(&str) -> bool| names.iter().any(|name| is(name));
                return match () {
                    () if has(is_of_used_directory) => Err(IdentityError::Damaged),
                    () if has(|name| name == bootstrap::FILE) => Err(IdentityError::Unfounded),
                    () => Ok(None),
                };
            }
            other => other.doing("open", FILE)?,
        };
        let length = file.length().doing("look at", FILE)?;
        let mut bytes = vec![0; as_index(length.min(FILE_BYTES_MAX))];
        let filled = file.read_at(&mut bytes, 0).doing("read", FILE)?;
        decode(disk, &bytes[..filled]).map(Some)
    }

    /// Makes an identity for a new directory. It has not been started yet.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    ///
    /// # Panics
    /// If the name of the cluster is longer than
    /// [`CLUSTER_NAME_BYTES_MAX`].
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
            wish: None,
            key: None,
            founding: None,
            foundation: None,
            lineage: Lineage::NONE,
            is_seated: false,
            longest_grant: Span::from_millis(0),
            notes: Notes::default(),
            file: None,
        }
    }

    /// Compares the identity with what the settings say.
    ///
    /// # Errors
    /// [`IdentityError::OtherCluster`] or [`IdentityError::OtherNode`].
    pub fn expect(&self, cluster: &str, node: NodeId) -> Result<(), IdentityError> {
        if self.cluster != cluster {
            return Err(IdentityError::OtherCluster {
                found: self.cluster.clone(),
                expected: cluster.to_owned(),
            });
        }
        if self.node != node && self.wish != Some(node) {
            return Err(IdentityError::OtherNode { found: self.node, expected: node });
        }
        Ok(())
    }

    /// Adds a start to the list, durably, for which `number` was drawn by chance, and which grants
    /// leases for so long. To be called once the log is open, so that a directory that was started
    /// has a log.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    pub fn begin_start(&mut self, number: u64, grant: Span) -> Result<(), IdentityError> {
        self.starts.push(number);
        self.longest_grant = self.longest_grant.max(grant);
        self.store()
    }

    /// The longest time for which the node may have granted a lease that has not ended yet.
    #[must_use]
    pub const fn longest_grant(&self) -> Span {
        self.longest_grant
    }

    /// Takes note that every lease has ended that an earlier start granted; this one grants them
    /// for so long.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    pub fn end_earlier_grants(&mut self, grant: Span) -> Result<(), IdentityError> {
        if self.longest_grant == grant {
            return Ok(());
        }
        self.longest_grant = grant;
        self.store()
    }

    /// Replaces the notes. Who is barred once stays so.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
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
            // Whoever asks again must not be told that it is known: it may be forgotten.
            self.notes = before;
        }
        stored
    }

    /// Records the founding of a cluster, with its first membership. It is not in force before all
    /// founders have said that they did.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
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
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    pub fn record_admission(
        &mut self,
        node: NodeId,
        key: ClusterKey,
        lineage: Lineage,
    ) -> Result<(), IdentityError> {
        self.lineage = lineage;
        if node != self.node {
            self.wish = Some(self.node);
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

    /// What nobody knows who does not have this directory.
    #[must_use]
    pub const fn seed(&self) -> &Secret {
        &self.seed
    }

    /// The cluster that the directory belongs to, or that it has recorded the founding of.
    #[must_use]
    pub const fn key(&self) -> Option<&ClusterKey> {
        self.key.as_ref()
    }

    /// The clusters whose state this one goes on with.
    #[must_use]
    pub const fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Whether others may claim the same.
    #[must_use]
    pub fn is_contested(&self) -> bool {
        self.lineage.claim.rivals != Rivals::Nobody
    }

    /// Whether the node has become once what it joined as.
    #[must_use]
    pub const fn is_seated(&self) -> bool {
        self.is_seated
    }

    /// Takes note that others may have a better right to this place: a member of a cluster looked
    /// for a node here when there was none.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    pub fn note_contested(&mut self) -> Result<(), IdentityError> {
        if std::mem::replace(&mut self.lineage.claim.rivals, Rivals::Anybody) != Rivals::Anybody {
            self.store()?;
        }
        Ok(())
    }

    /// Takes note that it has.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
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

    /// What the node remembers of the world around its log.
    #[must_use]
    pub const fn notes(&self) -> &Notes {
        &self.notes
    }

    /// Writes the file anew, or over the old one if it stays as long: that costs no entry in the
    /// journal of the file system, which the log would have to wait for.
    pub(crate) fn store(&mut self) -> Result<(), IdentityError> {
        let block = self.encode();
        let kept = self.file.take().filter(|(_, length)| *length == block.len());
        let file = match kept {
            Some((file, _)) => {
                // One after the other, so that one copy is good at any time.
                for start in [0, block.len() as u64] {
                    file.write_at(&mut [IoSlice::new(&block)], start).doing("write", FILE)?;
                    file.sync_data().doing("sync", FILE)?;
                }
                file
            }
            None => self.replace(&block)?,
        };
        self.file = Some((file, block.len()));
        Ok(())
    }

    fn replace(&self, block: &[u8]) -> Result<D::File, IdentityError> {
        let temporary = format!("{FILE}{TEMPORARY_SUFFIX}");
        let file = self.disk.create(&temporary).doing("create", &temporary)?;
        // Two copies on pages of their own: one damaged page must not cost the node its identity.
        file.write_at(&mut [IoSlice::new(block), IoSlice::new(block)], 0)
            .doing("write", &temporary)?;
        file.sync_data().doing("sync", &temporary)?;
        self.disk.rename(&temporary, FILE).doing("rename", &temporary)?;
        self.disk.sync_directory().doing("sync", ".")?;
        Ok(file)
    }

    fn encode(&self) -> Vec<u8> {
        let mut block = Vec::new();
        block.put_slice(MAGIC);
        block.put_u32_le(0);
        block.put_u32_le(VERSION);
        block.put_u32_le(0);
        block.put_u16_le(self.node.number());
        block.put_u128_le(self.incarnation.bits());
        block.put_u64_le(self.starts.dropped());
        block.put_u16_le(u16::try_from(self.cluster.len()).expect("the name is limited"));
        block.put_slice(self.cluster.as_bytes());
        self.encode_belonging(&mut block);
        let Notes { met, is_barred, clocks } = &self.notes;
        block.put_u8((*is_barred).into());
        block.put_u8(clocks.is_some().into());
        clocks.unwrap_or(LogTime::ZERO).encode(&mut block);
        block.put_u64_le(self.longest_grant.nanos());
        block.put_u16_le(u16::try_from(self.starts.numbers().len()).expect("starts are limited"));
        self.starts.numbers().iter().for_each(|number| block.put_u64_le(*number));
        block.put_u16_le(u16::try_from(met.len()).expect("members are limited"));
        met.iter().for_each(|(node, met)| put_met(&mut block, *node, met));
        block.resize(block.len().next_multiple_of(PAGE), 0);
        let length = u32::try_from(block.len()).expect("a block has few pages");
        block[16..20].copy_from_slice(&length.to_le_bytes());
        let checksum = block::checksum(&block);
        block[8..12].copy_from_slice(&checksum.to_le_bytes());
        block
    }

    fn encode_belonging(&self, block: &mut Vec<u8>) {
        let founding = self.founding.as_ref().map(encode_membership).unwrap_or_default();
        block.put_slice(self.seed.expose());
        block.put_u16_le(self.wish.map_or(0, NodeId::number));
        block.put_u8(self.key.is_some().into());
        self.key.iter().for_each(|key| key.encode(block));
        self.lineage.encode(block);
        block.put_u8(self.is_seated.into());
        block.put_u16_le(u16::try_from(founding.len()).expect("a membership is limited"));
        block.put_slice(&founding);
        block.put_u64_le(self.foundation.map_or(0, Slot::position));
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
    /// The state of a backup was being put into the directory, and not all of it came.
    #[error(
        "a backup was being restored here, and not all of it came: run `warlockd restore` again, \
         or empty the directory"
    )]
    Unfounded,
    /// A later version of the program wrote the file.
    #[error("{FILE} has format version {0}, this program knows up to {VERSION}: upgrade it")]
    NewerVersion(u32),
    /// The directory belongs to another cluster.
    #[error("the data directory belongs to cluster {found:?}, and cluster.name is {expected:?}")]
    OtherCluster {
        /// The cluster that it belongs to.
        found: String,
        /// The cluster of the settings.
        expected: String,
    },
    /// The directory belongs to another node.
    #[error(
        "the data directory belongs to node {found}, and node_id is {expected}: correct node_id or \
         data_dir"
    )]
    OtherNode {
        /// The node that it belongs to.
        found: NodeId,
        /// The node of the settings.
        expected: NodeId,
    },
}

fn put_met(block: &mut Vec<u8>, node: NodeId, (start, memory): &(Boot, Durable)) {
    block.put_u16_le(node.number());
    block.put_u64_le(start.count);
    block.put_u64_le(start.number);
    block.put_u64_le(memory.ballot.view.number());
    block.put_u64_le(memory.ballot.round);
    block.put_u16_le(memory.ballot.node.number());
    block.put_u64_le(memory.slot.position());
}

fn take_met(from: &mut &[u8]) -> (NodeId, (Boot, Durable)) {
    let node = NodeId::new(from.get_u16_le());
    let start = Boot { count: from.get_u64_le(), number: from.get_u64_le() };
    let (view, round) = (View::new(from.get_u64_le()), from.get_u64_le());
    let ballot = Ballot { view, round, node: NodeId::new(from.get_u16_le()) };
    (node, (start, Durable { ballot, slot: Slot::new(from.get_u64_le()) }))
}

/// Whether only a node that was started makes files of this name.
pub(crate) fn is_of_used_directory(name: &str) -> bool {
    segment::first_in_name(name).is_some()
        || snapshot::slot_in_name(name).is_some()
        || name == membership::FILE
}

fn decode<D: Disk>(disk: D, bytes: &[u8]) -> Result<Identity<D>, IdentityError> {
    let mut starts = (0..bytes.len()).step_by(PAGE);
    let Some(block) = starts.find_map(|start| block::good(&bytes[start..], MAGIC, FIXED_LENGTH))
    else {
        return Err(IdentityError::Damaged);
    };
    let mut from = &block[12..];
    let version = from.get_u32_le();
    if version > VERSION {
        return Err(IdentityError::NewerVersion(version));
    }
    from.advance(4);
    let node = NodeId::new(from.get_u16_le());
    let incarnation = Incarnation::new(from.get_u128_le());
    let dropped = from.get_u64_le();
    let name_length = usize::from(from.get_u16_le());
    let (name, mut from) = from.split_at_checked(name_length).ok_or(IdentityError::Damaged)?;
    let cluster = String::from_utf8(name.to_vec()).map_err(|_| IdentityError::Damaged)?;
    let Belonging { seed, wish, key, lineage, is_seated, founding, foundation } =
        take_belonging(&mut from).ok_or(IdentityError::Damaged)?;
    let Past { notes, longest_grant, starts } =
        take_past(&mut from, dropped).ok_or(IdentityError::Damaged)?;
    Ok(Identity {
        disk,
        cluster,
        node,
        incarnation,
        starts,
        seed,
        wish,
        key,
        founding,
        foundation,
        lineage,
        is_seated,
        longest_grant,
        notes,
        file: None,
    })
}

/// What a directory belongs to.
struct Belonging {
    seed: Secret,
    wish: Option<NodeId>,
    key: Option<ClusterKey>,
    lineage: Lineage,
    is_seated: bool,
    founding: Option<MembershipRecord>,
    foundation: Option<Slot>,
}

/// What `encode_belonging` wrote; `None` if it is damaged.
fn take_belonging(from: &mut &[u8]) -> Option<Belonging> {
    let mut seed = [0; Secret::LENGTH];
    from.try_copy_to_slice(&mut seed).ok()?;
    let wish = Some(from.try_get_u16_le().ok()?).filter(|id| *id > 0).map(NodeId::new);
    let key = take_key(from)?;
    let lineage = Lineage::decode(from)?;
    let is_seated = from.try_get_u8().ok()? != 0;
    let length = usize::from(from.try_get_u16_le().ok()?);
    let (founding, rest) = from.split_at_checked(length)?;
    *from = rest;
    let founding = match founding {
        [] => None,
        bytes => Some(decode_membership(bytes).ok()?),
    };
    let foundation = Some(from.try_get_u64_le().ok()?).filter(|it| *it > 0).map(Slot::new);
    let seed = Secret::new(seed);
    Some(Belonging { seed, wish, key, lineage, is_seated, founding, foundation })
}

/// `None` if it is malformed.
#[expect(clippy::option_option, reason = "there may be none, and it may be malformed")]
fn take_key(from: &mut &[u8]) -> Option<Option<ClusterKey>> {
    match from.try_get_u8().ok()? {
        0 => Some(None),
        _ => ClusterKey::decode(from).map(Some),
    }
}

/// What has happened to a directory.
struct Past {
    notes: Notes,
    longest_grant: Span,
    starts: Boots,
}

/// What changes with the starts of this directory and of others; `None` if it is damaged.
fn take_past(from: &mut &[u8], dropped: u64) -> Option<Past> {
    let is_barred = from.try_get_u8().ok()? != 0;
    let has_clocks = from.try_get_u8().ok()? != 0;
    if from.len() < LogTime::LENGTH {
        return None;
    }
    let clocks = Some(LogTime::decode(from)).filter(|_| has_clocks);
    let longest_grant = Span::from_nanos(from.try_get_u64_le().ok()?);
    let count = usize::from(from.try_get_u16_le().ok()?);
    let numbers = (0..count).map(|_| from.try_get_u64_le().ok()).collect::<Option<_>>()?;
    let starts = Boots::new(dropped, numbers)?;
    let met = usize::from(from.try_get_u16_le().ok()?);
    if met > MET_MAX || from.len() < met * MET_LENGTH {
        return None;
    }
    let met = (0..met).map(|_| take_met(from)).collect();
    Some(Past { notes: Notes { met, is_barred, clocks }, longest_grant, starts })
}

fn as_index(bytes: u64) -> usize {
    usize::try_from(bytes).expect("the file is limited to a few pages")
}
