//! Applies entries as the node of their client does, or as any other node.

use warlock_resp::{Protocol, ReplyWriter, RequestSpans};
use warlock_store::conformance::Replica;
use warlock_store::entry::{ConnectionId, Entries};
use warlock_store::{Addressee, Applier, Feature, Lookups, Observed, Observer, Process, Reader};

/// Applies batches of encoded entries, and returns the replies that their client gets.
pub(super) trait Log {
    fn apply(&mut self, entries: &[u8]) -> Vec<u8>;
}

/// A replica with everything that is local to its node.
pub(super) struct Node {
    pub(super) replica: Replica,
    has_client: bool,
    /// The protocol of a client that its entry does not name.
    pub(super) protocol: Protocol,
    /// Bytes that are free for one reply.
    pub(super) room: usize,
    /// The fuel with which scripts are tried first.
    pub(super) trial_fuel: Option<u64>,
}

impl Node {
    /// The client's node. It has statistics, a monitor and a watcher.
    pub(super) fn of_client(store: (Applier, Reader)) -> Self {
        let mut node = Self { has_client: true, ..Self::other(store) };
        node.replica.applier.set_observer(Box::new(Statistics::default()));
        node.replica.applier.observe_all(true);
        node.replica.applier.describe_changes(true);
        node
    }

    /// A node that discards all replies.
    pub(super) fn other(store: (Applier, Reader)) -> Self {
        Self {
            replica: Replica::new(store),
            has_client: false,
            protocol: Protocol::Resp2,
            room: usize::MAX,
            trial_fuel: None,
        }
    }

    pub(super) fn lookups(&mut self) -> Lookups {
        self.replica.applier.observer::<Statistics>().unwrap().0
    }
}

impl Log for Node {
    fn apply(&mut self, entries: &[u8]) -> Vec<u8> {
        let mut entries = Entries::new(entries);
        let mut spans = RequestSpans::default();
        let mut out = Vec::new();
        self.replica.batch(|applier| {
            applier.begin_proposal(Process { node: 1, start: 1 }, self.has_client);
            while !entries.is_empty() {
                if applier.may_send_ahead() {
                    applier.send_ahead([(entries.clone(), self.has_client)].into_iter());
                }
                let (head, request) = entries.next(&mut spans).unwrap().unwrap();
                let caller = head.caller.filter(|_| self.has_client);
                let connection = caller.map_or(ConnectionId(1), |it| it.connection);
                applier.begin_entry(self.has_client.then_some(Addressee { worker: 0, connection }));
                applier.limit_events(self.room);
                let protocol = caller.map_or(self.protocol, |it| it.protocol);
                for fuel in [self.trial_fuel, None] {
                    let reply = &mut ReplyWriter::new(&mut out, protocol);
                    if self.has_client {
                        reply.bound(self.room);
                    } else {
                        reply.limit(0);
                    }
                    let Some(mut fuel) = fuel else {
                        applier.apply(head, &request, reply);
                        break;
                    };
                    if applier.try_apply(head, &request, reply, &mut fuel) {
                        break;
                    }
                }
            }
        });
        drop(self.replica.applier.take_events());
        out
    }
}

/// The client's node and another one, whose states are compared after each batch.
pub(super) struct Twins {
    pub(super) own: Node,
    pub(super) other: Node,
}

impl Twins {
    pub(super) fn new(store: impl Fn() -> (Applier, Reader), version: u32) -> Self {
        let mut twins = Self { own: Node::of_client(store()), other: Node::other(store()) };
        twins.own.replica.applier.request_feature_version(version);
        twins.other.replica.applier.request_feature_version(version);
        twins
    }
}

impl Log for Twins {
    fn apply(&mut self, entries: &[u8]) -> Vec<u8> {
        let [(reply, own), (_, other)] = [&mut self.own, &mut self.other].map(|node| {
            node.replica.log_time_us += 1000;
            let reply = node.apply(entries);
            let reader = &node.replica.reader;
            let cost = reader.has(Feature::Postponement).then(|| node.replica.applier.last_cost());
            (reply, (reader.checkpoint(), reader.used_bytes(), cost))
        });
        assert_eq!(own, other, "{} gave {}", entries.escape_ascii(), reply.escape_ascii());
        reply
    }
}

/// Sums the hits and misses.
#[derive(Debug, Default)]
struct Statistics(Lookups);

impl Observer for Statistics {
    fn begin(&mut self, _: &Observed<'_>) {}

    fn end(&mut self, _: &Observed<'_>, _: &[u8], lookups: Lookups) {
        self.0.include(lookups);
    }

    fn refuse(&mut self, _: Option<&'static str>, _: &str) {}

    fn take_back(&mut self) {}

    fn begin_exchange(&mut self) {}

    fn end_exchange(&mut self, _: usize) {}
}
