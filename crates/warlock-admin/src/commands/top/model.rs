//! The newest answers of all nodes, and the sample that is made of them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use warlock_node::statistics::report::Report;

use super::poll::{Answer, Update};
use crate::cluster::health::{Health, Survey};
use crate::cluster::locks::Lock;
use crate::cluster::status::Status;

/// An older answer is not shown.
const FRESH: Duration = Duration::from_millis(2500);

const COMMANDS_MAX: usize = 20;

/// One moment of the cluster. Its JSON form is a public interface.
#[derive(Debug, Default, Serialize)]
pub(super) struct Sample {
    pub(super) cluster: String,
    /// The node whose status and events it has; `None` if no node answers.
    pub(super) node: Option<u16>,
    /// Since that node has answered.
    pub(super) age_ms: u64,
    pub(super) health: Option<Health>,
    pub(super) verdict: String,
    pub(super) master: Option<u16>,
    pub(super) nodes: Vec<NodeRow>,
    pub(super) lock_totals: Option<LockTotals>,
    /// Those with waiters, the longest waits first.
    pub(super) locks: Vec<Lock>,
    /// Why `locks` is empty, if the locks could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) locks_error: Option<String>,
    /// Of all nodes that answer, the busiest first.
    pub(super) commands: Vec<CommandRate>,
    /// The newest first.
    pub(super) events: Vec<Event>,
}

#[derive(Debug, Serialize)]
pub(super) struct NodeRow {
    pub(super) id: u16,
    pub(super) role: String,
    pub(super) state: String,
    pub(super) lag: Option<u64>,
    pub(super) report: Option<Report>,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct LockTotals {
    pub(super) held: u64,
    pub(super) waiting: u64,
    pub(super) sessions: u64,
    pub(super) longest_wait_ms: u64,
    /// The parts of `held` and `waiting` that are of etcd clients.
    #[serde(default)]
    pub(super) etcd_held: u64,
    #[serde(default)]
    pub(super) etcd_waiting: u64,
}

#[derive(Debug, Serialize)]
pub(super) struct CommandRate {
    pub(super) name: String,
    pub(super) per_second: f64,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Event {
    pub(super) ago_ms: u64,
    kind: String,
    pub(super) text: String,
}

#[derive(Debug, Default)]
pub(super) struct Model {
    answers: BTreeMap<u16, Answer>,
    locks: Option<Result<Vec<Lock>, String>>,
    /// The node whose view is shown. It changes only if it has to, so that the events stay.
    shown: Option<u16>,
}

impl Model {
    pub(super) fn note(&mut self, update: Update) {
        match update {
            Update::Node(answer) => self.note_node(*answer),
            Update::Locks(locks) => self.locks = Some(locks),
        }
    }

    pub(super) fn note_node(&mut self, answer: Answer) {
        let (node, master) = (answer.overview.node, answer.overview.master());
        let shown = self.shown.and_then(|id| self.answers.get(&id));
        // A node that has just died still has a recent answer, in which it is the master.
        let is_overtaken = shown.is_none_or(|it| {
            let known = it.overview.master();
            it.at.elapsed() > FRESH || (master.is_some() && master != known)
        });
        if is_overtaken {
            self.shown = Some(node);
        }
        self.answers.insert(node, answer);
    }

    /// The client addresses of the members.
    pub(super) fn addresses(&self) -> Vec<String> {
        let status = self.shown().and_then(status_of);
        status.into_iter().flat_map(|it| it.nodes).filter_map(|node| node.addr).collect()
    }

    /// Whether the locks have come, and the rates of every node that is up.
    pub(super) fn is_complete(&self) -> bool {
        let Some(status) = self.shown().and_then(status_of) else { return false };
        let has_rates = |id| self.answers.get(&id).is_some_and(|it| it.commands.is_some());
        self.locks.is_some() && status.nodes.iter().all(|it| it.is_down() || has_rates(it.id))
    }

    pub(super) fn sample(&self) -> Sample {
        let Some((shown, status)) = self.shown().and_then(|it| Some((it, status_of(it)?))) else {
            let verdict = "no node answers".to_owned();
            return Sample { locks_error: Some(verdict.clone()), verdict, ..Sample::default() };
        };
        let node = shown.overview.node;
        let is_up = |id| status.node(id).is_some_and(|it| !it.is_down());
        let fresh: Vec<&Answer> = self
            .answers
            .values()
            .filter(|it| it.at.elapsed() <= FRESH && is_up(it.overview.node))
            .collect();
        let report = |id| {
            let own = fresh.iter().find(|it| it.overview.node == id).unwrap_or(&shown);
            own.overview.reports.get(&id).cloned()
        };
        let nodes = status.nodes.iter().map(|it| NodeRow {
            id: it.id,
            role: it.role.name().to_owned(),
            state: it.state.name().to_owned(),
            lag: it.lag.filter(|_| !it.is_down()),
            report: report(it.id),
        });
        let (nodes, cluster, master) = (nodes.collect(), status.cluster.clone(), status.master);
        let others = fresh.iter().filter(|it| it.overview.node != node);
        let others = others.filter_map(|it| Some((it.overview.node, status_of(it)?))).collect();
        let survey = Survey::new(node, status, others);
        let (locks, locks_error) = match self.locks.clone() {
            _ if master.is_none() => (Vec::new(), Some("there is no master".to_owned())),
            Some(Ok(locks)) => (locks, None),
            Some(Err(error)) => (Vec::new(), Some(error)),
            None => (Vec::new(), Some("no answer yet".to_owned())),
        };
        Sample {
            cluster,
            node: Some(node),
            age_ms: u64::try_from(shown.at.elapsed().as_millis()).unwrap_or(u64::MAX),
            health: Some(survey.health()),
            verdict: survey.verdict(),
            master,
            nodes,
            lock_totals: shown.overview.locks,
            locks,
            locks_error,
            commands: busiest(&fresh),
            events: shown.overview.events.clone(),
        }
    }

    fn shown(&self) -> Option<&Answer> {
        self.answers
            .get(&self.shown?)
            .filter(|it| it.at.elapsed() <= FRESH + Duration::from_secs(1))
    }
}

fn status_of(answer: &Answer) -> Option<Status> {
    // Unlike `WARLOCK STATUS`, an overview does not say what reads rest on.
    let mut status = answer.overview.status.clone();
    status.as_object_mut()?.entry("reads").or_insert_with(|| "".into());
    Status::deserialize(status).ok()
}

fn busiest(answers: &[&Answer]) -> Vec<CommandRate> {
    let mut sums = BTreeMap::<&String, f64>::new();
    for (name, rate) in answers.iter().filter_map(|it| it.commands.as_ref()).flatten() {
        *sums.entry(name).or_default() += rate;
    }
    let rate = |(name, sum): (&String, f64)| CommandRate {
        name: name.clone(),
        per_second: (sum * 10.0).round() / 10.0,
    };
    let mut rates: Vec<_> = sums.into_iter().filter(|(_, sum)| *sum > 0.0).map(rate).collect();
    rates.sort_by(|one, other| other.per_second.total_cmp(&one.per_second));
    rates.truncate(COMMANDS_MAX);
    rates
}
