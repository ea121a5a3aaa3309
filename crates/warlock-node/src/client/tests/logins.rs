//! Logging in, and verdicts on a node whose users may be out of date.

mod gateway;
mod guessing;
mod opening;
mod origins;
mod revocations;
mod shared;
mod starting;
mod tracking;

use warlock_paxos::Slot;
use warlock_store::access::{Act, Change, UsersChange};
use warlock_store::entry::Kind;
use warlock_store::{Directive, Process};
use warlock_wal::ClusterId;

use super::limits::LOGIN_MAX;
use super::*;
use crate::api::worker::Bulletin;
use crate::limits::MASTER_AWAITED;

const OK: &str = "+OK\r\n";
const NIL: &str = "$-1\r\n";
const NOAUTH: &str = "-NOAUTH Authentication required.\r\n";
const NO_KEY: &str = "-NOPERM No permissions to access a key\r\n";
const WRONGPASS: &str = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";

const ADMIN: &str = "admin on >root ~* &* +@all";
const BOB: &str = "bob on >secret ~a:* &* +@all";

impl Desk {
    /// A master whose users have these names and rules.
    pub(super) fn with_users(users: &[&str]) -> Self {
        let mut desk = Self::with_lease_until(u64::MAX);
        desk.applier.begin_proposal(Process::default(), true);
        desk.turn.shared.logins.note_users_known();
        users.iter().for_each(|user| desk.set_user(user));
        desk
    }

    /// A master with a client that has logged in as `bob`.
    fn of_bob() -> Self {
        let mut desk = Self::with_users(&[ADMIN, BOB, "default off"]);
        assert_eq!(desk.ask("AUTH bob secret"), OK);
        desk
    }

    /// Makes the node a follower of this master, or of none.
    pub(super) fn follow(&self, master: Option<u16>) {
        self.turn.shared.lease.publish(None);
        let unready = master.is_none().then(|| "no master".to_owned());
        *self.turn.shared.status.lock() = Arc::new(Status { master, unready, ..status() });
    }

    /// Applies a change that another node has proposed. The worker is not told.
    fn change(&mut self, change: Change) {
        apply_change(&mut self.applier, self.turn.shared.store.next_slot(), change);
    }

    pub(super) fn set_user(&mut self, line: &str) {
        self.change(user_change(line));
    }

    fn set_policy(&mut self, name: &str, value: &str) {
        self.change(Change::Policy { name: name.to_owned(), value: value.to_owned() });
    }

    fn announce(&mut self, bulletin: Bulletin) {
        self.answer(Answer::Told(Arc::new([bulletin])));
        self.connection.advance(&mut self.turn);
    }

    /// Ends a turn that has asked for a read index and nothing else, answers it, and gives the
    /// replies.
    pub(super) fn confirm(&mut self, allowed: bool) -> String {
        let [WorkerRequest::Index { ticket, .. }] = *self.finish() else {
            panic!("no read index was asked for: {:?}", self.asks)
        };
        self.answer(Answer::Indexed { ticket, allowed });
        self.connection.resume(&mut self.spans, &mut self.turn);
        self.replies()
    }

    /// Sends lines to a master, runs the log until they are answered, and gives the replies.
    pub(super) fn run(&mut self, lines: &str) -> String {
        let mut replies = self.ask(lines);
        while self.connection.awaits_log() {
            self.execute();
            self.connection.resume(&mut self.spans, &mut self.turn);
            replies += &self.replies();
        }
        replies
    }

    /// Replaces the connection by one from this address.
    fn reconnect(&mut self, address: [u8; 4], origin: Origin) {
        self.connection.abandon(&mut self.turn);
        let address = SocketAddr::from((address, 1));
        let client = self.turn.front.enter(address, address, 3, self.turn.now);
        self.connection = Connection::new(ConnectionId(1), client, &self.turn);
        self.connection.set_origin(origin, &self.turn);
    }

    fn pass(&mut self, span: Span) {
        self.clock.set(self.turn.now.after(span).nanos());
        self.turn.begin();
    }

    fn is_closed(&self) -> bool {
        self.connection.is_done(&self.turn)
    }
}

fn user_change(line: &str) -> Change {
    let (name, rules) = line.split_once(' ').unwrap();
    let rules = rules.split(' ').map(Vec::from).collect();
    Change::Users(UsersChange::Set { name: name.to_owned(), rules })
}

