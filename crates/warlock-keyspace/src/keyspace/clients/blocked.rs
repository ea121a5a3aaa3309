//! The index of blocked clients: a queue for each key, in log order, and their deadlines.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use smallvec::{SmallVec, smallvec};
use warlock_data::base::limits::{RESERVING_CLIENTS_MAX, SEATS_PER_TRY};
use warlock_data::base::placement::{Hasher, Key};
use warlock_data::log::entry::{self, Entries};
use warlock_resp::RequestSpans;
use wincode::{SchemaRead, SchemaWrite};

use super::Client;

/// What a blocked client waits for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, SchemaRead, SchemaWrite)]
pub enum Wanted {
    /// An element of a list.
    Element,
    /// A member of a sorted set.
    Member,
    /// An entry of a stream, which stays there for all others.
    Entry,
    /// An entry for a group of consumers, or the end of that group.
    Delivery,
    /// Nothing: the claim with this number has to be granted, before its session ends.
    Grant { number: u64, session: Option<u64> },
    /// Nothing: its command has had its effect, and gets this reply when this sweep has ended.
    Sweep { number: u64, reply: i64 },
}

/// A blocked client.
#[derive(Clone, Debug, SchemaRead, SchemaWrite)]
pub struct Waiter {
    /// Where its command is in the log: the slot, and the place in that.
    pub place: (u64, u64),
    pub deadline_us: Option<u64>,
    pub db: u8,
    pub wanted: Wanted,
    pub keys: Vec<Vec<u8>>,
    pub group: Vec<u8>,
    /// The id behind which entries are wanted, for each key. A member of a group has none, and
    /// keeps its [`end_us`](Self::end_us) here.
    pub seen: Vec<[u64; 2]>,
    /// The command, as an entry of the log.
    pub entry: Vec<u8>,
    /// How many elements it reserves. The index derives this from `entry`.
    #[wincode(skip(default_val = 0))]
    pub(crate) demand: u64,
    /// The first revision of the queues that has this client. Each replica counts its own.
    #[wincode(skip(default_val = 0))]
    pub(crate) revision: u64,
}

impl Waiter {
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        wincode::deserialize_exact(bytes).ok()
    }

    /// Has a member of a group look for idle entries at `next_us`, and wait until `end_us`.
    pub(crate) fn recheck_at(&mut self, next_us: u64, end_us: u64) {
        assert_eq!(self.wanted, Wanted::Delivery, "only pending entries ripen");
        (self.deadline_us, self.seen) = (Some(next_us.min(end_us)), vec![[end_us, 0]]);
    }

    /// When its time is up, if its deadline is only that of a [recheck](Self::recheck_at).
    pub fn end_us(&self) -> Option<u64> {
        self.seen.first().filter(|_| self.wanted == Wanted::Delivery).map(|[us, _]| *us)
    }

    /// What it costs to find, for one change, that it has to go on waiting.
    fn retried(&self) -> u64 {
        if self.wanted >= Wanted::Entry { self.keys.len() as u64 } else { 0 }
    }

    /// How many elements its command can pop. Readers of streams reserve nothing.
    fn parse_demand(&self) -> u64 {
        if self.wanted >= Wanted::Entry {
            return 0;
        }
        let mut spans = RequestSpans::default();
        let Some(Ok((_, request))) = Entries::new(&self.entry).next(&mut spans) else { return 1 };
        let pops_many =
            [b"blmpop", b"bzmpop"].iter().any(|it| request.name().eq_ignore_ascii_case(*it));
        // These two end with a direction, or with the value of `COUNT`.
        let last = request.arg(request.len() - 1).filter(|_| pops_many);
        last.and_then(|word| str::from_utf8(word).ok()?.parse().ok()).unwrap_or(1)
    }

    /// How serving it at one key changes another, if it does.
    pub(super) fn link(&self, hasher: Hasher) -> Option<Link> {
        let from = || self.keys.iter().map(|key| hasher.hash(key)).collect();
        match self.wanted {
            Wanted::Element => {
                let [name, _, target] = entry::first_words(&self.entry)?;
                let moves = ["blmove", "brpoplpush"].map(str::as_bytes);
                let is_move = moves.iter().any(|it| name.eq_ignore_ascii_case(it));
                is_move.then(|| Link { from: from(), to: smallvec![hasher.hash(target)] })
            }
            // Each of its streams records that the consumer was seen.
            Wanted::Delivery => (self.keys.len() > 1).then(|| Link { from: from(), to: from() }),
            Wanted::Member | Wanted::Entry | Wanted::Grant { .. } | Wanted::Sweep { .. } => None,
        }
    }

    pub(super) fn entries(&self, hasher: Hasher) -> impl Iterator<Item = QueueEntry> {
        let Self { place, db, wanted, .. } = *self;
        self.keys.iter().map(move |key| QueueEntry {
            db: db.into(),
            hash: hasher.hash(key),
            wanted,
            place,
        })
    }
}

