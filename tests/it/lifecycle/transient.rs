//! State that lasts too briefly to be caught in a running cluster, restored in one process.

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::conformance::{MapEngine, Replica, state_kinds_in, with_request};
use warlock_store::entry::{Caller, ConnectionId, Head, Kind};
use warlock_store::{Applied, Backend, Directive, Process, with_backend};

/// The kinds that this test covers instead of the clusters.
pub(super) const KINDS: [&str; 9] = [
    "client: blocked on a sweep",
    "client: hold of postponed entries",
    "client: offer",
    "client: postponed entry",
    "clients of a sweep",
    "forced locks",
    "postponed lock queues",
    "reprieve of leases",
    "reset marker",
];

const SHARDS: usize = 4;

#[test]
fn transient_state_survives_a_restore_on_each_back_end() {
    let apply = |replica: &mut Replica, line: &str| {
        replica.apply(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    };
    for backend in [Backend::Memory, Backend::Ordered, MapEngine::backend(1 << 20)] {
        let mut source = Replica::new(warlock_store::new(SHARDS));
        let (remote, local) = (Process { node: 2, start: 1 }, Process { node: 1, start: 1 });
        let caller = Some(Caller { connection: ConnectionId(1), protocol: Protocol::Resp2 });
        source.applier.begin_proposal(remote, false);
        source.apply_entry(Head { caller, ..Head::command(0) }, &[&b"BLPOP"[..], b"q", b"0"]);
        source.applier.begin_proposal(local, false);
        apply(&mut source, "RPUSH q offered");
        postpone_push(&mut source);
        // More waiters than two steps may admit.
        let name = "n".repeat(1000);
        apply(&mut source, &format!("LOCK.ACQUIRE {name} first PX 100000"));
        for owner in 0..4000 {
            apply(&mut source, &format!("LOCK.ACQUIRE {name} {owner} PX 100000 SHARED QUEUE 0"));
        }
        // More holders than two steps may remove.
        let shared = "s".repeat(1000);
        for owner in 0..500 {
            apply(&mut source, &format!("LOCK.ACQUIRE {shared} {owner} PX 100000 SHARED"));
        }
        // It runs out while the log is held up.
        let session = apply(&mut source, "SESSION.OPEN 100");
        let renewal = format!("SESSION.RENEW {}", String::from_utf8_lossy(&session[1..]).trim());
        source.log_time_us += 200_000;
        source.applier.note_waiting(None, true);
        source.batch(|applier| assert!(applier.allow_reset(b"1")));
        let force = [&b"LOCK.FORCE"[..], shared.as_bytes(), b"test"];
        source.apply_entry(Head { caller, ..Head::command(0) }, &force);
        apply(&mut source, &format!("LOCK.FORCE {name} test"));
        let chunks: Vec<_> = source.applier.snapshot().collect();
        let kinds = state_kinds_in(SHARDS, &chunks).expect("a complete snapshot");
        assert!(KINDS.iter().all(|kind| kinds.contains(*kind)), "{kinds:?}");
        let mut copy = Replica::new(with_backend(SHARDS, backend));
        copy.restore(&chunks).expect("a complete snapshot");
        copy.log_time_us = source.log_time_us;
        for replica in [&mut source, &mut copy] {
            assert_eq!(apply(replica, &renewal), b"+OK\r\n");
            (0..200).for_each(|_| replica.batch(|applier| assert!(!applier.allow_reset(b"2"))));
            assert_eq!(apply(replica, "LOCK.LIST s*"), b"*0\r\n");
            let last = apply(replica, &format!("LOCK.CANCEL {name} 3999"));
            assert!(last.starts_with(b":"), "the last waiter holds the lock");
            assert_eq!(apply(replica, "LLEN q"), b":1\r\n");
            let slot = replica.reader.next_slot().to_le_bytes();
            replica.applier.begin_proposal(remote, false);
            replica.apply_entry(Head::of(Kind::Directive), &Directive::Alive(&slot).words());
            assert_eq!(apply(replica, "LLEN q"), b":0\r\n");
            assert_eq!(resume(replica), b":1\r\n");
        }
        assert_eq!(copy.reader.checkpoint(), source.reader.checkpoint());
    }
}

/// Sends a push that has to wait for the offer at `q`.
fn postpone_push(replica: &mut Replica) {
    let caller = Some(Caller { connection: ConnectionId(2), protocol: Protocol::Resp2 });
    let (head, mut out) = (Head { caller, ..Head::command(0) }, Vec::new());
    let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
    replica.batch(|applier| {
        let words = ["RPUSH", "q", "postponed"].map(str::as_bytes);
        let applied = with_request(&words, |it| applier.apply_or_postpone(head, it, reply, None));
        assert!(matches!(applied, Applied::Postponed(_)));
    });
}

/// The replies to the postponed entries that are due.
fn resume(replica: &mut Replica) -> Vec<u8> {
    let mut out = Vec::new();
    replica.batch(|applier| {
        applier.find_due();
        while let Some(due) = applier.next_due() {
            _ = applier.resume(due, &mut ReplyWriter::new(&mut out, Protocol::Resp2));
        }
    });
    out
}
