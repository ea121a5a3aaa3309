//! Decides, without I/O, what follows from a node's settings, its record and the state.
//!
//! A value that differs from the record is an edit. Without a record nothing is, because the
//! cluster may have been changed live: the node then refuses a cluster that is more open than its
//! settings, and applies only a first password.

use std::collections::BTreeSet;
use std::sync::Arc;

use warlock_node::Shared;
use warlock_node::access::openness::{Exposure, Openness};
use warlock_store::Settings;
use warlock_store::access::{
    Access, Account, Act, Change, Declarations, Edit, UsersChange, UsersDraft,
};
use warlock_store::entry::User;

use super::declared::{ABSENT, Declared, PASSWORD, PROTECTED, USER, digest, protection};
use super::record::Record;

/// Stands for `security.protected` in the record of a node that has asked for a choice.
const UNCHOSEN: u64 = 1;

/// The most names that an entry of the audit trail lists.
const NAMES_SHOWN: usize = 20;

const PASSWORD_REMOVED: &str = "security.password is no longer set, and the cluster still has that \
                                password. Set it again. To do without it, first run CONFIG SET \
                                requirepass \"\"";

/// What the state says, and how this node can be reached.
#[derive(Clone, Default)]
pub(super) struct Cluster {
    pub(super) access: Arc<Access>,
    pub(super) settings: Settings,
    pub(super) declarations: Arc<Declarations>,
    /// The audit trail shows that an operator has turned protected mode off.
    pub(super) was_opened: bool,
    pub(super) exposure: Exposure,
}

/// The next step of a node.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// The cluster lacks the edits of these settings.
    Propose(Vec<String>, Vec<Change>),
    /// It has them all. The node keeps this record, and logs that the cluster keeps other values
    /// for these settings.
    Settled(Record, Vec<String>),
    /// The node must not serve, for this reason.
    Refuse(Option<Record>, String),
}

impl Cluster {
    pub(super) fn of(shared: &Shared) -> Self {
        let (store, security) = (&shared.store, shared.store.security());
        let opens = |text: &str| {
            let text = text.to_ascii_lowercase();
            text.contains("protected-mode no") || text.contains("protected-mode off")
        };
        // The history comes first: an act publishes it after its changes.
        let declarations = security.declarations();
        Self {
            declarations,
            access: store.access(),
            settings: store.settings(),
            was_opened: security.audit.read().iter().any(|it| opens(&it.text)),
            exposure: shared.exposure.get().cloned().unwrap_or_default(),
        }
    }

    /// Whether the state already is as `change` would leave it.
    fn has(&self, change: &Change) -> bool {
        if let Change::Users(change) = change {
            self.access.users.has(change)
        } else if let Change::Settings(encoded) = change {
            self.settings.clone().changed(encoded, |_| true).as_ref() == Some(&self.settings)
        } else {
            *change == protection(self.access.policy.is_protected)
        }
    }

    fn user(&self, name: &str) -> Option<&Account> {
        self.access.users.named(name.as_bytes()).filter(|it| it.is_enabled())
    }

    fn lets_anybody_in(&self) -> bool {
        self.access.users.acting(User::ANONYMOUS).is_ok()
    }

    /// Whether `default` logs in with the password that has this digest in a record.
    fn has_password(&self, recorded: u64) -> bool {
        let mut hashes = self.user(Account::DEFAULT_NAME).into_iter().flat_map(Account::hashes);
        hashes.any(|hash| digest(format!("#{hash}").as_bytes()) == recorded)
    }

    /// The users and the policy after the changes. The log would refuse the same.
    fn after(&self, changes: &[Change]) -> Result<Access, String> {
        let mut access = Access::clone(&self.access);
        let mut users = UsersDraft::of(&self.access.users);
        for change in changes {
            if let Change::Users(change) = change {
                users.apply(change.clone())?;
            } else if let Change::Policy { name, value } = change {
                access.policy.set(name, value.as_bytes())?;
            }
        }
        Ok(Access { users: users.finish(), ..access })
    }
}