/// The hashes of the keys at which a client waits, and of those that it changes when it is served.
#[derive(Debug)]
pub struct Link {
    pub from: SmallVec<[u64; 2]>,
    pub to: SmallVec<[u64; 2]>,
}

/// A place in the queue of a key. Keys with equal hashes share a queue, which costs a futile retry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct QueueEntry {
    db: usize,
    hash: u64,
    wanted: Wanted,
    pub place: (u64, u64),
}

impl QueueEntry {
    /// Before all others.
    pub const fn front(db: usize, hash: u64, wanted: Wanted) -> Self {
        Self { db, hash, wanted, place: (0, 0) }
    }

    /// The entry after all others of the same queue.
    pub(super) const fn back(self) -> Self {
        Self { place: (u64::MAX, u64::MAX), ..self }
    }
}

/// All blocked clients.
#[derive(Debug, Default)]
pub struct BlockedClients {
    waiters: BTreeMap<Client, Arc<Waiter>>,
    queues: BTreeMap<QueueEntry, Client>,
    deadlines: BTreeSet<(u64, Client)>,
    links: BTreeMap<Client, Link>,
    /// How many members of each consumer group wait, by database and hash of the stream.
    groups: BTreeMap<(usize, u64), BTreeMap<Vec<u8>, u64>>,
    /// Databases and keys whose queues have to be looked at; none between two steps.
    ready: VecDeque<(usize, Vec<u8>)>,
    /// The same for clients whose claims have to be looked at.
    called: VecDeque<Client>,
    retried: u64,
    /// How many keys have queues, and how many have one of consumers.
    keys: [u64; 2],
    /// How many clients of each node have a deadline.
    with_timeout: BTreeMap<u16, u64>,
}

impl BlockedClients {
    pub fn insert(&mut self, client: Client, mut waiter: Waiter, hasher: Hasher) {
        waiter.demand = waiter.parse_demand();
        for entry in waiter.entries(hasher) {
            let [any, consumers] = self.lacked_queues(entry);
            self.keys = [self.keys[0] + any, self.keys[1] + consumers];
            if self.queues.insert(entry, client).is_none() && entry.wanted == Wanted::Delivery {
                let groups = self.groups.entry((entry.db, entry.hash)).or_default();
                *groups.entry(waiter.group.clone()).or_default() += 1;
            }
        }
        if waiter.deadline_us.is_some() {
            *self.with_timeout.entry(client.node).or_default() += 1;
        }
        self.deadlines.extend(waiter.deadline_us.map(|us| (us, client)));
        self.links.extend(waiter.link(hasher).map(|link| (client, link)));
        self.retried += waiter.retried();
        self.waiters.insert(client, Arc::new(waiter));
    }

    pub fn remove(&mut self, client: Client, hasher: Hasher) -> Option<Arc<Waiter>> {
        let waiter = self.waiters.remove(&client)?;
        for entry in waiter.entries(hasher) {
            if self.queues.remove(&entry).is_some() {
                let [any, consumers] = self.lacked_queues(entry);
                self.keys = [self.keys[0] - any, self.keys[1] - consumers];
                if entry.wanted == Wanted::Delivery {
                    self.leave_group((entry.db, entry.hash), &waiter.group);
                }
            }
        }
        if let Some(us) = waiter.deadline_us {
            self.deadlines.remove(&(us, client));
            self.with_timeout.entry(client.node).and_modify(|count| *count -= 1);
        }
        self.links.remove(&client);
        self.retried -= waiter.retried();
        Some(waiter)
    }

