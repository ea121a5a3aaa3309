//! `CONFIG SET`: checks every parameter of the request, and then changes all of them.

use warlock_paxos::{Slot, Span};
use warlock_resp::text::quote;
use warlock_resp::{ReplyWriter, units};
use warlock_store::{ClockFreeReads, Settings, access};

use super::knobs::Knob;
use super::local::Adjustment;
use super::names::{Entry, find};
use super::parameters::{Change, Parameter, why_absent};
use super::{refusal, security};
use crate::api::queries::Query;
use crate::api::worker::{ConnectionId, WorkerRequest};
use crate::client::commands::call::{Call, Next, NodeView, Outcome, SYNTAX, shown};
use crate::client::commands::client::covers_cluster;
use crate::client::front::Front;
use crate::client::worker::Turn;
use crate::health::lease::{carries_master, needed};

const NOT_UPGRADED: &str =
    "it needs a newer feature version than the cluster has: see `warlock-admin upgrade status`";

/// No connection has this id.
const NOBODY: ConnectionId = ConnectionId(u64::MAX);

/// The checked changes of one request.
#[derive(Default)]
struct Plan {
    /// Those of this node, each with the name of its parameter and the value before.
    adjustments: Vec<(&'static str, String, Adjustment)>,
    /// Holds the values of the cluster settings that are `named`.
    settings: Settings,
    named: Vec<&'static str>,
    changes: Vec<access::Change>,
}

pub(super) fn set(call: &mut Call<'_>) -> Outcome {
    if !call.args.len().is_multiple_of(2) {
        return Err(SYNTAX);
    }
    let mut found: Vec<(Entry, &[u8])> = Vec::new();
    for (name, value) in call.args.pairs() {
        let entry = find(name).ok_or_else(|| unknown(&shown(name)))?;
        if found.iter().any(|(other, _)| other.name() == entry.name()) {
            return Err(refusal(entry.name(), "duplicate parameter").into());
        }
        found.push((entry, value));
    }
    let (mut plan, node) = (Plan::default(), call.node);
    for &(entry, value) in &found {
        match entry {
            Entry::Parameter(parameter) => plan.add_parameter(node, parameter, value)?,
            Entry::Knob(knob) => plan.add_knob(knob, value)?,
        }
    }
    let Plan { mut adjustments, settings, named, mut changes } = plan;
    if let Some(length) = settings.lease_ms().map(Span::from_millis) {
        check_lease(node, length)?;
        node.shared.lease.length.request(length);
    } else if named.contains(&Settings::LEASE)
        && node.shared.store.setting(|it| it.lease_ms).is_some()
    {
        // Without the stored length, that of the settings is in force.
        check_lease(node, Span::from_millis(node.status().lease.setting_ms))?;
    }
    adjustments.retain(|_| !call.is_being_queued());
    let query = spreading(&adjustments).filter(|query| covers_cluster(node, query)).map(Box::new);
    adjust(node.front, adjustments);
    let settings = settings.encode(named.into_iter());
    if settings.is_empty() && changes.is_empty() {
        let Some(query) = query else { return call.ok() };
        return Ok(Next::Query { query, reply: reply_spread, closes: false });
    }
    if let Some(query) = query {
        // The log gives the reply, so nobody waits for the other nodes.
        call.batcher.ask(|worker| WorkerRequest::Query { worker, connection: NOBODY, query });
    }
    changes.extend((!settings.is_empty()).then_some(access::Change::Settings(settings)));
    call.act(audit_text(&found), changes)
}

/// Refuses a lease under which this node's links would not let it be master.
fn check_lease(node: NodeView<'_>, length: Span) -> Result<(), String> {
    let lease = &node.status().lease;
    if lease.settings.is_none_or(|it| carries_master(&it.with_lease(length), lease.round_trip)) {
        return Ok(());
    }
    let (trip, needed) = (lease.round_trip.millis(), needed(lease.round_trip).millis());
    let why = format!(
        "a lease of {} ms is too short for the round trip of {trip} ms to a voter: set {needed} ms",
        length.millis()
    );
    Err(refusal(Settings::LEASE, &why))
}

/// Carries out [`Query::Configure`] on this node: all of it, or nothing.
pub(crate) fn configure_node(turn: &Turn, pairs: &[(String, String)]) -> Result<(), String> {
    let (mut plan, node) = (Plan::default(), NodeView::of(turn));
    let here = |why| format!("n{}: {why}. ", node.front.identity.node);
    for (name, value) in pairs {
        let Some(Entry::Parameter(parameter @ (.., Change::Node(_)))) = find(name.as_bytes())
        else {
            return Err(here(unknown(name)));
        };
        plan.add_parameter(node, parameter, value.as_bytes()).map_err(here)?;
    }
    adjust(node.front, plan.adjustments);
    Ok(())
}

fn adjust(front: &Front, adjustments: Vec<(&'static str, String, Adjustment)>) {
    for (name, before, Adjustment { shown, apply }) in adjustments {
        apply(front);
        if before != shown {
            tracing::info!(name, before, now = shown, "CONFIG SET changed this node");
        }
        front.tuning.note_change(name, before, shown);
    }
}

/// The query that makes the same changes on the other nodes, for clients that see one server.
fn spreading(adjustments: &[(&'static str, String, Adjustment)]) -> Option<Query> {
    let is_of_node =
        |name: &str| matches!(find(name.as_bytes()), Some(Entry::Parameter((.., Change::Node(_)))));
    let pairs = adjustments.iter().filter(|it| is_of_node(it.0));
    let pairs = Vec::from_iter(pairs.map(|(name, _, it)| ((*name).to_owned(), it.shown.clone())));
    (!pairs.is_empty()).then_some(Query::Configure(pairs))
}

fn reply_spread(refusals: &[u8], reply: &mut ReplyWriter<'_>) {
    match refusals {
        [] => reply.simple("OK"),
        _ => {
            reply.error(&format!("ERR refused by {}The other nodes have changed", shown(refusals)));
        }
    }
}

impl Plan {
    fn add_parameter(
        &mut self,
        node: NodeView<'_>,
        parameter: &'static Parameter,
        value: &[u8],
    ) -> Result<(), String> {
        let (name, current) = (parameter.0, Entry::Parameter(parameter).value(node));
        let why = match parameter.2 {
            Change::Security => {
                self.changes.push(security::change(node, name, value)?);
                return Ok(());
            }
            // A tool that repeats the limit of the node must not make it that of the cluster.
            Change::Cluster
                if name == "maxmemory"
                    && node.shared.store.setting(|it| it.memory_max).is_none()
                    && is_same(value, &node.front.limits.data.to_string()) =>
            {
                return Ok(());
            }
            Change::Cluster if has_setting(node, name) => {
                self.add_setting(name, value).map_err(|why| refusal(name, why))?;
                let reads = &mut self.settings.clock_free_reads;
                if *reads == ClockFreeReads::No && !knows_auto_reads(node) {
                    *reads = ClockFreeReads::Auto;
                }
                if self.settings.has_only(|value| has_setting(node, value)) {
                    return Ok(());
                }
                NOT_UPGRADED.to_owned()
            }
            Change::Cluster => NOT_UPGRADED.to_owned(),
            Change::Node(setter) => {
                let adjustment = setter(node.front, value).map_err(|why| refusal(name, &why))?;
                self.adjustments.push((name, current, adjustment));
                return Ok(());
            }
            Change::Setting(_) | Change::Never(_) if is_same(value, &current) => return Ok(()),
            Change::Setting(setting) => format!(
                "it follows from {setting} in the settings of the node, which are read at its \
                 start; nothing was changed"
            ),
            Change::Never(why) => format!("{why}; nothing was changed"),
        };
        Err(refusal(name, &why))
    }

    fn add_knob(&mut self, &(name, _, kind): &Knob, value: &[u8]) -> Result<(), String> {
        let shown = kind.take(value).map_err(|why| refusal(name, &why))?;
        let added = self.add_setting(Settings::REMEMBERED, format!("{name}={shown}").as_bytes());
        added.map_err(|why| refusal(name, why))
    }

    fn add_setting(&mut self, name: &'static str, value: &[u8]) -> Result<(), &'static str> {
        self.settings.set(name, value)?;
        if !self.named.contains(&name) {
            self.named.push(name);
        }
        Ok(())
    }
}

/// The first batch of a new cluster puts the newest version into force.
fn has_setting(node: NodeView<'_>, name: &str) -> bool {
    let store = &node.shared.store;
    store.has_setting(name) || store.next_slot() <= Slot::FIRST.position()
}

/// Before its feature version, `auto` of `clock-free-reads` acts as `no`, and is called that.
pub(super) fn knows_auto_reads(node: NodeView<'_>) -> bool {
    has_setting(node, ClockFreeReads::LEASED)
}

fn is_same(value: &[u8], current: &str) -> bool {
    value.eq_ignore_ascii_case(current.as_bytes())
        || units::parse_size(value).is_ok_and(|bytes| bytes.to_string() == current)
}

fn unknown(name: &str) -> String {
    match why_absent(&name.to_ascii_lowercase()) {
        Some(why) => refusal(name, &format!("{why}; nothing was changed")),
        None => format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'"),
    }
}

fn audit_text(parameters: &[(Entry, &[u8])]) -> String {
    let pairs = parameters.iter().map(|(entry, value)| match entry.name() {
        name @ security::PASSWORD if !value.is_empty() => format!(" {name} (redacted)"),
        name => format!(" {name} {}", quote(value)),
    });
    format!("CONFIG SET{}", pairs.collect::<String>())
}
