//! `ACL`: changes through the log, reads that wait, and the users file.

use std::time::Duration;

use parking_lot::Mutex;
use warlock_store::access::{Authority, Fingerprint};
use warlock_store::acl_categories;

use super::*;
use crate::access::secrets::Secrets;

/// Secrets that have a users file and nothing else.
#[derive(Clone, Debug, Default)]
pub(super) struct File(Arc<Mutex<Vec<u8>>>);

impl Secrets for File {
    fn random(&self) -> Result<[u8; 32], String> {
        Ok([0x1f; 32])
    }

    fn users_file(&self) -> Result<Option<Vec<u8>>, String> {
        Ok(Some(self.0.lock().clone()))
    }

    fn save_users_file(&self, content: &[u8]) -> Result<(), String> {
        *self.0.lock() = content.to_vec();
        Ok(())
    }

    fn new_authority(&self) -> Result<Authority, String> {
        Err(String::new())
    }

    fn new_secret(&self) -> Result<Fingerprint, String> {
        Err(String::new())
    }

    fn issue(
        &self,
        _: &Authority,
        _: &str,
        _: Duration,
        _: Duration,
    ) -> Result<(String, String), String> {
        Err(String::new())
    }

    fn has_own_certificate(&self) -> bool {
        false
    }
}

fn master() -> Desk {
    Desk::with_lease_until(u64::MAX / 2)
}

fn give_file(desk: &Desk, text: &str) -> File {
    let file = File(Arc::new(Mutex::new(text.into())));
    desk.turn.shared.secrets.set(Box::new(file.clone())).unwrap();
    file
}

/// The reply to `ACL` with these arguments, from the log if it goes there, on one line.
fn acl(desk: &mut Desk, arguments: &str) -> String {
    let mut reply = desk.ask(&format!("ACL {arguments}"));
    if reply.is_empty() {
        desk.execute();
        reply = desk.replies();
    }
    let lines = reply.lines().filter(|line| !line.starts_with('$') || *line == "$-1");
    lines.collect::<Vec<_>>().join(" ")
}

#[test]
fn users_are_created_shown_tried_and_deleted() {
    let mut desk = master();
    for (arguments, reply) in [
        ("LIST", "*1 user default on nopass ~* &* +@all"),
        ("SETUSER app on nopass ~a:* +get +client|id -replicaof (+set ~b db=1)", "+OK"),
        ("USERS", "*2 app default"),
        (
            "GETUSER app",
            "*12 flags *3 on nopass sanitize-payload passwords *0 commands -@all +get +client|id \
             -replicaof keys ~a:* channels  selectors *1 *8 commands -@all +set keys ~b channels  \
             databases db=1",
        ),
        ("GETUSER x", "$-1"),
        ("DRYRUN app GET a:1", "+OK"),
        ("DRYRUN app CLIENT ID", "+OK"),
        ("DRYRUN app GET b", "User app has no permissions to access the 'b' key"),
        ("DRYRUN app SET b v", "User app has no permissions to access database 0"),
        ("DRYRUN app CLIENT LIST", "User app has no permissions to run the 'client|list' command"),
        ("DRYRUN app GET", "-ERR wrong number of arguments for 'get' command"),
        ("DRYRUN app nosuch k", "-ERR Command 'nosuch' not found"),
        ("DRYRUN foo GET k", "-ERR User 'foo' not found"),
        ("DELUSER app default", "-ERR The 'default' user cannot be removed"),
        ("DELUSER app foo", ":1"),
        ("USERS", "*1 default"),
        ("CAT foo", "-ERR Unknown category 'foo'"),
        ("CAT Transaction", "*5 multi exec discard watch unwatch"),
    ] {
        assert_eq!(acl(&mut desk, arguments), reply, "{arguments}");
    }
    assert!(acl(&mut desk, "CAT lock").contains(" lock.acquire "));
    assert!(acl(&mut desk, "SETUSER app on ~* ~a").contains("Adding a pattern after"));
    assert_eq!(acl(&mut desk, "GETUSER app"), "$-1", "a change is applied whole or not at all");
}