fn apply_change(applier: &mut warlock_store::Applier, slot: u64, change: Change) {
    let (act, mut out) = (Act::of_node("", vec![change]).encode(), Vec::new());
    applier.begin_batch(slot, 0, slot);
    warlock_store::conformance::with_request(&Directive::Admin(&act).words(), |request| {
        let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
        applier.apply(Head::of(Kind::Directive), request, reply);
    });
    applier.end_batch();
    assert!(!out.starts_with(b"-"), "{}", out.escape_ascii());
}

fn name(user: &str) -> String {
    format!("${}\r\n{user}\r\n", user.len())
}

#[test]
fn a_client_that_must_log_in_may_only_introduce_itself() {
    let mut desk = Desk::with_users(&["default >pass"]);
    for line in ["GET k", "SET k v", "PING", "MULTI", "CLIENT LIST", "INFO", "WARLOCK READY"] {
        assert_eq!(desk.ask(line), NOAUTH, "{line}");
    }
    assert!(desk.ask("HELLO 3").starts_with("-NOAUTH HELLO must be called with"));
    assert_eq!(desk.ask("AUTH x\r\nAUTH x pass\r\nHELLO 3 AUTH default x"), WRONGPASS.repeat(3));
    assert_eq!(desk.ask("AUTH pass\r\nAUTH x\r\nGET k"), [OK, WRONGPASS, NIL].concat());
    assert_eq!(desk.ask("RESET\r\nGET k"), ["+RESET\r\n", NOAUTH].concat());
    assert!(desk.ask("HELLO 3 AUTH default pass\r\nGET k").ends_with("*0\r\n_\r\n"));
}

#[test]
fn each_command_of_a_pipeline_runs_as_the_user_before_it() {
    let mut desk = Desk::of_bob();
    let lines = "SET a:1 1\r\nSET b 1\r\nAUTH admin root\r\nSET b 2\r\nGET b\r\nSET b 3\r\n\
                 AUTH bob secret\r\nGET b\r\nSET a:1 2\r\nACL WHOAMI";
    let expected = [OK, NO_KEY, OK, OK, "$1\r\n2\r\n", OK, OK, NO_KEY, OK, &name("bob")];
    assert_eq!(desk.run(lines), expected.concat());
    assert!(desk.ask("CLIENT INFO").contains(" user=bob "));
    assert_eq!(desk.ask("CLIENT KILL USER eve"), "-ERR No such user 'eve'\r\n");
    assert_eq!(desk.ask("CLIENT KILL USER admin SKIPME no"), ":0\r\n");
    assert_eq!(desk.ask("CLIENT KILL USER bob SKIPME no"), ":1\r\n");
    assert!(desk.is_closed());
}

#[test]
fn whoever_makes_a_login_necessary_stays_logged_in_and_nobody_else() {
    for line in ["ACL SETUSER default >pass", "CONFIG SET requirepass pass"] {
        let mut desk = Desk::with_users(&[]);
        let long = "v".repeat(32 * KIB);
        assert_eq!(desk.run(&format!("{line}\r\nSET k {long}\r\nGET x")), [OK, OK, NIL].concat());
        assert!(desk.turn.front.anonymous_clients().is_empty());
    }
    let mut desk = Desk::with_users(&[]);
    assert_eq!(desk.ask("AUTH default any\r\nACL SETUSER eve on"), OK);
    // Somebody else sets a password before the worker has the reply.
    desk.set_user("default >pass");
    desk.connection.pipeline.on_reply(OK.as_bytes(), &mut desk.turn);
    assert_eq!(desk.ask("GET k"), [OK, NOAUTH].concat());
}

#[test]
fn a_follower_judges_a_login_by_the_users_that_the_master_has() {
    let mut desk = Desk::with_users(&[]);
    desk.follow(Some(2));
    assert_eq!(desk.ask("AUTH bob secret\r\nACL WHOAMI"), "");
    desk.set_user(BOB);
    assert_eq!(desk.confirm(true), [OK, &name("bob")].concat());
    assert_eq!(desk.ask("AUTH bob secret"), "");
    desk.set_user("bob resetpass >new");
    assert_eq!(desk.confirm(true), WRONGPASS);
    assert_eq!(desk.ask("AUTH eve secret"), "");
    assert!(desk.confirm(false).starts_with("-LOADING"), "the master may know her");
}

