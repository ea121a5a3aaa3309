//! `WARLOCK`: inspects and changes the cluster. `warlock-admin` is built on it.

mod cert;
mod memory;
mod observing;
mod password_use;
mod placement;
mod quota;
mod secure;
mod token;

use std::sync::Arc;

use serde::Serialize;
use warlock_resp::decimal;
use warlock_resp::text::decode;
use warlock_store::Property;

use super::call::{Call, Next, Outcome, SYNTAX, integer, shown};
use super::row::{Function, Kind, Needs, Row, family, reply_help, subcommand};
use super::server::request_snapshot;
use crate::access::status::{AuditLine, CertificateNotice};
use crate::api::operations::Operation;
use crate::api::read_proof::ReadProof;
use crate::client::worker::conditions::LOADING;
use crate::status::{
    ArchiveStatus, EtcdStatus, LimitUse, MembershipFacts, MemoryStatus, RollbackStatus, Status,
};

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    family("warlock", "loading stale", "warlock").categories("admin dangerous")
        .docs("0.1.0", "Depends on subcommand", "A container for cluster commands"),
    row("warlock|status", 2, status, "Return the state of every node as JSON")
        .kind(Kind::Diagnostic).kind(Kind::Joining).kind(Kind::Queueable),
    row("warlock|members", 2, members, "Return the state of every member as JSON")
        .kind(Kind::Diagnostic).kind(Kind::Joining).kind(Kind::Queueable),
    row("warlock|membership", 2, membership, "Return the membership in force as JSON")
        .kind(Kind::Diagnostic).kind(Kind::Joining).kind(Kind::Queueable),
    operation("warlock|promote", -3, "Give an observer a vote").usage("node [VIEW view] [DRYRUN]"),
    operation("warlock|remove", -3, "Remove a node from the cluster")
        .usage("node [VIEW view] [DRYRUN]"),
    operation("warlock|leave", -2, "Remove this node from the cluster")
        .usage("[VIEW view] [DRYRUN]"),
    operation("warlock|replace", -4, "Give the vote of a node to another, and remove it")
        .usage("old-node new-node [VIEW view] [DRYRUN]"),
    operation("warlock|voters", -3, "Let exactly these nodes vote, and remove the others")
        .usage("node [node ...] [VIEW view] [DRYRUN]"),
    operation("warlock|readdress", -4, "Have the others reach a node at another address")
        .usage("node address [VIEW view] [DRYRUN]"),
    operation("warlock|transfer", -2, "Make another node the master").usage("[node]"),
    operation("warlock|join", -3, "Have this node join the cluster of the node named")
        .kind(Kind::Joining)
        .usage("address [OBSERVER]"),
    row("warlock|digest", 2, digest, "Return applied slot and state digest of this node")
        .kind(Kind::Diagnostic).kind(Kind::Queueable),
    row("warlock|ready", 2, ready, "Return OK if linearizable requests are served")
        .kind(Kind::Diagnostic).kind(Kind::AfterBootstrap)
        .needs(Needs::Quorum),
    row("warlock|snapshot", 2, snapshot, "Have this node take a snapshot, and do not wait"),
    operation("warlock|backup", -2, "Give a snapshot or the log to a backup or an archive")
        .usage("[slot offset | CONFIRM | FOLLOW | HEAD | BASE | LOG slot | REPORT json]"),
    operation("warlock|reset", 2, "Have this node forget its data and get it from the others")
        .kind(Kind::Diagnostic),
    operation("warlock|upgrade", 3, "").usage("FINISH")
        .docs("0.2.0", "O(1)", "Put the newest feature version into force"),
    security("warlock|secure", -3, secure::secure, "Set up, show or enforce TLS and users")
        .usage("<STATUS | INIT password-hash [user] | ROTATE | ENFORCE [FORCE] | \
                LOGINS user password-hash>"),
    security("warlock|cert", -3, cert::cert, "Use or replace the certificate authority")
        .usage("<CA | ISSUE user [TTL seconds] | ROTATE-CA [FINISH]>"),
    security("warlock|audit", -2, audit, "Return the newest audit events, or add a note")
        .usage("[count [BEFORE number] | NOTE text]"),
    security("warlock|token", -3, token::token, "Create, list or revoke join tokens")
        .usage("<CREATE [TTL seconds] [USES count] | LIST | REVOKE id>"),
    security("warlock|quota", -3, quota::quota, "").usage("<SET prefix bytes | DEL prefix | LIST>")
        .docs("0.4.0", "O(N) for N quotas", "Limit the size of the keys with a prefix"),
    security("warlock|local-reads", -3, placement::local_reads, "Give or take read leases")
        .usage("<ADD node | REMOVE node | LIST>"),
    security("warlock|priority", -2, placement::priority, "Set or list the priorities for master")
        .usage("[node priority]"),
    row("warlock|overview", 2, observing::overview, "").kind(Kind::Diagnostic)
        .docs("0.2.0", "O(1)", "Return problems, load and recent events of the cluster as JSON"),
    row("warlock|history", -2, observing::history, "").kind(Kind::Diagnostic).usage("[step]")
        .docs("0.2.0", "O(1)", "Return recent rates and latencies of this node as JSON"),
    row("warlock|usage", 2, observing::usage, "").kind(Kind::Diagnostic)
        .docs("0.4.0", "O(N) for N users", "Return what each user holds, and the limits, as JSON"),
    subcommand("warlock|watch", 3, observing::watch, "noscript").usage("pattern")
        .categories("admin dangerous").needs(Needs::Quorum)
        .docs("0.2.0", "O(1)", "Be told of the changes of keys and locks with matching names"),
    row("warlock|allowed", -3, super::acl::allowed, "").usage("command [arg [arg ...]]")
        .with(Property::NeedsNoRight).kind(Kind::Diagnostic)
        .docs("0.7.0", "O(1)", "Tell whether the user of this client may run a command"),
    row("warlock|version", 2, version, "Return the version of this node")
        .kind(Kind::Diagnostic).kind(Kind::Joining).kind(Kind::Queueable),
    row("warlock|help", 2, reply_help, "Print this help")
        .kind(Kind::Diagnostic).kind(Kind::Joining).kind(Kind::Queueable),
];

