//! One user's mistake beside the locks of another.

mod apps;
mod backing;
mod quotas;
mod reserve;
mod tables;
mod whole;

use crate::trio::{Trio, Who};

/// The client of the user who makes the mistake.
const REPORTS: Who = 11;
/// The client of the other user.
const BILLING: Who = 21;

fn shared_at(version: u32) -> Trio {
    let mut trio = Trio::new();
    upgrade(&mut trio, version);
    for (who, name) in [(REPORTS, "reports"), (BILLING, "billing")] {
        trio.set_user(&format!("{name} on nopass ~* &* +@all"));
        trio.log_in(who, name);
    }
    trio
}

fn shared() -> Trio {
    shared_at(warlock_store::FEATURE_VERSION)
}

fn upgrade(trio: &mut Trio, version: u32) {
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
}

/// Sends `line`, with another number for each `@`, until it is refused. Returns how often it was
/// taken.
#[track_caller]
fn flood(trio: &mut Trio, who: Who, line: &str, refusal: &str) -> usize {
    for taken in 0..5000 {
        let reply = trio.ask(who, &line.replace('@', &format!("{taken:04}")));
        if reply.starts_with('-') {
            assert_eq!(reply, refusal, "{line:.60}");
            return taken;
        }
    }
    panic!("never refused: {line:.60}");
}

#[track_caller]
fn assert_taken(trio: &mut Trio, who: Who, lines: &[&str]) {
    for line in lines {
        let reply = trio.ask(who, line);
        assert!(!reply.starts_with('-') && reply != "nil", "{line:.80}: {reply}");
    }
}

#[track_caller]
fn assert_no_room(trio: &mut Trio, who: Who, lines: &[&str]) {
    lines.iter().for_each(|line| assert_eq!(trio.ask(who, line), "-OOM", "{line:.80}"));
}

fn text(bytes: usize) -> String {
    "x".repeat(bytes)
}