    fn leave_group(&mut self, stream: (usize, u64), group: &[u8]) {
        const COUNTED: &str = "each waiting consumer is counted";
        let groups = self.groups.get_mut(&stream).expect(COUNTED);
        let members = groups.get_mut(group).expect(COUNTED);
        *members -= 1;
        if *members == 0 {
            groups.remove(group);
        }
        if groups.is_empty() {
            self.groups.remove(&stream);
        }
    }

    /// A key has changed.
    pub(crate) fn note_change(&mut self, db: usize, key: Key<'_>) {
        let is_last = self.ready.back().is_some_and(|(it, last)| (*it, &**last) == (db, key.bytes));
        if self.is_awaited(db, key) && !is_last {
            self.ready.push_back((db, key.bytes.to_vec()));
        }
    }

    /// Has the queues of a key looked at again, even if they are empty.
    pub(crate) fn revisit(&mut self, db: usize, key: Vec<u8>) {
        self.ready.push_back((db, key));
    }

    /// Whether somebody waits for anything at a key.
    pub fn is_awaited(&self, db: usize, key: Key<'_>) -> bool {
        let first = self.queues.range(QueueEntry::front(db, key.hash, Wanted::Element)..).next();
        first.is_some_and(|(entry, _)| (entry.db, entry.hash) == (db, key.hash))
    }

    /// Has the keys of those looked at again who are meant, by client and database.
    pub(crate) fn reconsider(&mut self, is_meant: impl Fn(Client, usize) -> bool) {
        let meant = self.waiters.iter().filter(|(client, it)| is_meant(**client, it.db.into()));
        let keys = meant.flat_map(|(_, it)| it.keys.iter().map(|key| (usize::from(it.db), key)));
        let keys: BTreeSet<_> = keys.collect();
        self.ready.extend(keys.into_iter().map(|(db, key)| (db, key.clone())));
    }

    /// Has the claims of the clients of a node looked at again.
    pub(crate) fn call_all(&mut self, node: u16) {
        self.called.extend(self.waiters.range(Client::all_of(node)).map(|(client, _)| *client));
    }

    /// The step was taken back, and has brought nothing for anybody.
    pub fn forget_changes(&mut self) {
        self.ready.clear();
        self.called.clear();
    }

    /// Marks a client whose claim on a lock has to be checked after this step.
    pub fn call(&mut self, client: Option<Client>) {
        self.called.extend(client);
    }

    /// Whether a client or a queue has to be looked at.
    #[inline]
    pub fn has_news(&self) -> bool {
        !self.called.is_empty() || !self.ready.is_empty()
    }

    #[inline]
    pub(crate) fn next_called(&mut self) -> Option<Client> {
        self.called.pop_front()
    }

    /// The next database and key whose queue has to be served.
    #[inline]
    pub(crate) fn next_ready(&mut self) -> Option<(usize, Vec<u8>)> {
        self.ready.pop_front()
    }

    pub fn waiter(&self, client: Client) -> Option<&Arc<Waiter>> {
        self.waiters.get(&client)
    }

    pub fn all(&self) -> impl Iterator<Item = (Client, Arc<Waiter>)> {
        self.waiters.iter().map(|(client, waiter)| (*client, Arc::clone(waiter)))
    }

    /// Whether somebody waits at a key.
    pub fn has_queue(&self, db: usize, key: Key<'_>, wanted: Wanted) -> bool {
        self.behind(QueueEntry::front(db, key.hash, wanted)).is_some()
    }

    /// The clients that wait at a key, in their order.
    pub fn queue(
        &self,
        db: usize,
        key: Key<'_>,
        wanted: Wanted,
    ) -> impl Iterator<Item = (Client, &Waiter)> {
        let front = QueueEntry::front(db, key.hash, wanted);
        self.queues.range(front..=front.back()).map(|(_, client)| (*client, &*self.waiters[client]))
    }