const fn row(name: &'static str, arity: i8, function: Function, summary: &'static str) -> Row {
    let row = subcommand(name, arity, function, "loading stale");
    row.categories("admin dangerous").docs("0.1.0", "O(1)", summary)
}

/// A subcommand about the state that administrative acts change. It waits like a read (A2).
const fn security(name: &'static str, arity: i8, function: Function, summary: &'static str) -> Row {
    let row = subcommand(name, arity, function, "").categories("admin dangerous");
    row.docs("0.2.0", "O(1)", summary).needs(Needs::Quorum)
}

/// A subcommand that the host carries out.
const fn operation(name: &'static str, arity: i8, summary: &'static str) -> Row {
    row(name, arity, operate, summary).needs(Needs::Host)
}

fn operate(call: &mut Call<'_>) -> Outcome {
    let operation = Operation::parse(call.request).ok_or(SYNTAX)??;
    let record = operation.is_audited().then(|| {
        let words: Vec<String> = call.request.args().map(shown).collect();
        call.record(words.join(" "))
    });
    Ok(Next::Operate { operation, reply: |content, reply| reply.bulk(content), record })
}

fn audit(call: &mut Call<'_>) -> Outcome {
    let number = |text| {
        let number = decimal::parse(text).and_then(|it| u64::try_from(it).ok());
        number.ok_or("ERR the count is not an integer or out of range")
    };
    let (most, before) = match call.args.rest().collect::<Vec<_>>()[..] {
        [] => (u64::MAX, u64::MAX),
        [verb, text] if verb.eq_ignore_ascii_case(b"NOTE") => {
            return call.act(format!("WARLOCK AUDIT NOTE {}", decode(text)), Vec::new());
        }
        [count] => (number(count)?, u64::MAX),
        [count, option, end] if option.eq_ignore_ascii_case(b"BEFORE") => {
            (number(count)?, number(end)?)
        }
        _ => return Err(SYNTAX),
    };
    let most = usize::try_from(most).unwrap_or(usize::MAX);
    let records = call.node.shared.store.security().audit_between(0, before, most);
    json(&records.iter().map(AuditLine::from).collect::<Vec<_>>(), call)
}

