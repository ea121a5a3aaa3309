//! Tests that the work of an edit grows with the number of users, and not with its square.
//!
//! A scan allocates nothing, so these tests count how often an account or a recorded edit is read.

use std::cell::Cell;

use super::{Declarations, HostKeeper, Users, UsersChange, UsersDraft};
use crate::base::limits::EDITS_KEPT;

thread_local! {
    static READS: Cell<usize> = const { Cell::new(0) };
}

/// Counts one read of an account or of a recorded edit.
pub(super) fn note_read() {
    READS.set(READS.get() + 1);
}

fn reads_of(work: impl FnOnce()) -> usize {
    READS.set(0);
    work();
    READS.get()
}

fn set(name: String, rules: &str) -> UsersChange {
    UsersChange::Set { name, rules: rules.split(' ').map(Vec::from).collect() }
}

/// Plans and applies one administrative change, as a node and the state machine do for an edited
/// users file.
fn edit(users: &mut Users, changes: impl Iterator<Item = UsersChange>) {
    let (mut draft, mut hosts) = (UsersDraft::of(users), HostKeeper::default());
    for mut change in changes {
        assert!(!users.has(&change));
        draft.keep_revocations(&mut change);
        hosts.apply(&mut draft, change).unwrap();
    }
    *users = draft.finish();
}

#[test]
fn ten_times_as_many_users_take_ten_times_the_work() {
    let [few, many] = [99, 990].map(|count| {
        let mut users = Users::default();
        let names = |prefix: &'static str| (0..count).map(move |it| format!("{prefix}{it}"));
        let app = |name: String| set(name.clone(), &format!("on %R~app-host:{name}.test"));
        let loaded = names("u").map(|name| (name, Vec::new())).collect();
        [
            reads_of(|| edit(&mut users, names("u").map(|it| set(it, "on")))),
            reads_of(|| edit(&mut users, names("u").map(|it| set(it, "reset ~key")))),
            reads_of(|| edit(&mut users, [UsersChange::Replace(loaded)].into_iter())),
            reads_of(|| edit(&mut users, names("app:").map(app))),
            reads_of(|| edit(&mut users, names("u").map(|it| UsersChange::Delete(vec![it])))),
        ]
    });
    for (few, many) in few.into_iter().zip(many) {
        assert!(few > 99 && many <= 11 * few, "{few} reads for 99 users, {many} for 990");
    }
}

#[test]
fn an_edit_is_recorded_without_a_scan_of_the_history() {
    let (mut all, count) = (Declarations::default(), EDITS_KEPT as u64 + 1000);
    let reads = reads_of(|| {
        for number in 0..count {
            let (setting, round) = (number % 9900, number / 9900);
            let edit = all.edit(setting, [round, round + 1], number);
            assert!(all.add(edit) && all.has(edit));
        }
    });
    assert!((count..=3 * count).contains(&(reads as u64)), "{reads} reads for {count} edits");
}
