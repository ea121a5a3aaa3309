//! Connection commands between `MULTI` and `EXEC`.

mod once;
mod sections;

use warlock_store::{Applied, Flag, Process};

use super::*;
use crate::api::worker::{Events, Replies, Undelivered};
use crate::client::limits::QUEUED_HERE_MAX;

pub(super) fn master() -> Desk {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.applier.begin_proposal(Process { node: 1, start: 1 }, true);
    desk
}

/// Applies the entries of a chunk, and gives the connection its events and replies.
pub(super) fn apply(desk: &mut Desk, entries: &[u8], calls: &[Caller]) {
    let (slot, undelivered) = (desk.turn.shared.store.next_slot(), Undelivered::default());
    desk.applier.begin_batch(slot, 0, slot);
    let (mut entries, mut spans) = (Entries::new(entries), RequestSpans::default());
    let (mut bytes, mut ends, mut marks) = (Vec::new(), Vec::new(), Vec::new());
    while let Some(entry) = entries.next(&mut spans) {
        let ((head, request), call) = (entry.unwrap(), calls.get(ends.len()));
        // The address of a client has no reply.
        let call = call.filter(|_| request.name() != b"ADDRESS");
        let protocol = call.map_or(Protocol::Resp2, |call| call.protocol);
        // As in the host, a reply stands ahead of the events of its step.
        let events = desk.applier.events();
        let reply = &mut ReplyWriter::new(&mut bytes, protocol);
        assert_eq!(desk.applier.apply_or_postpone(head, &request, reply, None), Applied::Done);
        if let Some(call) = call {
            marks.push((ends.len(), events));
            ends.push((call.connection, u32::try_from(bytes.len()).unwrap()));
        }
    }
    desk.applier.end_batch();
    let events = Arc::new(Events::new(desk.applier.take_events(), &undelivered));
    desk.answer(Answer::Replies(Replies::new(bytes, ends).among(Some(events), marks)));
}

/// Has another client send a command.
pub(super) fn meanwhile(desk: &mut Desk, line: &str) {
    let mut entry = Vec::new();
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    warlock_store::entry::encode(Head::command(0), words.into_iter(), &mut entry);
    apply(desk, &entry, &[]);
}

/// Ends the turn, and answers what it has asked. Returns whether that was anything.
fn serve(desk: &mut Desk) -> bool {
    desk.finish();
    let asks = mem::take(&mut desk.asks);
    let has_asked = !asks.is_empty();
    for ask in asks {
        if let WorkerRequest::Write(chunk) = ask {
            apply(desk, &chunk.entries, &chunk.calls);
        } else if let WorkerRequest::Wait { connection, replicas: 0, .. } = ask {
            desk.answer(Answer::Held { connection, replicas: 1 });
        } else if let WorkerRequest::Tell(bulletins) = ask {
            desk.answer(Answer::Told(bulletins.into()));
        }
    }
    desk.connection.advance(&mut desk.turn);
    has_asked
}

fn shown(desk: &mut Desk) -> String {
    desk.replies().replace("\r\n", " ").trim_end().to_owned()
}

/// Sends commands that have `; ` between them, and gives all replies in one line.
pub(super) fn say(desk: &mut Desk, lines: &str) -> String {
    desk.turn.begin();
    desk.receive(format!("{}\r\n", lines.replace("; ", "\r\n")));
    while serve(desk) {}
    shown(desk)
}

/// The reply to `EXEC` after these commands, and what follows it.
fn transact(desk: &mut Desk, lines: &str) -> String {
    let queued = format!("+OK{}", " +QUEUED".repeat(lines.split("; ").count()));
    assert_eq!(say(desk, &format!("MULTI; {lines}")), queued);
    say(desk, "EXEC")
}

#[test]
fn replies_stand_at_their_places_in_every_version() {
    for version in [warlock_store::FEATURE_FLOOR, warlock_store::FEATURE_VERSION] {
        let mut desk = Desk::at_version(Limits::DEFAULT, version);
        desk.turn.shared.lease.publish(Some(Instant::from_nanos(u64::MAX)));
        desk.applier.begin_proposal(Process { node: 1, start: 1 }, true);
        let lines = "CLIENT GETNAME; RPUSH l a b; CLIENT SETNAME n; LRANGE l 0 -1; WAIT 5 0; \
                     CONFIG SET maxmemory-policy volatile-ttl; CLIENT GETNAME; \
                     CONFIG GET maxmemory-policy; SLOWLOG GET x; LLEN l";
        let expected = "*10 $-1 :2 +OK *2 $1 a $1 b :1 +OK $1 n *2 $16 maxmemory-policy \
                        $12 volatile-ttl -ERR count should be greater than or equal to -1 :2";
        assert_eq!(transact(&mut desk, lines), expected, "version {version}");
        assert_eq!(transact(&mut desk, "ACL WHOAMI"), "*1 $7 default");
    }
}