fn status(call: &mut Call<'_>) -> Outcome {
    // The rest may be a tick old, but a new cluster must never show an old version.
    let feature_version = call.node.shared.store.feature_version();
    let status = Status { feature_version, ..Status::clone(&call.node.status()) };
    let memory = MemoryStatus::of(call.node.shared, call.connection.login.account());
    let (warnings, certificates) =
        (call.node.shared.warnings(), call.node.shared.certificate_notices(&status));
    let etcd = call.node.shared.etcd_status();
    let etcd_request_bytes_max =
        call.node.shared.counters.activity.etcd.request_bytes_max.get().copied();
    let rollback = call.node.shared.rollback.lock().clone();
    let (archives, backup_age_ms) = {
        let known = call.node.shared.counters.activity.archives.lock();
        (known.all(call.node.now), known.backup_age_ms(call.node.now))
    };
    json(
        &StatusReply {
            status,
            memory,
            etcd,
            etcd_request_bytes_max,
            has_gateway: call.node.shared.counters.activity.gateway.get().is_some(),
            reads: call.node.shared.master_read_proof(),
            rollback,
            archives,
            backup_age_ms,
            warnings,
            certificates,
            limits: call.node.shared.near_limits(),
        },
        call,
    )
}

/// The reply to `WARLOCK STATUS`.
#[derive(Serialize)]
struct StatusReply {
    #[serde(flatten)]
    status: Status,
    memory: MemoryStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    etcd: Option<EtcdStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    etcd_request_bytes_max: Option<usize>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_gateway: bool,
    /// What reads rest on while this node is the master.
    reads: ReadProof,
    #[serde(skip_serializing_if = "Option::is_none")]
    rollback: Option<RollbackStatus>,
    archives: Vec<ArchiveStatus>,
    /// The age of the cluster's last backup, as far as running nodes know.
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_age_ms: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    certificates: Vec<CertificateNotice>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    limits: Vec<LimitUse>,
}

fn members(call: &mut Call<'_>) -> Outcome {
    json(&call.node.status().nodes, call)
}

fn membership(call: &mut Call<'_>) -> Outcome {
    let membership = Arc::clone(&call.node.shared.membership.lock());
    let cluster = call.node.shared.cluster.get().copied();
    json(&MembershipFacts::new(call.node.front.identity.node, cluster, &membership), call)
}

fn digest(call: &mut Call<'_>) -> Outcome {
    // Slot and digest must be of the same moment to be comparable with another node's.
    let checkpoint = call.node.shared.store.checkpoint();
    call.reply.map(2);
    call.reply.bulk(b"applied");
    call.reply.integer(integer(checkpoint.next_slot.saturating_sub(1)));
    call.reply.bulk(b"digest");
    call.bulk(format!("{:016x}", checkpoint.digest))
}

fn ready(call: &mut Call<'_>) -> Outcome {
    if !call.node.is_loading {
        return call.ok();
    }
    let trouble = call.node.status().own_trouble().map(|it| format!("LOADING {}", it.reason));
    Err(trouble.map_or(LOADING.into(), String::into))
}

fn snapshot(call: &mut Call<'_>) -> Outcome {
    request_snapshot(call, "OK")
}

fn version(call: &mut Call<'_>) -> Outcome {
    call.bulk(&call.node.front.identity.version)
}

pub(super) fn json(value: &impl Serialize, call: &mut Call<'_>) -> Outcome {
    let text = serde_json::to_vec(value);
    call.bulk(text.map_err(|error| format!("ERR cannot describe the cluster: {error}"))?)
}