/// Whether a starting node must be closed until it is settled, and if so whether also to its own
/// machine.
pub(super) fn closure(declared: &Declared, record: &Record, exposure: &Exposure) -> Option<bool> {
    let differing = differing(declared, record);
    let is_total = differing.iter().any(|name| *name != PROTECTED);
    // A node of an earlier release records its choice before it serves.
    let is_at_stake = declared.is_protected() || !matches!(record, Record::New);
    (is_total || is_at_stake && !differing.is_empty() && !exposure.remote.is_empty())
        .then_some(is_total)
}

/// The settings whose values the record does not have.
fn differing<'a>(declared: &'a Declared, record: &'a Record) -> BTreeSet<&'a str> {
    let names = declared.names().chain(record.names()).map(String::as_str);
    let names = names.filter(|name| declared.has_users_file || !name.starts_with(USER));
    names.filter(|name| record.digest(name) != declared.digest(name)).collect()
}

/// The users whose lines the record does not have, each with its edit.
pub(super) fn edited_users<'a>(
    users: &'a Declared,
    record: &'a Record,
    known: &Declarations,
) -> Vec<(&'a str, Edit)> {
    let names = differing(users, record).into_iter().filter(|name| name.starts_with(USER));
    names.map(|name| (name, record.edit(name, users, known))).collect()
}

/// `founded` has the values with which this node has founded the cluster, if it has.
pub(super) fn plan(
    declared: &Declared,
    record: &Record,
    founded: &Declared,
    cluster: &Cluster,
) -> Plan {
    let mut next = Record::of(declared, cluster.declarations.count);
    let (mut edited, mut kept) = (differing(declared, record), BTreeSet::new());
    if !matches!(record, Record::Known(..)) {
        if let Some(why) = stricter(declared, record, founded, cluster) {
            return Plan::Refuse(None, why);
        }
        let is_first_password = |name: &&str| *name == PASSWORD && cluster.lets_anybody_in();
        (edited, kept) = edited.into_iter().partition(is_first_password);
    }
    let last = record.digest(PROTECTED);
    if last == ABSENT || last == UNCHOSEN && !declared.is_protection_chosen() {
        edited.remove(PROTECTED);
        let is_chosen = !declared.is_protected() || cluster.was_opened || founded.is_protected();
        if !is_chosen && Openness(&cluster.access).is_open() {
            if !Openness(&cluster.access).warnings(&cluster.exposure).is_empty() {
                // A node that has asked for a choice takes a value that is given next for an edit.
                let asks = !declared.is_protection_chosen() && edited.is_empty();
                next.set(PROTECTED, UNCHOSEN);
                return Plan::Refuse(asks.then_some(next), choice(asks, cluster));
            }
            // The node asks when it has ports that other machines reach.
            next.set(PROTECTED, ABSENT);
        }
        kept.remove(PROTECTED);
    }
    let old_password = record.digest(PASSWORD);
    if declared.digest(PASSWORD) == ABSENT && cluster.has_password(old_password) {
        return Plan::Refuse(None, PASSWORD_REMOVED.to_owned());
    }
    let known = matches!(record, Record::Known(..)).then_some(&cluster.declarations);
    let lacking = |name: &str| declared.change(name, old_password).filter(|it| !cluster.has(it));
    let (mut names, mut marks, mut changes) = (Vec::new(), Vec::new(), Vec::new());
    for name in edited {
        let mark = known.map(|all| record.edit(name, declared, all));
        if known.zip(mark).is_some_and(|(all, mark)| all.has(mark)) {
            kept.insert(name);
            continue;
        }
        let change = lacking(name);
        names.extend((mark.is_some() || change.is_some()).then(|| name.to_owned()));
        marks.extend(mark);
        changes.extend(change);
    }
    let changes = of_one_act(marks, changes);
    if changes.is_empty() {
        let kept = kept.into_iter().filter(|name| lacking(name).is_some()).take(NAMES_SHOWN);
        return Plan::Settled(next, kept.map(str::to_owned).collect());
    }
    names.truncate(NAMES_SHOWN);
    match objection(&changes, cluster) {
        Some(why) => Plan::Refuse(None, format!("the edit of {} {why}", names.join(", "))),
        None => Plan::Propose(names, changes),
    }
}

