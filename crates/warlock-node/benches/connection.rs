//! Cost of a pipeline of reads on a master: from the client's bytes to the bytes of the replies.
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "what a read costs has the clock in it"
)]

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time;

use divan::{AllocProfiler, Bencher};
use warlock_node::Shared;
use warlock_node::api::worker::ConnectionId;
use warlock_node::client::limits::Limits;
use warlock_node::client::{Connection, Front, Identity, ProcessFacts, Surroundings, Turn};
use warlock_node::status::Status;
use warlock_paxos::{Instant, LogTime};
use warlock_resp::{Protocol, ReplyWriter, RequestSpans, encode_request};
use warlock_store::Reader;
use warlock_store::conformance::with_request;
use warlock_store::entry::Head;
use warlock_store::limits::SHARDS;

/// Counts allocations: a warm connection must show none.
#[global_allocator]
static ALLOCATOR: AllocProfiler = AllocProfiler::system();

const KEYS: usize = 100_000;
/// Commands that come together.
const PIPELINE: usize = 16;

fn main() {
    divan::main();
}

/// The clock of the machine, which every read looks at.
#[derive(Debug)]
struct Clock(time::Instant);

impl Surroundings for Clock {
    fn now(&self) -> Instant {
        Instant::from_nanos(u64::try_from(self.0.elapsed().as_nanos()).expect("centuries"))
    }

    fn wall(&self) -> LogTime {
        LogTime::ZERO
    }

    fn process(&self) -> ProcessFacts {
        ProcessFacts::default()
    }
}

fn key(number: usize) -> Vec<u8> {
    format!("key:{:012}", number % KEYS).into_bytes()
}

fn filled() -> Reader {
    let (mut applier, reader) = warlock_store::new(SHARDS);
    let mut out = Vec::new();
    applier.begin_batch(1, 1, 1);
    for number in 0..KEYS {
        with_request(&[b"SET", &key(number), &[b'v'; 64]], |request| {
            applier.apply(
                Head::command(0),
                request,
                &mut ReplyWriter::new(&mut out, Protocol::Resp2),
            );
            out.clear();
        });
    }
    applier.end_batch();
    reader
}

/// A worker of a node that holds the master lease for ever.
fn turn() -> Turn {
    let status = Status {
        feature_version: 1,
        lease: warlock_node::status::LeaseStatus::default(),
        unready: None,
        cluster: String::new(),
        view: 1,
        master: None,
        nodes: Vec::new(),
        local: 1,
        ballot: String::new(),
        at: Instant::from_nanos(0),
    };
    let shared = Arc::new(Shared { can_clock_stop: false, ..Shared::new(filled(), status) });
    shared.recovered.store(true, std::sync::atomic::Ordering::Relaxed);
    shared.lease.publish(Some(Instant::from_nanos(u64::MAX)));
    let identity = Identity {
        cluster: String::new(),
        node: 1,
        version: String::new(),
        data_dir: PathBuf::new(),
        settings_file: None,
        run_id: String::new(),
        started: Instant::from_nanos(0),
        pose: warlock_node::client::Pose::Own,
    };
    let clock = Box::new(Clock(time::Instant::now()));
    Turn::new(0, Arc::new(Front::new(Limits::DEFAULT, identity, 6379, 1, clock)), shared)
}

#[divan::bench]
fn pipeline_of_16_get(bencher: Bencher<'_, '_>) {
    let mut turn = turn();
    turn.begin();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    let client = turn.front.enter(address, address, 3, turn.now);
    let mut connection = Connection::new(ConnectionId(1), client, &turn);
    let pipelines: Vec<Vec<u8>> = (0..1024)
        .map(|round| {
            let mut bytes = Vec::new();
            for number in 0..PIPELINE {
                let key = key((round * PIPELINE + number) * 7919);
                encode_request([&b"GET"[..], &key].into_iter(), &mut bytes);
            }
            bytes
        })
        .collect();
    let (mut spans, mut sent, mut round) = (RequestSpans::default(), Vec::new(), 0);
    bencher.counter(PIPELINE).bench_local(|| {
        round += 1;
        turn.begin();
        connection.receive(&pipelines[round % pipelines.len()], &mut spans, &mut turn);
        sent.clear();
        connection.flush(&mut sent, &mut turn).expect("memory");
        turn.finish(|_, _| false);
        assert!(sent.len() > PIPELINE * 64, "every key is there");
    });
}