#[test]
fn every_connection_command_is_answered_or_refused_when_it_is_queued() {
    let specs = command_table().iter().flat_map(|it| [it].into_iter().chain(it.subcommands));
    let other = warlock_store::Class::Connection(warlock_store::ConnectionCommand::Other);
    let at_once = ["discard", "exec", "multi", "quit", "reset", "watch"];
    for spec in specs.filter(|it| it.class == other && it.subcommands.is_empty()) {
        let mut words: Vec<&str> = spec.name.split('|').collect();
        words.resize(spec.arity.unsigned_abs().into(), "1");
        if at_once.contains(&spec.name) {
            continue;
        }
        let reply =
            say(&mut master(), &format!("MULTI; INCR n; {}; INCR n; EXEC", words.join(" ")));
        let is_refused = reply.contains("-ERR Command not allowed inside a transaction")
            && reply.ends_with("previous errors.");
        let is_answered = reply.contains("+QUEUED *3 :1 ") && reply.ends_with(" :2");
        assert!(is_answered || is_refused, "{words:?}: {reply}");
        let may_be_refused = spec.has_flag(Flag::NoMulti) || spec.name.starts_with("warlock|");
        let is_exception = ["client|kill", "client|reply", "client|unblock"].contains(&spec.name);
        assert!(is_answered || may_be_refused || is_exception, "{words:?}: {reply}");
    }
}

#[test]
fn nothing_takes_effect_unless_the_transaction_does() {
    let effects = "MULTI; CLIENT SETNAME n; CONFIG SET slowlog-max-len 7 maxmemory-policy \
                   volatile-ttl; SUBSCRIBE c; ACL SETUSER alice on; CLIENT TRACKING ON; HELLO 3";
    let mut desk = master();
    let state = "CLIENT GETNAME; CONFIG GET slowlog-max-len maxmemory-policy; PUBLISH c x; \
                 ACL USERS; CLIENT GETREDIR";
    let before = say(&mut desk, state);
    for (first, last, reply) in [
        ("PING", "DISCARD", "+OK"),
        ("PING", "NOSUCH; EXEC", "previous errors."),
        ("WATCH k; SET k 1", "EXEC", "*-1"),
        ("PING", "EVAL return(string.rep(1,2^31-1)) 0; EXEC", "Do less in one transaction"),
    ] {
        let replies = say(&mut desk, &format!("{first}; {effects}; {last}"));
        assert!(replies.ends_with(reply), "{replies}");
        assert_eq!(say(&mut desk, state), before, "{last}");
    }
    say(&mut desk, &format!("{effects}; EXEC"));
    let after = say(&mut desk, state);
    for part in ["$1 n", "$1 7", "volatile-ttl", "message", "alice"] {
        assert!(after.contains(part) && !before.contains(part), "{part}: {after}");
    }
}

#[test]
fn a_command_sees_the_state_at_its_place() {
    let mut desk = master();
    let reply = transact(&mut desk, "INFO keyspace; SET k v EX 9; INFO keyspace; DEL k");
    assert_eq!(reply, "*4 $12 # Keyspace  +OK $44 # Keyspace db0:keys=1,expires=1,avg_ttl=0  :1");
    let (get, set) = ("CONFIG GET notify-keyspace-events", "CONFIG SET notify-keyspace-events");
    let slot = desk.turn.shared.store.next_slot();
    let reply = transact(&mut desk, &format!("{get}; {set} Kg; {get}; {set} E$"));
    let name = "*2 $22 notify-keyspace-events";
    assert_eq!(reply, format!("*4 {name} $0  +OK {name} $2 gK +OK"));
    let reply = transact(&mut desk, "ACL SETUSER a; ACL USERS; ACL DELUSER a; ACL USERS");
    assert_eq!(reply, "*4 +OK *2 $1 a $7 default :1 *1 $7 default");
    assert_eq!(desk.turn.shared.store.next_slot(), slot + 2, "each is one entry");
    assert!(transact(&mut desk, "SELECT 3; CLIENT INFO; SELECT 4").contains(" db=3 "));
    assert!(say(&mut desk, "CLIENT INFO").contains(" db=4 "));
}

