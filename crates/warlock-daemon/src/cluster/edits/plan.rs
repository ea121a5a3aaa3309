//! Decides, without I/O, what follows from a node's settings, its record and the state.
//!
//! A value that differs from the record is an edit. Without a record nothing is, because the
//! cluster may have been changed live: the node then refuses a cluster that is more open than its
//! settings, and applies only a first password.

use std::collections::BTreeSet;
use std::sync::Arc;

use warlock_node::Shared;
use warlock_node::access::openness::{Exposure, Openness};
use warlock_store::access::{Access, Account, Change, Declarations, Edit};
use warlock_store::entry::User;
use warlock_store::{Feature, Settings};

use super::declared::{ABSENT, Declared, PASSWORD, PROTECTED, USER, digest};
use super::record::Record;

/// Stands for `security.protected` in the record of a node that has asked for a choice.
const UNCHOSEN: u64 = 1;

/// The most names that an entry of the audit trail lists.
const NAMES_SHOWN: usize = 20;

const OPEN: &str = "the cluster is open to other machines, and security.protected is on. To keep \
                    it open, set security.protected = \"off\".";

/// What the state says, and how this node can be reached.
#[derive(Clone, Default)]
pub(super) struct Cluster {
    pub(super) access: Arc<Access>,
    pub(super) settings: Settings,
    /// `None` before the feature version that has them.
    pub(super) declarations: Option<Arc<Declarations>>,
    /// The audit trail shows that an operator has turned protected mode off.
    pub(super) was_opened: bool,
    pub(super) exposure: Exposure,
}

/// The next step of a node.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// The cluster lacks the edits of these settings.
    Propose(Vec<String>, Vec<Change>),
    /// It has them all. The node keeps this record, and logs where the cluster still differs.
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
        let declarations = store.has(Feature::Declarations).then(|| security.declarations());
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
        match change {
            Change::Users(change) => self.access.users.has(change),
            Change::Policy { name, value } => self.access.policy.get(name) == value,
            Change::Settings(encoded) => {
                self.settings.clone().changed(encoded, |_| true).as_ref() == Some(&self.settings)
            }
            _ => false,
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
        for change in changes {
            match change {
                Change::Users(change) => drop(access.users.apply(change.clone())?),
                Change::Policy { name, value } => access.policy.set(name, value.as_bytes())?,
                _ => {}
            }
        }
        Ok(access)
    }
}

/// Whether a starting node must be closed until it is settled, and if so whether also to its own
/// machine.
pub(super) fn closure(declared: &Declared, record: &Record, exposure: &Exposure) -> Option<bool> {
    let differing = differing(declared, record);
    let is_total = differing.iter().any(|name| *name != PROTECTED);
    (is_total || !differing.is_empty() && !exposure.remote.is_empty()).then_some(is_total)
}

/// The settings whose values the record does not have.
fn differing<'a>(declared: &'a Declared, record: &'a Record) -> BTreeSet<&'a str> {
    let names = declared.names().chain(record.digests().map(|it| it.0)).map(String::as_str);
    let names = names.filter(|name| declared.has_users_file || !name.starts_with(USER));
    names.filter(|name| record.digest(name).unwrap_or(ABSENT) != declared.digest(name)).collect()
}

