//! Describes log entries for operators, without executing them and without values or passwords.

use warlock_data::access::{Act, Change, UsersChange};
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Head, Kind};
use warlock_data::log::transaction::{MIGRATION, Stop, parts};
use warlock_resp::Request;

use crate::commands::executor::CommandSet;
use crate::commands::spec::{Class, CommandSpec, KeyLock, LockTarget};

/// The most bytes that are shown of the name of a command that the table does not have.
const UNKNOWN_NAME_LENGTH: usize = 64;

/// One command of a log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outline {
    /// The name in upper case, with that of the subcommand. It is printable ASCII.
    pub command: String,
    /// The keys or locks that it names.
    pub keys: Vec<Vec<u8>>,
    /// The database of a command on data.
    pub db: Option<u8>,
    /// The commands that enclose it, outermost first, such as `EXEC` and `LOCK.GUARD`.
    pub wrappers: Vec<String>,
    /// The owner that requests a lock, or the users and settings that it changes.
    pub subjects: Vec<Vec<u8>>,
    /// What it may change.
    pub impact: Impact,
}

/// What a command may change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Impact {
    /// It requests a native lock.
    Grant,
    /// It sets a key that does not exist, which is how lock libraries take a lock.
    KeyLock,
    /// It changes users, the security policy, keys of the cluster or join tokens.
    Security,
    /// It runs a script, whose commands are not in the log.
    Script,
    /// It changes other data or settings.
    Write,
    /// It changes no data.
    Read,
    /// It is the bookkeeping of a node.
    Internal,
}

impl Outline {
    /// The commands of an entry. Commands of modules have no keys here.
    #[must_use]
    pub fn of_entry(head: Head, request: Request<'_>) -> Vec<Self> {
        of_entry(&CommandSet::default(), head, request)
    }

    /// A command of which only the name is known.
    #[must_use]
    pub fn named(name: &str, impact: Impact) -> Self {
        Self {
            command: shown(name.as_bytes()),
            keys: Vec::new(),
            db: None,
            wrappers: Vec::new(),
            subjects: Vec::new(),
            impact,
        }
    }
}

pub(super) fn of_entry(commands: &CommandSet, head: Head, request: Request<'_>) -> Vec<Outline> {
    match head.kind {
        Kind::Command(db) => vec![of_command(commands, db, request)],
        Kind::Transaction => of_transaction(commands, request),
        Kind::Directive => vec![of_directive(Directive::parse(&request))],
    }
}

fn of_transaction(commands: &CommandSet, request: Request<'_>) -> Vec<Outline> {
    let name = if request.name() == MIGRATION { "MIGRATE" } else { "EXEC" };
    let mut outlines = Vec::new();
    for part in request.arg(1).and_then(|bytes| parts(bytes, true)).unwrap_or_default() {
        let mut outline = match (part.command(), part.stop()) {
            (Some((db, inner)), _) => of_command(commands, db, inner),
            (None, Some(Stop::Act(act))) => of_directive(Directive::Admin(act)),
            (None, _) => continue,
        };
        outline.wrappers.insert(0, name.to_owned());
        outlines.push(outline);
    }
    if outlines.is_empty() {
        outlines.push(Outline::named(name, Impact::Read));
    }
    outlines
}

fn of_command(commands: &CommandSet, db: u8, mut request: Request<'_>) -> Outline {
    let mut outline = Outline { db: Some(db), ..Outline::named("", Impact::Write) };
    while let Some(spec) = commands.lookup(request.name())
        && let Some(inner) = spec.wrapped(&request).filter(|inner| !inner.is_empty())
    {
        outline.wrappers.push(shown(spec.name.as_bytes()));
        request = inner;
    }
    let Some(spec) = commands.lookup(request.name()) else {
        return Outline { command: shown(request.name()), ..outline };
    };
    outline.command = shown(spec.name_of(&request).as_bytes());
    outline.keys = keys(spec, request).into_iter().map(<[u8]>::to_vec).collect();
    outline.impact = impact(spec, request);
    if outline.impact == Impact::Grant {
        outline.subjects.extend(request.arg(2).map(<[u8]>::to_vec));
    }
    outline
}

