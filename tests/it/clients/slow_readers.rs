//! Clients that request long replies and do not read them cannot exhaust the memory of a node.

mod fixture;
mod samples;
mod short;

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::thread;

use warlock_node::client::command_table;
use warlock_resp::Value;
use warlock_store::CommandSpec;
use warlock_support::needs;
use warlock_tests::{Client, PATIENCE};

use self::fixture::{CLIENT_MEMORY, Fixture, MEMORY_CAP};
use self::samples::{SHORT, Sample, UNCHECKED};

/// Bytes that the readers of one sample request, if [`READERS_MAX`] of them suffice.
const DEMAND: usize = MEMORY_CAP / 4 * 5;

/// The most readers that the usual limit of open files allows.
const READERS_MAX: usize = 700;

/// Bytes from which a reply is long enough for a sample.
const LONG_MIN: usize = 32 * 1024;

/// The commands and subcommands that a client can run.
fn commands() -> impl Iterator<Item = &'static CommandSpec> {
    command_table().iter().flat_map(|spec| {
        let runs_alone = spec.subcommands.is_empty() || spec.accepts_length(1);
        runs_alone.then_some(spec).into_iter().chain(spec.subcommands)
    })
}

#[test]
fn every_command_has_a_sample_or_a_short_reply() {
    let sampled = BTreeSet::from_iter(samples::all().iter().map(Sample::command));
    let short = SHORT.split_whitespace().chain(UNCHECKED.split_whitespace());
    let mut listed = Vec::from_iter(sampled.into_iter().chain(short));
    let mut missing = Vec::new();
    for name in commands().map(|it| it.name) {
        match listed.iter().position(|it| *it == name) {
            Some(index) => _ = listed.swap_remove(index),
            None => missing.push(name),
        }
    }
    assert!(
        missing.is_empty(),
        "{missing:?}: add a sample with a long reply to slow_readers/samples.rs, or add the name \
         to SHORT there"
    );
    assert!(listed.is_empty(), "{listed:?}: listed twice, or in no command table");
}

#[test]
fn no_command_lets_slow_readers_exhaust_the_memory() {
    needs!("prlimit");
    let mut fixture = Fixture::with_all_data();
    let mut lengths = Vec::new();
    for sample in samples::all() {
        let reply = fixture.reply_to(&sample);
        let start = String::from_utf8_lossy(&reply[..reply.len().min(200)]).into_owned();
        lengths.push((sample, reply.len(), start));
    }
    let too_short = Vec::from_iter(lengths.iter().filter(|(_, length, _)| *length < LONG_MIN));
    assert!(too_short.is_empty(), "these samples have no long reply: {too_short:#?}");
    for (sample, length, _) in &lengths {
        let count = DEMAND.div_ceil(*length).min(READERS_MAX);
        println!("{count} readers of {length} bytes: {}", sample.requests);
        let readers = fixture.ask_at_once(sample, count);
        fixture.dismiss(readers);
    }
    short::check_claims(&mut fixture);
}

#[test]
fn a_reply_that_has_waited_for_memory_is_whole() {
    needs!("prlimit");
    let mut fixture = Fixture::start(1000);
    let expected = fixture.connect().ok(&["ACL", "LIST"]);
    let sample = Sample::of("ACL LIST; PING");
    let count = 2 * CLIENT_MEMORY / fixture.reply_to(&sample).len();
    let readers = fixture.ask_at_once(&sample, count);
    thread::scope(|scope| {
        for mut reader in readers.into_iter().map(Client::over) {
            let expected = &expected;
            scope.spawn(move || {
                assert!(reader.receive().unwrap() == *expected, "another reply than the list");
                assert_eq!(reader.receive().unwrap(), Value::Simple("PONG".into()));
            });
        }
    });
}

#[test]
fn redis_and_http_clients_have_one_limit() {
    needs!("prlimit");
    let mut fixture = Fixture::start(0);
    fixture.connect().ok(&["SETRANGE", "string", "7000000", "x"]);
    let _readers = fixture.ask_at_once(&Sample::of("GET string"), 8);
    let node = fixture.node();
    let mut downloads = [(); 50].map(|()| node.try_stream(node.gateway_address()).unwrap());
    for stream in &mut downloads {
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(b"GET /v1/keys/string HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    }
    for stream in &mut downloads {
        let mut status = [0; 12];
        // A download that has stalled may give way to a later one.
        if stream.read_exact(&mut status).is_ok() {
            assert!([b"HTTP/1.1 200", b"HTTP/1.1 503"].contains(&&status), "{status:?}");
        }
    }
    let of_http = node.metric("warlock_gateway_memory_bytes").unwrap().to_string();
    let list = fixture.connect().text(&["CLIENT", "LIST"]);
    let of_redis = list.split(' ').filter_map(|field| field.strip_prefix("omem="));
    let held: usize = of_redis.chain([&*of_http]).map(|it| it.parse::<usize>().unwrap()).sum();
    assert!(held <= CLIENT_MEMORY + CLIENT_MEMORY / 8, "{held} bytes, {of_http} of them for HTTP");
    fixture.check_lock();
}