/// `founded` has the values with which this node has founded the cluster, if it has.
pub(super) fn plan(
    declared: &Declared,
    record: &Record,
    founded: &Declared,
    cluster: &Cluster,
) -> Plan {
    let is_known = matches!(record, Record::Known(_));
    let (mut next, mut edited) = (Record::of(declared), differing(declared, record));
    let mut notes = Vec::new();
    if !is_known {
        if let Some(why) = stricter(declared, record, founded, cluster) {
            return Plan::Refuse(None, why);
        }
        let (applied, others) = (edited.into_iter())
            .partition(|name| *name == PASSWORD && cluster.lets_anybody_in() || *name == PROTECTED);
        edited = applied;
        notes = differences(declared, &others, cluster);
    }
    let last = record.digest(PROTECTED);
    if last.is_none() || last == Some(UNCHOSEN) && !declared.is_protection_chosen {
        edited.remove(PROTECTED);
        let is_open = declared.is_protected() && Openness(&cluster.access).is_open();
        if is_open && !cluster.was_opened && !founded.is_protected() {
            let has_edits = !edited.is_empty();
            if !Openness(&cluster.access).warnings(&cluster.exposure).is_empty() {
                return refuse_open(declared, record, next, has_edits);
            }
            // The node asks again when it has ports that other machines reach.
            if let Record::Known(digests) = &mut next {
                digests.remove(PROTECTED);
            }
        }
    }
    let old_password = record.digest(PASSWORD).filter(|_| declared.digest(PASSWORD) == ABSENT);
    if old_password.is_some_and(|it| cluster.has_password(it)) {
        return Plan::Refuse(None, PASSWORD_REMOVED.to_owned());
    }
    let (mut names, mut changes) = (Vec::new(), Vec::new());
    for name in edited {
        let (from, to) = (record.digest(name).unwrap_or(ABSENT), declared.digest(name));
        let edit = Edit { setting: digest(name.as_bytes()), from, to };
        let change = declared.change(name).filter(|it| !cluster.has(it));
        // Before feature version 6, each node applies its own edits.
        let mark = cluster.declarations.as_ref().map(|all| (!all.has(edit)).then_some(edit));
        match mark {
            Some(None) if is_known => notes.extend(differences(declared, &[name].into(), cluster)),
            _ => {
                let mark = mark.flatten().filter(|_| is_known).map(Change::Edited);
                names.extend((mark.is_some() || change.is_some()).then(|| name.to_owned()));
                changes.extend(mark.into_iter().chain(change));
            }
        }
    }
    if changes.is_empty() {
        return Plan::Settled(next, notes);
    }
    names.truncate(NAMES_SHOWN);
    match objection(&changes, cluster) {
        Some(why) => Plan::Refuse(None, format!("the edit of {} {why}", names.join(", "))),
        None => Plan::Propose(names, changes),
    }
}

const PASSWORD_REMOVED: &str = "security.password is no longer set, and the cluster still has that \
                                password. Set it again. To do without it, first run CONFIG SET \
                                requirepass \"\"";

/// A node that has asked for a choice takes a value that is given afterwards for an edit.
fn refuse_open(declared: &Declared, record: &Record, mut next: Record, has_edits: bool) -> Plan {
    if declared.is_protection_chosen || has_edits {
        let close = "To close it, run CONFIG SET protected-mode yes on a node that serves, or start \
                     this node once with \"off\"";
        return Plan::Refuse(None, format!("{OPEN} {close}"));
    }
    if let Record::Known(digests) = &mut next {
        digests.insert(PROTECTED.to_owned(), UNCHOSEN);
    }
    let close = "To require logins and join tokens from other machines, set it to \"on\"";
    Plan::Refuse((next != *record).then_some(next), format!("{OPEN} {close}"))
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
    let stale = names.find(|name| match (name.strip_prefix(USER), declared.change(name)) {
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
        "the cluster has another {stale} than the settings, and this node does not know which is \
         newer. If the cluster is right, correct {key}. Otherwise run {command} on a node that \
         serves, or start this node once without {key}"
    ))
}

/// Says where the cluster keeps another value.
fn differences(declared: &Declared, names: &BTreeSet<&str>, cluster: &Cluster) -> Vec<String> {
    let differs = |name: &&&str| declared.change(name).is_some_and(|it| !cluster.has(&it));
    let note = |name| {
        format!("the cluster keeps its {name}, which differs from the settings of this node")
    };
    names.iter().filter(differs).take(NAMES_SHOWN).map(note).collect()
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

/// The values of the record, with those lines of the users file that are edited and already in
/// force. `None` if there is no such line.
pub(super) fn loaded(on_disk: &Declared, record: &Record, cluster: &Cluster) -> Option<Declared> {
    let (mut declared, mut has_news) = (on_disk.clone(), false);
    for name in differing(on_disk, record) {
        if name.starts_with(USER) && on_disk.change(name).is_some_and(|it| cluster.has(&it)) {
            has_news = true;
        } else {
            declared.kept.insert(name.to_owned(), record.digest(name).unwrap_or(ABSENT));
        }
    }
    (has_news && matches!(record, Record::Known(_))).then_some(declared)
}
