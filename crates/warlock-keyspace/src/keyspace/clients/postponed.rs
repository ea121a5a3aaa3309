//! The index of postponed entries: a queue for each connection, and what its first entry waits for.

use std::collections::{BTreeMap, BTreeSet};

use warlock_data::base::deadline::MICROSECONDS;
use warlock_data::base::limits::OFFER_WAIT_MS;
use warlock_data::log::entry::EntryId;
use wincode::{SchemaRead, SchemaWrite};

use super::Client;

/// Among the hashes of keys, this stands for all keys. A key with this hash only waits longer.
pub const ALL_KEYS: u64 = 0;

/// What is stored in front of a postponed entry.
#[derive(Clone, Debug, Default, SchemaRead, SchemaWrite)]
pub struct Envelope {
    /// When it has reached its node, if it may renew a lease.
    pub renewal_us: Option<u64>,
    /// It may block its client or subscribe it.
    pub binds: bool,
    /// Of its client, if the audit trail may need that.
    pub address: Vec<u8>,
}

impl Envelope {
    /// The envelope at the start of a record, and the entry behind it.
    pub fn open(record: &[u8]) -> Option<(Self, &[u8])> {
        let envelope: Self = wincode::deserialize(record).ok()?;
        let length = usize::try_from(wincode::serialized_size(&envelope).ok()?).ok()?;
        Some((envelope, record.get(length..)?))
    }
}

/// Why the first entry of a queue is not executed.
#[derive(Clone, Debug, PartialEq, Eq, SchemaRead, SchemaWrite)]
pub struct Hold {
    /// Queues are executed in this order.
    pub rank: EntryId,
    /// The slot in which its node last resumed the queue; 0 if it never did.
    pub resumed_slot: u64,
    pub cause: Cause,
}

/// What an entry waits for.
#[derive(Clone, Debug, PartialEq, Eq, SchemaRead, SchemaWrite)]
pub enum Cause {
    /// A [`Directive::Resume`](warlock_data::log::directive::Directive::Resume) of its node.
    Paused,
    /// The end of offers. Later commands on the same keys wait behind it.
    Offers { keys: Vec<u64>, patience: Patience, since_us: u64 },
}

/// For how long a command waits for an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, SchemaRead, SchemaWrite)]
pub enum Patience {
    /// Until the node of the blocked client is late. The command discards no element.
    UntilLate,
    /// Until that node has answered, or has lost its clients.
    UntilSettled,
}

impl Cause {
    /// The log time at which the entry stops waiting for offers.
    pub const fn end_us(&self) -> Option<u64> {
        match self {
            Self::Paused => None,
            Self::Offers { since_us, .. } => Some(*since_us + OFFER_WAIT_MS * MICROSECONDS),
        }
    }

    fn keys(&self) -> &[u64] {
        match self {
            Self::Paused => &[],
            Self::Offers { keys, .. } => keys,
        }
    }
}

/// All postponed entries. Between two batches, each queue has a hold.
#[derive(Debug, Default)]
pub struct PostponedEntries {
    queues: BTreeMap<Client, BTreeMap<EntryId, Envelope>>,
    holds: BTreeMap<Client, Hold>,
    /// The hash of a key, and the rank and the node of a queue that waits there.
    positions: BTreeSet<(u64, EntryId, u16)>,
    /// The ranks of the queues that wait at any key.
    ranks: BTreeSet<(EntryId, Client)>,
    /// The arrivals of renewals.
    renewals: BTreeSet<(u64, EntryId)>,
}

impl PostponedEntries {
    pub fn insert(&mut self, client: Client, id: EntryId, envelope: Envelope) {
        self.renewals.extend(envelope.renewal_us.map(|us| (us, id)));
        self.queues.entry(client).or_default().insert(id, envelope);
    }

    /// Removes the first entry of a client.
    pub fn pop(&mut self, client: Client) -> Option<EntryId> {
        let queue = self.queues.get_mut(&client)?;
        let (id, envelope) = queue.pop_first()?;
        if queue.is_empty() {
            self.queues.remove(&client);
        }
        if let Some(us) = envelope.renewal_us {
            self.renewals.remove(&(us, id));
        }
        Some(id)
    }

    pub(crate) fn set_hold(&mut self, client: Client, hold: Option<Hold>) {
        if let Some(old) = self.holds.remove(&client) {
            self.ranks.remove(&(old.rank, client));
            for key in old.cause.keys() {
                self.positions.remove(&(*key, old.rank, client.node));
            }
        }
        if let Some(new) = hold {
            self.positions.extend(new.cause.keys().iter().map(|key| (*key, new.rank, client.node)));
            self.ranks.extend((!new.cause.keys().is_empty()).then_some((new.rank, client)));
            self.holds.insert(client, new);
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// The entries of a client, in their order.
    pub fn of(&self, client: Client) -> impl Iterator<Item = (EntryId, &Envelope)> {
        self.queues.get(&client).into_iter().flatten().map(|(id, envelope)| (*id, envelope))
    }

    pub fn first(&self, client: Client) -> Option<EntryId> {
        self.of(client).next().map(|(id, _)| id)
    }

    pub fn hold(&self, client: Client) -> Option<&Hold> {
        self.holds.get(&client)
    }

    pub fn holds(&self) -> impl Iterator<Item = (Client, &Hold)> {
        self.holds.iter().map(|(client, hold)| (*client, hold))
    }

    pub fn clients(&self, node: u16) -> impl Iterator<Item = Client> {
        self.queues.range(Client::all_of(node)).map(|(client, _)| *client)
    }

    /// The nodes of the queues that wait at a key, and rank before `rank`.
    pub(crate) fn ahead_at(&self, key: u64, rank: EntryId) -> impl Iterator<Item = u16> {
        self.positions.range((key, EntryId::default(), 0)..(key, rank, 0)).map(|(.., node)| *node)
    }

    /// Whether a queue that ranks before `rank` waits at any key.
    pub(crate) fn has_ahead(&self, rank: EntryId) -> bool {
        self.ranks.first().is_some_and(|(first, _)| *first < rank)
    }

    /// The first arrival of a renewal from `since_us` on.
    pub fn oldest_renewal_us(&self, since_us: u64) -> Option<u64> {
        self.renewals.range((since_us, EntryId::default())..).next().map(|(us, _)| *us)
    }

    /// The first log time after `now_us` at which an entry stops waiting for offers.
    pub(crate) fn next_end_us(&self, now_us: u64) -> Option<u64> {
        self.holds.values().filter_map(|it| it.cause.end_us()).filter(|us| *us > now_us).min()
    }
}