fn keys<'a>(spec: &CommandSpec, request: Request<'a>) -> Vec<&'a [u8]> {
    match spec.routing.target {
        Some(LockTarget::Claim) => {
            let further = request.args().skip(3).skip_while(|it| !it.eq_ignore_ascii_case(b"ALSO"));
            request.arg(1).into_iter().chain(further.skip(1)).collect()
        }
        Some(LockTarget::Lock) => request.arg(1).into_iter().collect(),
        _ => spec.keys_named(&request),
    }
}

fn impact(spec: &CommandSpec, request: Request<'_>) -> Impact {
    match spec.execution.key_lock {
        _ if spec.routing.target == Some(LockTarget::Claim) => Impact::Grant,
        Some(KeyLock::Always) => Impact::KeyLock,
        Some(KeyLock::ByOption)
            if request.args().skip(3).any(|it| it.eq_ignore_ascii_case(b"NX")) =>
        {
            Impact::KeyLock
        }
        _ if spec.writing_script().is_some() => Impact::Script,
        _ if spec.class_of(&request) == Class::Write => Impact::Write,
        _ => Impact::Read,
    }
}

fn of_directive(directive: Directive<'_>) -> Outline {
    if let Directive::Admin(encoded) = directive
        && let Some(act) = Act::decode(encoded)
    {
        return of_act(&act);
    }
    if let Directive::Configure(encoded) = directive {
        let subjects = setting_names(encoded);
        return Outline { subjects, ..Outline::named("CONFIG SET", Impact::Write) };
    }
    let [name, _] = directive.words();
    Outline::named(&format!("INTERNAL {}", name.escape_ascii()), Impact::Internal)
}

fn of_act(act: &Act) -> Outline {
    let is_plain = |it: &Change| {
        matches!(
            it,
            Change::Settings(_)
                | Change::Placement(_)
                | Change::Pass(_)
                | Change::Edited(_)
                | Change::Ports(..)
        )
    };
    let impact = match () {
        () if !act.changes.iter().all(is_plain) => Impact::Security,
        () if act.command.is_some() => Impact::Write,
        () => Impact::Internal,
    };
    let mut subjects: Vec<_> = act.changes.iter().flat_map(subjects_of).collect();
    subjects.dedup();
    let name = act.command.as_deref().unwrap_or("INTERNAL ADMIN");
    Outline { subjects, ..Outline::named(name, impact) }
}

fn subjects_of(change: &Change) -> Vec<Vec<u8>> {
    let word = |name: &str| name.as_bytes().to_vec();
    match change {
        Change::Users(UsersChange::Set { name, .. }) | Change::Policy { name, .. } => {
            vec![word(name)]
        }
        Change::Users(UsersChange::Delete(names)) => names.iter().map(|it| word(it)).collect(),
        Change::Users(UsersChange::Replace(users)) => users.iter().map(|it| word(&it.0)).collect(),
        Change::Settings(encoded) => setting_names(encoded),
        Change::Quota { prefix, .. } => vec![prefix.clone()],
        Change::Trust(_) => vec![word("cluster-keys")],
        Change::Tokens(_) => vec![word("join-tokens")],
        Change::Restored
        | Change::Found(_)
        | Change::Placement(_)
        | Change::Pass(_)
        | Change::Edited(_)
        | Change::Ports(..) => Vec::new(),
    }
}

/// The names among [encoded](crate::Settings::encode) settings.
fn setting_names(encoded: &[u8]) -> Vec<Vec<u8>> {
    let names = encoded.split(|byte| *byte == b'\n').step_by(2);
    names.filter(|name| !name.is_empty()).map(<[u8]>::to_vec).collect()
}

fn shown(name: &[u8]) -> String {
    let name = name[..name.len().min(UNKNOWN_NAME_LENGTH)].to_ascii_uppercase();
    name.escape_ascii().to_string().replace('|', " ")
}