    /// The clients of the queue with this `front`, in their order, each with its link.
    pub(super) fn queue_with_links(
        &self,
        front: QueueEntry,
    ) -> impl Iterator<Item = (&Waiter, Option<&Link>)> {
        let clients = self.queues.range(front..=front.back()).map(|(_, client)| client);
        clients.map(|client| (&*self.waiters[client], self.link(*client)))
    }

    /// How many consumer groups have a member that waits at a key.
    pub(crate) fn group_count(&self, db: usize, key: Key<'_>) -> usize {
        self.groups.get(&(db, key.hash)).map_or(0, BTreeMap::len)
    }

    /// Who is next in the same queue.
    pub fn behind(&self, entry: QueueEntry) -> Option<(QueueEntry, Client)> {
        let mut behind = self.queues.range((Bound::Excluded(entry), Bound::Unbounded));
        let (next, client) = behind.next()?;
        (QueueEntry { place: entry.place, ..*next } == entry).then_some((*next, *client))
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub fn len(&self) -> u64 {
        self.waiters.len() as u64
    }

    pub(super) const fn keys(&self) -> [u64; 2] {
        self.keys
    }

    pub(super) fn with_timeout(&self, node: u16) -> u64 {
        self.with_timeout.get(&node).copied().unwrap_or(0)
    }

    /// What an entry that is not queued would add to the counts of keys.
    fn lacked_queues(&self, QueueEntry { db, hash, wanted, .. }: QueueEntry) -> [u64; 2] {
        let key = Key { bytes: &[], hash };
        let lacks_consumers = wanted == Wanted::Delivery && !self.has_queue(db, key, wanted);
        [!self.is_awaited(db, key), lacks_consumers].map(u64::from)
    }

    /// What one change may cost beyond what it brings, in keys that are looked at: some in vain,
    /// and who is served leaves the queues of all its keys.
    pub(super) fn tries(&self) -> u64 {
        self.retried + self.queues.len().saturating_sub(self.waiters.len()) as u64 / SEATS_PER_TRY
    }

    /// Whether a member of a consumer group waits.
    pub const fn has_consumers(&self) -> bool {
        self.keys[1] > 0
    }

    /// The hashes of the keys to which blocked clients would move the elements of a key, also by
    /// way of other keys.
    pub fn destinations(&self, db: usize, key: Key<'_>) -> BTreeSet<u64> {
        let (mut found, mut sources) = (BTreeSet::new(), SmallVec::<[u64; 2]>::new());
        sources.extend((!self.links.is_empty()).then_some(key.hash));
        let mut clients_left = RESERVING_CLIENTS_MAX;
        while let Some(hash) = sources.pop() {
            let queue = self.queue(db, Key { bytes: &[], hash }, Wanted::Element);
            for (client, _) in queue.take(clients_left) {
                let targets = self.link(client).into_iter().flat_map(|link| &link.to);
                sources.extend(targets.copied().filter(|target| found.insert(*target)));
                clients_left -= 1;
            }
        }
        found
    }

    pub(crate) fn link(&self, client: Client) -> Option<&Link> {
        self.links.get(&client)
    }

    pub fn links(&self) -> impl ExactSizeIterator<Item = &Link> + Clone {
        self.links.values()
    }

    /// Those whose deadline has come at this log time.
    pub fn due_at(&self, log_time_us: u64) -> impl Iterator<Item = &Waiter> {
        let due = self.deadlines.iter().take_while(move |(us, _)| *us <= log_time_us);
        due.filter_map(|(_, client)| self.waiters.get(client).map(Arc::as_ref))
    }

    pub fn first_deadline(&self) -> Option<(u64, Client)> {
        self.deadlines.first().copied()
    }

    pub fn clients(&self, node: u16) -> impl Iterator<Item = Client> {
        self.waiters.range(Client::all_of(node)).map(|(client, _)| *client)
    }
}