/// Arranges the changes as one proposal. The marks come first, so that the log refuses a repetition
/// at once. Those that do not fit follow in the next proposal. Then come the deletions, which free
/// capacity for new users. A proposal can have only one change of the cluster settings.
fn of_one_act(marks: Vec<Edit>, changes: Vec<Change>) -> Vec<Change> {
    let (mut deleted, mut settings, mut others) = (Vec::new(), Vec::new(), Vec::new());
    for change in changes {
        if let Change::Users(UsersChange::Delete(names)) = change {
            deleted.extend(names);
        } else if let Change::Settings(encoded) = change {
            settings.extend(encoded);
        } else {
            others.push(change);
        }
    }
    others.extend((!settings.is_empty()).then_some(Change::Settings(settings)));
    let deletion = (!deleted.is_empty()).then_some(Change::Users(UsersChange::Delete(deleted)));
    let marks = marks.into_iter().take(Act::CHANGES_MAX - 1 - others.len());
    marks.map(Change::Edited).chain(deletion).chain(others).collect()
}

/// Tells the operator of an open cluster how to choose.
fn choice(takes_on: bool, cluster: &Cluster) -> String {
    let what = match cluster.lets_anybody_in() {
        true => "serves other machines without a login",
        false => "admits the nodes of other machines without a join token",
    };
    let close = match takes_on {
        true => "set it to \"on\"",
        false => {
            "run CONFIG SET protected-mode yes on a node that serves, or on this one after a \
                  start with \"off\""
        }
    };
    format!(
        "the cluster {what}, and no setting asks for that. To keep it so, set security.protected \
         to \"off\". To close it, {close}"
    )
}

/// Why a node without a record must not serve: somebody can log in whom its settings keep out. A
/// value with which it has founded the cluster was changed live. So was any that a new node has.
fn stricter(
    declared: &Declared,
    record: &Record,
    founded: &Declared,
    cluster: &Cluster,
) -> Option<String> {
    let names = declared.names().chain(founded.names().filter(|_| declared.has_users_file));
    let mut names = names.filter(|name| declared.digest(name) != founded.digest(name));
    let is_new = *record == Record::New;
    let stale =
        names.find(|name| match (name.strip_prefix(USER), declared.change(name, ABSENT)) {
            (Some(Account::DEFAULT_NAME), Some(change)) if is_new => {
                let after = cluster.after(&[change]).unwrap_or_default();
                cluster.lets_anybody_in() && after.users.acting(User::ANONYMOUS).is_err()
            }
            (_, None) => false,
            _ if is_new => false,
            (Some(user), Some(change)) => cluster.user(user).is_some() && !cluster.has(&change),
            (None, Some(_)) => {
                *name == PASSWORD
                    && cluster.user(Account::DEFAULT_NAME).is_some_and(Account::has_passwords)
                    && !cluster.has_password(declared.digest(PASSWORD))
            }
        })?;
    let (key, command) = match stale.strip_prefix(USER) {
        Some(_) => ("security.users_file", "ACL SETUSER or ACL DELUSER"),
        None => (PASSWORD, "CONFIG SET requirepass"),
    };
    Some(format!(
        "{stale} differs between the settings and the cluster, and this node does not know which \
         is newer. If the cluster is right, correct {key}. Otherwise run {command} on a node that \
         serves, or start this node once without {key}"
    ))
}

/// Why the changes must not be proposed.
fn objection(changes: &[Change], cluster: &Cluster) -> Option<String> {
    let has_administrator = |access: &Access| {
        let exposure = Exposure { has_local_clients: true, ..cluster.exposure.clone() };
        Openness(access).admits_administrator(&exposure)
    };
    match cluster.after(changes) {
        Err(why) => Some(format!("cannot be applied: {}", why.trim_start_matches("ERR "))),
        Ok(after) => {
            (has_administrator(&cluster.access) && !has_administrator(&after)).then(|| {
                "would leave no user who can log in and run ACL SETUSER: add an administrator"
                    .to_owned()
            })
        }
    }
}
