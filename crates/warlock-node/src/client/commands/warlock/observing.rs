//! `WARLOCK OVERVIEW`, `USAGE`, `HISTORY` and `WATCH`: what the console and the tools show.

use std::collections::BTreeMap;

use serde::Serialize;
use warlock_resp::decimal;
use warlock_store::Pattern;

use super::json;
use crate::api::shared::Shared;
use crate::client::commands::call::{Call, Outcome};
use crate::client::state::watch::Watch;
use crate::health::remedies;
use crate::statistics::history::STEPS;
use crate::statistics::journal::Entry;
use crate::statistics::report::Report;
use crate::status::{EtcdStatus, NodeStatus, State, Status};

/// A wall clock that is off by so many milliseconds is a problem.
const CLOCK_OFF_MS: u64 = 1000;

/// The reply to `WARLOCK OVERVIEW`. Its JSON form is a public interface.
#[derive(Serialize)]
struct Overview<'a> {
    node: u16,
    /// The fewest failures that any member counts on; each sees only its own links.
    survives: Option<u32>,
    status: &'a Status,
    problems: Vec<Problem>,
    reports: BTreeMap<u16, Report>,
    locks: Locks,
    #[serde(skip_serializing_if = "Option::is_none")]
    etcd: Option<EtcdStatus>,
    events: Vec<Entry>,
}

#[derive(Serialize)]
struct Problem {
    node: Option<u16>,
    reason: String,
    remedy: &'static str,
}

#[derive(Serialize)]
struct Locks {
    held: u64,
    waiting: u64,
    sessions: u64,
    longest_wait_ms: u64,
    /// The parts of `held` and `waiting` that are of etcd clients.
    etcd_held: u64,
    etcd_waiting: u64,
}

pub(super) fn overview(call: &mut Call<'_>) -> Outcome {
    let (shared, now, status) = (call.node.shared, call.node.now, call.node.status());
    let activity = &shared.counters.activity;
    let mut reports = activity.peers.lock().want(now);
    reports.retain(|id, _| status.nodes.iter().any(|it| it.id == *id && it.state != State::Down));
    reports.insert(status.local, Report::of(shared));
    let counted_on = status.voters().filter_map(|it| reports.get(&it.id)?.survives).min();
    let survives = status.survives().map(|own| own.min(counted_on.unwrap_or(own)));
    let counts = shared.lock_counts();
    let [etcd_held, etcd_waiting] = activity.locks.etcd_counts();
    let locks = Locks {
        held: counts.held,
        waiting: counts.waiting,
        sessions: counts.sessions,
        longest_wait_ms: shared.longest_lock_wait(now).millis(),
        etcd_held,
        etcd_waiting,
    };
    let mut problems = problems(&status, &shared.warnings());
    problems.extend(shared.certificate_notices(&status).into_iter().map(|notice| Problem {
        node: notice.node.or(Some(status.local)),
        reason: notice.message,
        remedy: remedies::CERTIFICATE,
    }));
    problems.extend(limit_problems(shared, &reports));
    let watches = reports.values().map(|it| it.etcd_watches).sum();
    let etcd = shared.etcd_status().map(|own| EtcdStatus { watches, ..own });
    if etcd.is_some_and(|it| it.importing) {
        let (reason, remedy) = (EtcdStatus::IMPORTING.to_owned(), EtcdStatus::IMPORT_REMEDY);
        problems.push(Problem { node: None, reason, remedy });
    }
    let events = activity.journal.lock().entries(now);
    json(
        &Overview {
            node: status.local,
            survives,
            status: &status,
            problems,
            reports,
            locks,
            etcd,
            events,
        },
        call,
    )
}

fn problems(status: &Status, warnings: &[&str]) -> Vec<Problem> {
    let vacancy = status.unready.as_deref().filter(|_| status.master.is_none());
    let vacancy = vacancy.map(|reason| (reason, remedies::NO_MASTER));
    let lease = status.lease.too_short.as_ref().map(|it| (&it.reason[..], remedies::SHORT_LEASE));
    let open = warnings.iter().map(|warning| (*warning, remedies::OPEN));
    let general =
        |(reason, remedy): (&str, _)| Problem { node: None, reason: reason.to_owned(), remedy };
    let of_nodes = status.nodes.iter().flat_map(problems_of);
    vacancy
        .map(general)
        .into_iter()
        .chain(of_nodes)
        .chain(lease.into_iter().chain(open).map(general))
        .collect()
}

fn problems_of(node: &NodeStatus) -> impl Iterator<Item = Problem> {
    let trouble = node.trouble.as_ref().map(|it| (it.to_string(), it.remedy));
    let is_told = trouble.as_ref().is_some_and(|(_, remedy)| *remedy == remedies::DISK_FULL);
    let disk = (node.disk_full && !is_told)
        .then(|| ("its disk is nearly full".to_owned(), remedies::DISK_FULL));
    let memory = node.memory_full.then(|| ("its memory is full".to_owned(), remedies::MEMORY_FULL));
    let clock = node.clock_ahead_ms.filter(|ms| ms.unsigned_abs() >= CLOCK_OFF_MS).map(|ms| {
        let side = if ms < 0 { "behind" } else { "ahead" };
        (format!("its wall clock is {} s {side}", ms.unsigned_abs() / 1000), remedies::CLOCK)
    });
    let all = [trouble, disk, memory, clock].into_iter().flatten();
    all.map(|(reason, remedy)| Problem { node: Some(node.id), reason, remedy })
}

/// The limits of the cluster and of each member that are nine tenths used.
fn limit_problems(shared: &Shared, reports: &BTreeMap<u16, Report>) -> Vec<Problem> {
    let mut limits = shared.near_limits();
    limits.retain(|it| it.node.is_none());
    let of_nodes = reports.values().flat_map(|it| &it.usage).flat_map(|it| &it.limits);
    let near = limits.iter().chain(of_nodes.filter(|it| it.is_near()));
    near.map(|it| Problem { node: None, reason: it.to_string(), remedy: remedies::LIMIT }).collect()
}

pub(super) fn usage(call: &mut Call<'_>) -> Outcome {
    json(&call.node.shared.usage(), call)
}

pub(super) fn history(call: &mut Call<'_>) -> Outcome {
    let step = match call.args.next() {
        Ok(word) => decimal::parse(word).and_then(|it| u64::try_from(it).ok()),
        Err(_) => Some(STEPS[0]),
    };
    call.args.end()?;
    let (history, now) = (&call.node.shared.counters.activity.history, call.node.now);
    let points = step.and_then(|step| history.lock().points(step, now));
    json(&points.ok_or("ERR the step is 1 or 20 seconds")?, call)
}

pub(super) fn watch(call: &mut Call<'_>) -> Outcome {
    if call.is_in_transaction() {
        return Err("ERR WARLOCK WATCH is not allowed in a transaction".into());
    }
    let pattern = Pattern::parse(call.args.next()?).ok_or("ERR the pattern is too long")?;
    let login = &call.connection.login;
    let account = login.access().users.share(login.user());
    let account = account.ok_or("NOAUTH Authentication required.")?;
    call.subscribers.set_watcher(call.connection.client.connection(), true, call.node.shared);
    call.connection.watch = Some(Box::new(Watch::new(pattern, account)));
    call.ok()
}
