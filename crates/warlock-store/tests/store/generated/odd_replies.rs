//! A backing Redis that does not reply exactly once stops no node, and shifts no reply.

use warlock_resp::{Frames, Protocol};
use warlock_store::FEATURE_VERSION;
use warlock_store::entry::User;
use warlock_support::needs;

use super::backing;
use super::node::{Log, Twins};
use super::workload::{self, Client, HEAD, Wrapper, encode, run, text, words};

/// The shapes of the replies in `quirks.c`, each with the start of what the client gets.
const SHAPES: [(&str, &str); 7] = [
    ("regular", ":7"),
    ("never", "-UNKNOWN"),
    ("twice", "-UNKNOWN"),
    ("short", "-UNKNOWN"),
    ("long", "-UNKNOWN"),
    ("early-error", "-UNKNOWN"),
    ("late-error", "-ERR late"),
];

fn start(version: u32) -> (Twins, Client) {
    let mut twins = Twins::new(backing::with_quirks, version);
    workload::allow_quirks(&mut twins);
    workload::fill(&mut twins);
    let client = Client::new(&mut twins, User::ANONYMOUS);
    (twins, client)
}

/// Applies a command between others, checks their replies, and returns its own.
fn among_others(twins: &mut Twins, client: &Client, wrapper: Wrapper, line: &str) -> String {
    let entry = client.wrap(twins, wrapper, &words(line));
    let [set, get, length] =
        ["SET after 40", "GET string1", "LLEN list0"].map(|line| encode(HEAD, &words(line)));
    let replies = twins.apply(&[set, entry, get, length].concat());
    let shown = text(&replies);
    assert_eq!(Frames::split(&replies).count(), 4, "{wrapper:?} {line}: {shown}");
    let (before, after) = match wrapper {
        Wrapper::Transaction | Wrapper::OnceTransaction => ("*2\r\n", ":41\r\n"),
        _ => ("", ""),
    };
    let own = shown.strip_prefix(&format!("+OK\r\n{before}"));
    let own = own.and_then(|it| it.strip_suffix(&format!("{after}$1\r\n5\r\n:4\r\n")));
    own.unwrap_or_else(|| panic!("{wrapper:?} {line}: {shown}")).to_owned()
}

#[test]
fn an_odd_reply_concerns_only_its_command_in_every_wrapper() {
    needs!("redis-server");
    for (version, protocol) in [(2, Protocol::Resp2), (FEATURE_VERSION, Protocol::Resp3)] {
        let (mut twins, mut client) = start(version);
        client.head.caller.as_mut().unwrap().protocol = protocol;
        for (shape, expected) in SHAPES {
            let writes = Wrapper::ALL.map(|wrapper| ("WRITE", wrapper));
            // `SESSION.ONCE` refuses the reads of modules.
            let reads = [Wrapper::Alone, Wrapper::Transaction, Wrapper::Script, Wrapper::Guard];
            for (name, wrapper) in writes.into_iter().chain(reads.map(|it| ("READ", it))) {
                let line = format!("QUIRK.{name} count {shape}");
                let reply = among_others(&mut twins, &client, wrapper, &line);
                assert!(reply.starts_with(expected), "{wrapper:?} {line}: {reply}");
            }
        }
        let writes = SHAPES.len() * Wrapper::ALL.len();
        assert_eq!(run(&mut twins, "INCRBY count 0"), format!(":{writes}\r\n"));
    }
}

#[test]
fn odd_replies_to_reads_beside_the_log_stay_in_their_places() {
    needs!("redis-server");
    let (twins, _) = start(FEATURE_VERSION);
    let read = |(shape, _)| encode(HEAD, &words(&format!("QUIRK.READ key {shape}")));
    let mut replies = Vec::new();
    twins.own.replica.reader.remote().expect("the backend is redis").answer(
        &SHAPES.map(read).concat(),
        0,
        |it| replies.push(text(it)),
    );
    for (index, (shape, expected)) in SHAPES.iter().enumerate() {
        assert!(replies[index].starts_with(expected), "{shape}: {replies:?}");
    }
}

#[test]
fn a_line_break_in_a_status_swallows_no_other_reply() {
    needs!("redis-server");
    let (mut twins, client) = start(FEATURE_VERSION);
    let reply = among_others(&mut twins, &client, Wrapper::Alone, "QUIRK.WRITE key broken");
    // A server may replace the line breaks itself.
    assert!(reply.starts_with("-UNKNOWN") || reply.starts_with("+one  $"), "{reply}");
}

#[test]
fn a_script_takes_a_reply_of_any_depth() {
    needs!("redis-server");
    let (mut twins, _) = start(FEATURE_VERSION);
    assert_eq!(run(&mut twins, "EVAL return#redis.call('quirk.read','key','deep') 0"), ":1\r\n");
}

/// Redis 8.8 replies the old value and then the error. Redis 7 does not know the option.
#[test]
fn set_with_a_short_digest_and_get_fails_also_in_a_log_of_version_2() {
    needs!("redis-server");
    for version in [2, FEATURE_VERSION] {
        let (mut twins, client) = start(version);
        for wrapper in Wrapper::ALL {
            let line = "SET string1 new IFDEQ 123456789abcdef GET";
            let reply = among_others(&mut twins, &client, wrapper, line);
            assert!(reply.starts_with("-ERR"), "{wrapper:?}: {reply}");
        }
    }
}