#[test]
fn a_subscriber_gets_what_is_published_from_its_place_on_behind_the_reply() {
    let mut desk = master();
    let lines = "PUBLISH a 0; SUBSCRIBE a b; CLIENT GETNAME; PUBLISH a 1; PING; \
                 CONFIG SET notify-keyspace-events K$; PSUBSCRIBE *:k; SET k v; WAIT 0 0";
    say(&mut desk, &format!("MULTI; {lines}"));
    desk.receive("EXEC\r\nGET k\r\n");
    serve(&mut desk);
    meanwhile(&mut desk, "PUBLISH b 2");
    assert_eq!(shown(&mut desk), "", "WAIT has no answer yet");
    while serve(&mut desk) {}
    let expected = "*9 :0 *3 $9 subscribe $1 a :1 *3 $9 subscribe $1 b :2 $-1 :1 *2 $4 pong $0  \
                    +OK *3 $10 psubscribe $3 *:k :3 +OK :1 *3 $7 message $1 a $1 1 \
                    *4 $8 pmessage $3 *:k $16 __keyspace@0__:k $3 set *3 $7 message $1 b $1 2 \
                    -ERR Can't execute 'get'";
    let replies = shown(&mut desk);
    assert!(replies.starts_with(expected), "{replies}");
}

#[test]
fn keys_are_tracked_from_the_place_of_the_command_on() {
    let mut desk = master();
    say(&mut desk, "HELLO 3");
    let lines = "GET a; CLIENT TRACKING ON OPTIN; GET b; CLIENT CACHING YES; GET c";
    assert_eq!(transact(&mut desk, lines), "*5 _ +OK _ +OK _");
    say(&mut desk, "GET d");
    meanwhile(&mut desk, "MSET a 1 b 1 c 1 d 1");
    assert_eq!(say(&mut desk, "PING"), ">2 $10 invalidate *1 $1 c +PONG");
}

#[test]
fn no_invalidation_overtakes_a_reply_that_waits() {
    for (before, inside) in [("CLIENT TRACKING ON", "PING"), ("PING", "CLIENT TRACKING ON")] {
        let mut desk = master();
        say(&mut desk, &format!("HELLO 3; {before}; MULTI; WAIT 0 0; {inside}; GET k"));
        desk.receive("EXEC\r\n");
        serve(&mut desk);
        meanwhile(&mut desk, "SET k v");
        while serve(&mut desk) {}
        let replies = shown(&mut desk);
        assert!(
            replies.starts_with("*3 :1 ") && replies.contains("_ >2 $10 invalidate"),
            "{replies}"
        );
    }
}

#[test]
fn hello_changes_the_protocol_of_later_replies() {
    let mut desk = master();
    let reply = transact(&mut desk, "GET k; CLIENT GETNAME; HELLO 3; GET k; CLIENT GETNAME");
    assert!(reply.starts_with("*5 $-1 $-1 %7 ") && reply.ends_with(" *0 _ _"), "{reply}");
    assert_eq!(say(&mut desk, "GET k"), "_");
}

#[test]
fn no_data_command_follows_a_login_as_another_user() {
    let mut desk = master();
    say(&mut desk, "ACL SETUSER alice on >secret +acl|whoami");
    for login in ["AUTH alice secret", "HELLO 2 AUTH alice secret", "HELLO 3 SETNAME n"] {
        let replies = say(&mut desk, &format!("MULTI; {login}; GET k; EXEC"));
        assert!(replies.contains("before MULTI -EXECABORT"), "{replies}");
    }
    let reply = transact(&mut desk, "AUTH default x; GET k; AUTH alice secret; ACL WHOAMI; ROLE");
    assert!(reply.starts_with("*5 +OK $-1 +OK $5 alice -NOPERM "), "{reply}");
}

#[test]
fn commands_are_judged_when_they_are_queued_and_again_at_their_place() {
    let mut desk = master();
    say(&mut desk, "ACL SETUSER alice on >secret +@all -role; AUTH alice secret");
    assert!(say(&mut desk, "MULTI; ROLE; EXEC").contains("command -EXECABORT"));
    let reply = transact(&mut desk, "CLIENT GETNAME; ACL SETUSER alice -client; CLIENT GETNAME");
    assert!(reply.starts_with("*3 $-1 +OK -NOPERM "), "{reply}");
}

