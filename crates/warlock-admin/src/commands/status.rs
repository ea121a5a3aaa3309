//! `status`, `members` and `check`: the state of the cluster as tables, JSON and exit statuses.

use std::process::ExitCode;

use comfy_table::Color;
use serde::Serialize;
use serde_json::json;
use warlock_client::Client;
use warlock_client::internal::Login;
use warlock_errors::{AdminExit, ErrorCode};
use warlock_node::status::{
    EtcdStatus, FeedStatus, MembershipFacts, MemoryStatus, Role, State, Trouble,
};
use warlock_resp::text::escape;

use super::undo::flushes;
use super::upgrade::Progress;
use super::{archives, lease, placement, usage};
use crate::cluster::health::{Health, Survey};
use crate::cluster::query::describe;
use crate::cluster::status::{Node, Status};
use crate::cluster::survey::{SETTLING_MAX, ready_node, survey};
use crate::import::unfinished::Unfinished;
use crate::output::failure::Failure;
use crate::output::{Cell, Output, bytes, counted, known};

/// The round trip in milliseconds from which `status` mentions distances.
const DISTANT_MS: u64 = 10;

/// The JSON form of `status`.
#[derive(Serialize)]
struct Judged<'a> {
    health: Health,
    verdict: String,
    #[serde(flatten)]
    status: &'a Status,
}

/// The JSON form of `members`.
#[derive(Serialize)]
struct Members<'a> {
    nodes: &'a [Node],
}

/// Surveys the nodes, and looks at the data if the cluster serves.
async fn examine(client: &Client, login: Login) -> Result<(MembershipFacts, Survey), Failure> {
    let client = ready_node(client).await?;
    let (membership, mut survey) = survey(&client, SETTLING_MAX).await?;
    let status = survey.status();
    survey.has_killed_import = status.master.is_some()
        && status.unready.is_none()
        && Unfinished::find(&client, &login).await == Some(Unfinished::Killed);
    Ok((membership, survey))
}

/// Shows a verdict, a line about the cluster, and a table of its nodes.
pub(super) async fn status(
    client: &Client,
    login: Login,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let (membership, survey) = examine(client, login).await?;
    let (health, verdict, status) = (survey.health(), survey.verdict(), survey.status());
    let Status { cluster, view, master, nodes, .. } = status;
    let master = master.map(|id| format!(", master n{id}")).unwrap_or_default();
    let mut table = output
        .table(&["NODE", "ROLE", "STATE", "ADDRESS", "APPLIED", "BEHIND", "BACKEND", "VERSION"]);
    for node in nodes {
        let applied = right(node.applied.map(|slot| format!("s{slot}")));
        let (backend, version) = (known(&node.backend).into(), known(&node.version).into());
        table.add_row(first_cells(node).into_iter().chain([applied, lag(node), backend, version]));
    }
    let head = format!("{verdict}\ncluster {cluster}, view v{view}{master}\n\n");
    let mut text = placement::summary(status);
    text.extend(reads_summary(&status.reads));
    text.extend(status.memory.as_ref().map(memory_summary));
    text.extend(status.etcd.and_then(etcd_summary));
    text.extend(rollback_summary(nodes));
    text.extend(archives::summary(status));
    let upgrade = Progress::of(&survey);
    let upgrade = upgrade.is_pending().then(|| upgrade.summary());
    text.extend(troubles(nodes).chain(notes(nodes)).chain(upgrade).map(|it| format!("\n{it}\n")));
    text.extend(round_trips(membership.node, nodes).map(|it| format!("\n{it}\n")));
    text.extend(lease::notes(&survey).map(|it| format!("\n{it}\n")));
    text.extend(status.warnings.iter().map(|it| format!("\nwarning: {it}\n")));
    text.extend(usage::warnings(&status.limits));
    text.extend(certificates(status).map(|it| format!("\n{it}")));
    output.show_table(&Judged { health, verdict, status }, &head, &table, &text);
    Ok(if health == Health::Stopped { AdminExit::NoMaster.code() } else { 0 }.into())
}

fn reads_summary(proof: &str) -> Option<&'static str> {
    Some(match proof {
        "lease" => "\nreads: the master answers under its lease, and trusts its clock\n",
        "quorum" => "\nreads: a majority confirms them, so the master trusts no clock\n",
        _ => return None,
    })
}