#[test]
fn neither_the_log_nor_the_audit_trail_gets_a_password() {
    let mut desk = master();
    assert_eq!(desk.ask("ACL SETUSER app on >hunter2 +get"), "");
    let [WorkerRequest::Write(chunk)] = desk.finish() else { panic!("one write") };
    assert!(!chunk.entries.windows(7).any(|bytes| bytes == b"hunter2"));
    desk.execute_asked();
    let store = &desk.turn.shared.store;
    assert!(store.access().users.named(b"app").unwrap().accepts(b"hunter2"));
    assert_eq!(store.security().audit(0, 1)[0].text, "ACL SETUSER app on >... +get");
}

#[test]
fn commands_that_read_users_wait_like_reads() {
    for arguments in ["LIST", "USERS", "GETUSER default", "DRYRUN default PING", "SAVE"] {
        let mut desk = Desk::new();
        assert_eq!(desk.ask(&format!("ACL {arguments}")), "");
        assert!(matches!(desk.finish(), [WorkerRequest::Index { ticket: 1, .. }]));
        desk.answer(Answer::Indexed { ticket: 1, allowed: false });
        // Release 0.1.0 described its one user without a master too.
        let is_refused = desk.replies().starts_with("-CLUSTERDOWN");
        assert_eq!(is_refused, arguments == "SAVE", "{arguments}");
    }
    let mut desk = master();
    assert_eq!(acl(&mut desk, "SETUSER alice"), "+OK");
    desk.turn.shared.lease.publish(None);
    assert_eq!(desk.ask("ACL LIST"), "");
    assert!(matches!(desk.finish(), [WorkerRequest::Index { ticket: 1, .. }]));
    desk.answer(Answer::Indexed { ticket: 1, allowed: false });
    assert!(desk.replies().starts_with("-CLUSTERDOWN"));
}

#[test]
fn a_file_is_loaded_whole_or_not_at_all_and_saved() {
    let mut desk = master();
    for arguments in ["LOAD", "SAVE"] {
        assert!(acl(&mut desk, arguments).starts_with("-ERR This instance is not configured"));
    }
    let file = give_file(&desk, "user a on\nuser b +nosuch\n");
    assert!(acl(&mut desk, "LOAD").starts_with("-ERR security.users_file: line 2: "));
    assert_eq!(acl(&mut desk, "USERS"), "*1 default");
    *file.0.lock() = b"user a on -sync +warlock|status".to_vec();
    assert_eq!(acl(&mut desk, "LOAD"), "+OK");
    assert_eq!(acl(&mut desk, "SAVE"), "+OK");
    let saved = "user a on sanitize-payload resetchannels -@all -sync +warlock|status\n\
                 user default on nopass ~* &* +@all\n";
    assert_eq!(*file.0.lock(), saved.as_bytes());
}

#[test]
fn a_password_is_drawn_with_as_many_bits_as_are_asked_for() {
    let mut desk = master();
    give_file(&desk, "");
    assert_eq!(acl(&mut desk, "GENPASS"), "1f".repeat(32));
    assert_eq!(acl(&mut desk, "GENPASS 9"), "1f1");
    assert_eq!(acl(&mut desk, "GENPASS 4096"), "1f".repeat(512));
    for bits in ["0", "4097"] {
        assert!(
            acl(&mut desk, &format!("GENPASS {bits}")).starts_with("-ERR ACL GENPASS argument")
        );
    }
}

/// The state machine has its own list of the categories of connection commands.
#[test]
fn rules_go_by_the_categories_that_command_shows_with_these_exceptions() {
    let specs = command_table().iter().flat_map(|it| [it].into_iter().chain(it.subcommands));
    let mut others: Vec<&str> = specs
        .filter(|it| !acl_categories(it).filter(|name| *name != "lock").eq(it.all_categories()))
        .map(|it| it.name)
        .collect();
    others.sort_unstable();
    let expected = "cluster|replicas cluster|slaves dbsize digest eval_ro evalsha_ro fcall_ro \
                    lock.force object|help pubsub|help shared.tag sort sort_ro warlock|ready \
                    warlock|version xgroup|help xinfo|help";
    assert_eq!(others.join(" "), expected);
}