#[test]
fn a_login_waits_on_a_node_that_has_only_just_lost_its_master() {
    let mut desk = Desk::with_users(&[BOB]);
    desk.follow(None);
    desk.turn.shared.logins.note_master_lost(desk.turn.now);
    assert_eq!(desk.ask("AUTH bob secret"), "");
    desk.set_user("bob resetpass >new");
    assert_eq!(desk.confirm(true), WRONGPASS);
    desk.pass(MASTER_AWAITED);
    assert_eq!(desk.ask("AUTH bob new"), OK);
}

#[test]
fn a_refusal_waits_for_a_grant_that_was_acknowledged() {
    let mut desk = Desk::of_bob();
    desk.follow(Some(2));
    assert_eq!(desk.ask("GET b"), "");
    assert_eq!(desk.confirm(true), NO_KEY);
    assert_eq!(desk.ask("SET b 1"), "");
    assert!(desk.confirm(false).starts_with("-CLUSTERDOWN"));
    assert_eq!(desk.ask("SET b 1\r\nGET b"), "");
    desk.set_user("bob ~b");
    assert_eq!(desk.confirm(true), "");
    desk.execute();
    assert_eq!(desk.replies(), OK, "the read needs an index from after the write");
    assert_eq!(desk.confirm(true), "$1\r\n1\r\n");
}

#[test]
fn without_a_master_a_login_serves_for_diagnostics_and_is_judged_again() {
    for (change, is_valid) in [("bob >another", true), ("bob resetpass >new", false)] {
        let mut desk = Desk::with_users(&[ADMIN, "bob on >secret ~* +@all", "default off"]);
        desk.follow(None);
        let replies = desk.ask("PING\r\nAUTH bob x\r\nAUTH bob secret\r\nPING");
        assert_eq!(replies, [NOAUTH, WRONGPASS, OK, "+PONG\r\n"].concat());
        assert!(desk.ask("WARLOCK STATUS").starts_with('$'));
        for line in ["WARLOCK BACKUP", "MONITOR", "SET k v"] {
            assert_eq!(desk.ask(line), "");
            assert!(desk.confirm(false).starts_with("-CLUSTERDOWN no master"), "{line}");
        }
        assert_eq!(desk.ask("SET k v"), "");
        desk.set_user(change);
        assert_eq!(desk.confirm(true), "");
        assert_eq!((desk.connection.awaits_log(), desk.is_closed()), (is_valid, !is_valid));
    }
}

#[test]
fn a_follower_without_users_answers_diagnostics_and_sends_writes_at_once() {
    let mut desk = Desk::with_users(&[]);
    desk.set_policy("protected-mode", "yes");
    desk.follow(Some(2));
    assert_eq!(desk.ask("PING\r\nSELECT 1"), ["+PONG\r\n", OK].concat());
    assert!(desk.ask("INFO").starts_with('$') && desk.ask("WARLOCK STATUS").starts_with('$'));
    assert_eq!(desk.run("SET k v"), OK);
    desk.follow(None);
    assert_eq!(
        desk.ask("AUTH default x\r\nAUTH x y\r\nSLOWLOG RESET"),
        [OK, WRONGPASS, OK].concat()
    );
}

#[test]
fn a_node_that_has_not_learned_the_users_does_not_take_them_for_none() {
    let mut desk = Desk::new();
    desk.turn.shared.cluster.set(ClusterId::new(1)).unwrap();
    desk.follow(None);
    desk.reconnect([10, 0, 0, 1], Origin { is_local: false, ..Origin::default() });
    for line in ["AUTH x", "AUTH default x", "AUTH bob secret"] {
        assert!(desk.ask_until_timeout(line).starts_with("-LOADING"), "{line}");
    }
    assert_eq!(desk.ask("READONLY ANY"), OK);
    for line in ["GET k", "MONITOR", "WARLOCK BACKUP", "SET k v"] {
        assert_eq!(desk.ask(line), "", "{line}");
        assert!(desk.confirm(false).starts_with("-CLUSTERDOWN"), "{line}");
    }
    assert_eq!(desk.ask("SET k v"), "");
    desk.set_policy("protected-mode", "yes");
    assert!(desk.confirm(true).starts_with("-DENIED"));
}