/// Shows the members with their addresses and lag.
pub(super) async fn members(client: &Client, output: &Output) -> Result<(), Failure> {
    let nodes = &describe::<Status>(client, "STATUS").await?.nodes;
    let mut table = output.table(&["NODE", "ROLE", "STATE", "ADDRESS", "PEER ADDRESS", "BEHIND"]);
    for node in nodes {
        table.add_row(first_cells(node).into_iter().chain([known(&node.peer).into(), lag(node)]));
    }
    let text = String::from_iter(troubles(nodes).map(|it| format!("\n{it}\n")));
    output.show_table(&Members { nodes }, "", &table, &text);
    Ok(())
}

/// Reports whether the cluster is healthy, and whether it would keep serving without `node`. The
/// default is the node that is asked.
pub(super) async fn check(
    client: &Client,
    login: Login,
    node: Option<u16>,
    is_only_about_stop: bool,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let asked = describe::<MembershipFacts>(client, "MEMBERSHIP").await?.node;
    let (membership, survey) = examine(client, login).await?;
    let node = node.unwrap_or(asked);
    if node != asked && survey.status().node(node).is_none() {
        let failure = Failure::new(ErrorCode::InvalidUsage, format!("n{node} is no member"));
        return Err(failure.advise(ErrorCode::NotAMember.remedy()));
    }
    let (health, verdict) = (survey.health(), survey.verdict());
    // During a membership change, a majority of the new voters is needed too.
    let can_stop = health != Health::Stopped && !membership.transitional && survey.can_spare(node);
    let mut text = match (health == Health::Stopped, can_stop) {
        (true, _) => format!("{verdict}\n"),
        (false, true) => format!("{verdict}\nif n{node} stops, the cluster keeps running\n"),
        (false, false) => format!("{verdict}\nif n{node} stops, the cluster stops\n"),
    };
    text.extend(survey.silences().map(|it| format!("{it}\n")));
    text.extend(certificates(survey.status()));
    let mut object =
        json!({ "health": health, "verdict": verdict, "node": node, "can_stop": can_stop });
    if !survey.status().certificates.is_empty() {
        object["certificates"] = json!(survey.status().certificates);
    }
    output.show(&object, &text);
    Ok(ExitCode::from(match health {
        Health::Stopped => AdminExit::NoMaster.code(),
        _ if is_only_about_stop && can_stop => 0,
        _ if is_only_about_stop => AdminExit::NodeNeeded.code(),
        _ if survey.write_obstacle(None).is_some() => AdminExit::RejectsWrites.code(),
        _ if !can_stop => AdminExit::NodeNeeded.code(),
        Health::Degraded => AdminExit::Degraded.code(),
        Health::Healthy => 0,
    }))
}

/// One line for each certificate that has expired, or soon will.
fn certificates(status: &Status) -> impl Iterator<Item = String> {
    status.certificates.iter().map(|it| format!("warning: n{}: {}\n", it.node, it.message))
}

/// The columns NODE, ROLE, STATE and ADDRESS.
fn first_cells(node: &Node) -> [Cell; 4] {
    let role = Cell::new(node.role.name());
    let role = if node.role == Role::Master { role.bold() } else { role };
    let state = Cell::new(node.state.name()).coloured(match node.state {
        State::Up => Color::Green,
        State::Down | State::Faulty => Color::Red,
        State::Recovering => Color::Yellow,
    });
    [Cell::new(format!("n{}", node.id)), role, state, Cell::new(known(&node.addr))]
}

fn lag(node: &Node) -> Cell {
    right(node.lag.map(|lag| counted(lag, "slot")))
}

fn right(text: Option<String>) -> Cell {
    Cell::new(text.unwrap_or_else(|| "?".to_owned())).right_aligned()
}

/// A line for each node that has a problem.
fn troubles(nodes: &[Node]) -> impl Iterator<Item = String> {
    let line = |node: &Node| {
        let Trouble { reason, lasts_ms, .. } = node.trouble.as_ref()?;
        let lasts = lasts_ms.map_or(String::new(), |lasts| format!(" (for {} s)", lasts / 1000));
        Some(format!("n{}: {reason}{lasts}", node.id))
    };
    let hint = "The log of a node that is not connected says what to do. See also \
                docs/operating/troubleshooting.md in the manual.";
    nodes.iter().filter_map(line).chain(nodes.iter().any(Node::is_refused).then(|| hint.to_owned()))
}