#[test]
fn whoever_sets_the_first_password_in_a_transaction_stays_logged_in() {
    let mut desk = master();
    let reply = transact(&mut desk, "CONFIG SET requirepass secret; ACL SETUSER a; ACL WHOAMI");
    assert_eq!(reply, "*3 +OK +OK $7 default");
    assert_eq!(say(&mut desk, "SET k v"), "+OK");
}

#[test]
fn a_client_that_kills_itself_gets_the_whole_reply() {
    let mut desk = master();
    let replies = say(&mut desk, "MULTI; CLIENT KILL TYPE normal SKIPME no; EXISTS n; EXEC; PING");
    assert!(replies.ends_with("*2 :1 :0") && desk.connection.is_done(&desk.turn), "{replies}");
}

#[test]
fn a_command_sees_the_subscriptions_at_its_place() {
    let kill = "CLIENT KILL TYPE pubsub SKIPME no";
    for (lines, count, is_closed) in [
        (format!("SUBSCRIBE a; {kill}"), "a :1 :1", true),
        (format!("WAIT 0 0; {kill}; SUBSCRIBE a"), ":1 :0 >3", false),
        (format!("SUBSCRIBE a; UNSUBSCRIBE a; {kill}"), "a :0 :0", false),
    ] {
        let mut desk = master();
        say(&mut desk, "HELLO 3");
        let reply = transact(&mut desk, &lines);
        assert!(reply.contains(count), "{lines}: {reply}");
        assert_eq!(desk.connection.is_done(&desk.turn), is_closed, "{lines}");
    }
}

#[test]
fn no_write_can_serve_a_client_whose_wait_the_transaction_ends() {
    let mut desk = master();
    for end in ["CLIENT KILL ID 99", "CLIENT UNBLOCK 99"] {
        for write in ["RPUSH q job", "EVAL redis.call(unpack(ARGV)) 0 RPUSH q job"] {
            for (first, second) in [(end, write), (write, end)] {
                let replies = say(&mut desk, &format!("MULTI; {first}; {second}; EXEC; LLEN q"));
                assert!(replies.starts_with("+OK +QUEUED -ERR "), "{replies}");
                assert!(replies.contains("before MULTI -EXECABORT"), "{replies}");
                assert!(replies.ends_with(" :0"), "{replies}");
            }
        }
        assert_eq!(transact(&mut desk, &format!("LLEN q; {end}; {end}")), "*3 :0 :0 :0");
    }
}

#[test]
fn a_transaction_that_begins_tracking_reports_its_own_later_writes() {
    let named = " >2 $10 invalidate *1 $1 k";
    for (options, write, push) in [
        ("ON", "SET k new", named),
        ("ON BCAST", "SET k new", named),
        ("ON NOLOOP", "SET k new", ""),
        ("ON", "FLUSHALL", " >2 $10 invalidate _"),
    ] {
        let mut desk = master();
        say(&mut desk, "HELLO 3; SET k old");
        let reply = transact(&mut desk, &format!("CLIENT TRACKING {options}; GET k; {write}"));
        assert_eq!(reply, format!("*3 +OK $3 old +OK{push}"), "{options}; {write}");
    }
}

#[test]
fn a_broadcast_that_begins_behind_a_wait_misses_no_change() {
    let mut desk = master();
    say(&mut desk, "HELLO 3; MULTI; WAIT 0 0; CLIENT TRACKING ON BCAST");
    desk.receive("EXEC\r\n");
    serve(&mut desk);
    meanwhile(&mut desk, "SET k v");
    while serve(&mut desk) {}
    assert_eq!(shown(&mut desk), "*2 :1 +OK >2 $10 invalidate _");
}

#[test]
fn the_number_of_connection_commands_and_the_length_of_their_replies_are_limited() {
    let mut desk = master();
    let most = vec!["CLIENT GETNAME"; QUEUED_HERE_MAX].join("; ");
    assert!(transact(&mut desk, &most).starts_with(&format!("*{QUEUED_HERE_MAX} $-1")));
    let replies = say(&mut desk, &format!("MULTI; {most}; ROLE; DISCARD"));
    assert!(replies.contains(&format!("at most {QUEUED_HERE_MAX} commands")));
    let mut desk = Desk::with_limits(Limits { output_hard: 10 * KIB, ..Limits::DEFAULT });
    desk.turn.shared.lease.publish(Some(Instant::from_nanos(u64::MAX)));
    let reply = transact(&mut desk, "COMMAND; CLIENT GETNAME");
    assert!(reply.starts_with("*2 -ERR the command was executed") && reply.ends_with("$-1"));
}