#[test]
fn a_node_that_replays_its_log_is_not_open_until_it_reaches_the_users() {
    let protection = Change::Policy { name: "protected-mode".into(), value: "yes".into() };
    for (change, is_local, before, after) in [
        (user_change("default >pass"), true, "-LOADING", "-NOAUTH"),
        (protection.clone(), false, "-LOADING", "-DENIED"),
        (protection, true, "$", "$"),
    ] {
        let (mut desk, mut entries) = (Desk::new(), Vec::new());
        Directive::Admin(&Act::of_node("", vec![change.clone()]).encode()).encode(&mut entries);
        let shared = Arc::get_mut(&mut desk.turn.shared).unwrap();
        shared.logins.restrictions.note(Slot::new(2), &entries, &mut desk.spans);
        shared.recovered.store(false, Ordering::Relaxed);
        desk.reconnect([10, 0, 0, 1], Origin { is_local, ..Origin::default() });
        assert!(desk.ask_until_timeout("INFO").starts_with(before));
        desk.change(change);
        assert!(desk.ask("INFO").starts_with(after));
    }
}

#[test]
fn input_before_a_login_is_bounded_in_size_and_time() {
    let mut desk = Desk::with_users(&[ADMIN]);
    desk.pass(LOGIN_MAX.plus(LOGIN_MAX));
    assert!(!desk.connection.awaits_login() && desk.connection.excess(&desk.turn).is_none());
    desk.set_user("default off");
    desk.announce(Bulletin::AccessChanged);
    desk.pass(LOGIN_MAX);
    assert_eq!(desk.ask("RESET"), "+RESET\r\n");
    assert!(desk.connection.awaits_login() && desk.connection.excess(&desk.turn).is_none());
    desk.pass(Span::from_nanos(1));
    assert!(desk.connection.excess(&desk.turn).is_some());
    assert_eq!(desk.ask("*11"), "-ERR Protocol error: unauthenticated multibulk length\r\n");

    desk.reconnect([127, 0, 0, 1], Origin::default());
    desk.follow(Some(2));
    assert_eq!(desk.ask("AUTH admin root\r\nECHO 1 2 3 4 5 6 7 8 9 10 11"), "");
    assert!(!desk.connection.wants_input(&desk.turn), "the login decides about the limits");
    assert!(desk.confirm(true).starts_with("+OK\r\n-ERR wrong number of arguments"));
}

#[test]
fn no_password_reaches_the_log_the_monitors_or_the_slow_log() {
    let mut desk = Desk::with_users(&[]);
    let mut seen = desk.ask("CONFIG SET slowlog-log-slower-than 0\r\nMONITOR").into_bytes();
    for line in [
        "ACL SETUSER bob on >hunter2 ~* &* +@all",
        "ACL SETUSER bob >hunter2 nonsense",
        "CONFIG SET requirepass hunter2",
        "AUTH hunter2",
        "AUTH nobody hunter2",
        "HELLO 2 AUTH bob hunter2 SETNAME me",
        "ACL DRYRUN bob AUTH hunter2",
        "MULTI\r\nAUTH hunter2\r\nHELLO 2 AUTH bob hunter2\r\nACL SETUSER bob >hunter2\r\nEXEC",
        "LOCK.GUARD lock 1 AUTH hunter2\r\nLOCK.GUARD lock 1 CONFIG SET requirepass hunter2",
        "SESSION.ONCE 1 1 AUTH hunter2\r\nSESSION.ONCE 1 1 LOCK.GUARD lock 1 AUTH hunter2",
        "SLOWLOG GET -1\r\nACL LOG",
    ] {
        seen.extend(desk.ask(line).bytes());
        desk.finish();
        for ask in mem::take(&mut desk.asks) {
            if let WorkerRequest::Tell(bulletins) = ask {
                bulletins.into_iter().for_each(|it| desk.announce(it));
            } else if let WorkerRequest::Write(chunk) = &ask {
                seen.extend(&chunk.entries);
                desk.asks.push(ask);
            }
        }
        desk.execute_asked();
    }
    let seen = String::from_utf8_lossy(&seen);
    assert!(seen.contains(r#""AUTH" "(redacted)""#) && seen.contains("$7\r\nSETUSER"), "{seen}");
    assert!(!seen.contains("hunter2"), "{seen}");
}