/// Lines about full nodes, snapshot transfers and wrong clocks.
fn notes(nodes: &[Node]) -> impl Iterator<Item = String> {
    nodes.iter().flat_map(|node| {
        let id = node.id;
        let disk = node.disk_full.then(|| format!("n{id}: the disk is full"));
        let memory = node.memory_full.then(|| format!("n{id}: backend.memory_max is reached"));
        let snapshot = node.snapshot.as_ref().map(|_| format!("n{id} {}", node.progress()));
        let clock = node.clock_ahead_ms.and_then(clock_error).map(|it| format!("n{id} {it}"));
        [disk, memory, snapshot, clock].into_iter().flatten()
    })
}

/// A paragraph about what takes the memory.
fn memory_summary(memory: &MemoryStatus) -> String {
    let limit = memory.max_bytes.map(|most| format!(" of {}", bytes(most)));
    let limit = limit.as_deref().unwrap_or(", no limit");
    let parts = [
        ("feeds", memory.feeds_bytes),
        ("history of shared objects", memory.object_history_bytes),
        ("locks and sessions", memory.locks_bytes),
        ("etcd", memory.etcd_bytes),
        ("other", memory.other_bytes),
    ];
    let parts = parts.into_iter().filter(|(_, size)| *size > 0);
    let mut text =
        format!("\nmemory {}{limit}: keys {}", bytes(memory.used_bytes), bytes(memory.keys_bytes));
    text.extend(parts.map(|(name, size)| format!(", {name} {}", bytes(size))));
    text.push('\n');
    text.extend(memory.largest_feeds.iter().map(|FeedStatus { db, name, bytes: size }| {
        format!("  feed '{}' in database {db}: {}\n", escape(name), bytes(*size))
    }));
    text
}

/// A paragraph about how far back `warlockd recover --before` reaches, and on which nodes.
fn rollback_summary(nodes: &[Node]) -> Option<String> {
    let reports = || nodes.iter().filter_map(|node| Some((node.id, node.rollback.as_ref()?)));
    let (id, farthest) = reports().min_by_key(|(_, report)| report.oldest_slot)?;
    let time = farthest.oldest_time.as_ref().map(|time| format!(" ({time})")).unwrap_or_default();
    let slot = farthest.oldest_slot;
    let mut text = format!("\nrecover --before reaches back to slot {slot}{time} on n{id}\n");
    text.extend(flushes(nodes).iter().map(|it| format!("  {it}\n")));
    Some(text)
}

/// A line about the etcd API, once it is used.
fn etcd_summary(etcd: EtcdStatus) -> Option<String> {
    if etcd.importing {
        return Some(format!(
            "\nwarning: {}. {}\n",
            EtcdStatus::IMPORTING,
            EtcdStatus::IMPORT_REMEDY
        ));
    }
    let EtcdStatus { revision, keys, leases, watches, history_bytes, .. } = etcd;
    (revision + leases + watches > 1).then(|| {
        let (keys, leases) = (counted(keys, "key"), counted(leases, "lease"));
        let (ending, history) = (if watches == 1 { "" } else { "es" }, bytes(history_bytes));
        format!(
            "\netcd revision {revision}: {keys}, {leases}, {watches} watch{ending}, \
             history {history}\n"
        )
    })
}

/// A line about the distances of the node that was asked, unless all peers are on its LAN.
fn round_trips(from: u16, nodes: &[Node]) -> Option<String> {
    let measured = || nodes.iter().filter_map(|node| Some((node.id, node.round_trip_ms?)));
    let each: Vec<String> = measured().map(|(id, ms)| format!("n{id} {ms} ms")).collect();
    let is_far = measured().any(|(_, ms)| ms >= DISTANT_MS);
    is_far.then(|| format!("round trips from n{from}: {}", each.join(", ")))
}

/// Describes a wall clock that differs from the cluster's by a second or more.
fn clock_error(ahead_ms: i64) -> Option<String> {
    let seconds = ahead_ms.unsigned_abs() / 1000;
    let distance = match seconds {
        0 => return None,
        1..=7199 => format!("{seconds} s"),
        7200..=172_799 => format!("{} hours", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    };
    let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
    Some(format!("has a wall clock that is {distance} {side} the cluster's time: correct it"))
}
