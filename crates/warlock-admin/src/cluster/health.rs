//! Judges a cluster from the reports of its nodes: whether it serves, and which failures it
//! survives.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::iter;

use serde::Serialize;
use warlock_errors::texts::NO_MASTER;
use warlock_node::status::{Role, ShortLease, State, Trouble};
use warlock_resp::text::escape;

use super::status::{CertificateNotice, Node, Status};
use crate::output::{failures, known};

/// No cluster has more voters.
const VOTERS_MAX: usize = 7;

const SILENT: &str = "it gives this machine no answer at";

const KILLED_IMPORT: &str = "an import has not finished, so keys and TTLs may be wrong: \
    import again with --replace, or into an emptied cluster";

/// The state of a cluster, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Health {
    Healthy,
    /// It serves, but a voter is missing or has a problem, the lease is too short for a link, or a
    /// certificate has expired.
    Degraded,
    /// It has no master.
    Stopped,
}

/// The status according to the node that was asked, and according to the others that replied.
#[derive(Debug)]
pub(crate) struct Survey {
    asked: u16,
    status: Status,
    others: Vec<(u16, Status)>,
    /// Whether the data is from an import that has ended without finishing.
    pub(crate) has_killed_import: bool,
}

impl Survey {
    pub(crate) fn new(asked: u16, mut status: Status, others: Vec<(u16, Status)>) -> Self {
        // Only a node itself knows that it waits for a command or for its backing Redis.
        for node in status.nodes.iter_mut().filter(|node| node.is_healthy()) {
            let own = others.iter().find(|(id, _)| *id == node.id);
            node.trouble = own.and_then(|(id, report)| report.node(*id)?.trouble.clone());
        }
        // It also knows best whether its read lease is still valid.
        for node in &mut status.nodes {
            let own = others.iter().find(|(id, _)| *id == node.id);
            if let Some(own) = own.and_then(|(id, report)| report.node(*id)) {
                node.read_lease = node.local_reads && own.read_lease;
            }
        }
        for node in &mut status.nodes {
            let own = others.iter().find(|(id, _)| *id == node.id).map(|(_, it)| &it.rollback);
            node.rollback =
                own.or((node.id == asked).then_some(&status.rollback)).cloned().flatten();
        }
        if let Some((_, report)) = others.iter().find(|(id, _)| Some(*id) == status.master) {
            status.reads.clone_from(&report.reads);
        }
        // A node measures only its own links.
        let findings = iter::once(&status).chain(others.iter().map(|(_, report)| report));
        let findings = findings.filter_map(|it| it.lease.as_ref()?.too_short.as_ref());
        let worst = findings.min_by_key(|it| Reverse(it.needed_ms)).cloned();
        if let Some(lease) = &mut status.lease {
            lease.too_short = worst;
        }
        status.certificates.iter_mut().filter(|it| it.node == 0).for_each(|it| it.node = asked);
        for (node, report) in &others {
            let notices = report.certificates.iter().filter(|it| it.node == 0).cloned();
            status.certificates.extend(notices.map(|it| CertificateNotice { node: *node, ..it }));
            status.limits.extend(report.limits.iter().filter(|it| it.node.is_some()).cloned());
        }
        status.certificates.sort_by_key(|it| it.node);
        Self { asked, status, others, has_killed_import: false }
    }

    /// Notes a node that could not be asked, because its certificate was refused.
    pub(crate) fn note_refused_certificate(&mut self, node: u16, message: String) {
        let kind = "tls.cert_file".to_owned();
        self.status.certificates.push(CertificateNotice { node, kind, is_unusable: true, message });
    }

    /// Notes a node whose client port gave no answer, whatever its peers still believe.
    pub(crate) fn note_silence(&mut self, id: u16) {
        let reports = iter::once(&mut self.status).chain(self.others.iter_mut().map(|(_, it)| it));
        for node in reports.flat_map(|it| &mut it.nodes).filter(|it| it.id == id && it.is_healthy())
        {
            let reason = format!("{SILENT} {}", known(&node.addr));
            node.state = State::Faulty;
            node.trouble = Some(Trouble { reason, is_refused: false, lasts_ms: None, remedy: "" });
        }
    }

    /// A line for each such node.
    pub(crate) fn silences(&self) -> impl Iterator<Item = String> {
        let reasons =
            self.status.nodes.iter().filter_map(|it| Some((it.id, &it.trouble.as_ref()?.reason)));
        reasons.filter(|(_, it)| it.starts_with(SILENT)).map(|(id, it)| format!("n{id}: {it}"))
    }

    /// The nodes with a certificate that clients or peers refuse.
    fn uncertified(&self) -> BTreeSet<u16> {
        self.status.certificates.iter().filter(|it| it.is_unusable).map(|it| it.node).collect()
    }

    /// The report of the node that was asked.
    pub(crate) const fn status(&self) -> &Status {
        &self.status
    }

    /// All reports, that of the node that was asked first.
    pub(crate) fn reports(&self) -> impl Iterator<Item = &Status> + Clone {
        iter::once(&self.status).chain(self.others.iter().map(|(_, status)| status))
    }

    /// The report of `node`, if it replied.
    pub(crate) fn report_of(&self, node: u16) -> Option<&Status> {
        let other = self.others.iter().find(|(id, _)| *id == node).map(|(_, status)| status);
        if node == self.asked { Some(&self.status) } else { other }
    }

    /// The link that needs the longest lease, if the lease is too short for any.
    pub(crate) fn short_lease(&self) -> Option<&ShortLease> {
        self.status.lease.as_ref()?.too_short.as_ref()
    }

    pub(crate) fn health(&self) -> Health {
        match self.status.master {
            None => Health::Stopped,
            Some(_) if self.status.is_misplaced() => Health::Degraded,
            Some(_) if self.lacks_voter() || self.voters().any(Node::is_full) => Health::Degraded,
            Some(_) if self.short_lease().is_some() || !self.uncertified().is_empty() => {
                Health::Degraded
            }
            Some(_) if self.status.limits.iter().any(|it| it.full) => Health::Degraded,
            Some(_) if self.has_killed_import => Health::Degraded,
            Some(_) => Health::Healthy,
        }
    }

    /// One line on whether the cluster serves, how many nodes may fail, and what to do.
    pub(crate) fn verdict(&self) -> String {
        if let Some(reason) = &self.status.unready {
            return match (self.status.master, reason.strip_prefix(NO_MASTER)) {
                (None, Some(reason)) => format!("stopped: {reason}"),
                _ => format!("not ready: {reason}"),
            };
        }
        if let Some(full) = self.write_obstacle(None) {
            // Full memory still admits renewals, deletions, and the locks that fit their reserve.
            let writing = self.voters().filter(|node| node.is_healthy() && !node.disk_full).count();
            let refused = if writing > self.voters().count() / 2 { "new data" } else { "writes" };
            return format!("takes no {refused}: {full}");
        }
        let survives = failures(self.tolerance().into());
        let cuts = self.cuts();
        let is_cut_off = |node: &Node| {
            node.is_down() && cuts.contains(&(node.id.min(self.asked), node.id.max(self.asked)))
        };
        let is_ailing = |node: &&Node| (!node.is_healthy() || node.is_full()) && !is_cut_off(node);
        let links =
            cuts.iter().map(|(one, other)| format!("n{one} and n{other} are not connected"));
        let mut problems: Vec<String> =
            self.voters().filter(is_ailing).map(problem).chain(links).collect();
        if problems.is_empty() {
            let behind = self.voter_ids().filter(|node| self.misses_master(*node));
            problems.extend(behind.map(|node| format!("n{node} does not know the master yet")));
        }
        problems
            .extend(self.uncertified().iter().map(|it| format!("renew the certificate of n{it}")));
        let full = self.status.limits.iter().filter(|it| it.full);
        problems.extend(full.map(|it| format!("{} is reached", escape(it.title()))));
        problems.extend(self.has_killed_import.then(|| KILLED_IMPORT.to_owned()));
        if let Some(found) = self.short_lease() {
            problems.push(found.reason.clone());
            // A voter that is too far away answers, but may be no help in an election.
            let survives = if found.only_read_leases {
                format!(", survives {survives}")
            } else {
                String::new()
            };
            return format!("degraded{survives}: {}", problems.join(", "));
        }
        match problems.is_empty() {
            true => format!("healthy, survives {survives}"),
            false => format!("degraded, survives {survives}: {}", problems.join(", ")),
        }
    }

    /// Whether the nodes `left` could elect a master: one of them is connected to a majority of
    /// `voters`, itself included.
    pub(crate) fn can_elect(&self, left: &[u16], voters: usize) -> bool {
        let reached =
            |master: u16| left.iter().filter(|node| self.are_connected(master, **node)).count();
        left.iter().any(|master| reached(*master) > voters / 2)
    }

    /// Whether the cluster would serve as before if `node` stopped.
    pub(crate) fn can_spare(&self, node: u16) -> bool {
        let takes_writes =
            self.write_obstacle(Some(node)).is_none() || self.write_obstacle(None).is_some();
        let left: Vec<u16> = self.voter_ids().filter(|voter| *voter != node).collect();
        self.can_elect(&left, self.voters().count()) && takes_writes
    }

    /// Why too few voters can accept writes that need space, not counting the node `without`.
    pub(crate) fn write_obstacle(&self, without: Option<u16>) -> Option<String> {
        let others = || self.voters().filter(|node| Some(node.id) != without);
        let able = others().filter(|node| node.is_healthy() && !node.is_full()).count();
        // Nodes whose disks are full or hang still respond, so the master keeps its lease.
        let unable = others().filter(|node| node.is_full() || node.state == State::Faulty);
        let unable: Vec<String> = unable.map(problem).collect();
        (!unable.is_empty() && able <= self.voters().count() / 2).then(|| unable.join(", "))
    }

    /// Whether a voter is missing, or a voter or a link has a problem.
    pub(crate) fn lacks_voter(&self) -> bool {
        let is_whole = |one: u16| self.voter_ids().all(|other| self.are_connected(one, other));
        !self.voter_ids().all(is_whole)
    }

    fn voters(&self) -> impl Iterator<Item = &Node> {
        self.status.nodes.iter().filter(|node| node.role != Role::Observer)
    }

    fn voter_ids(&self) -> impl Iterator<Item = u16> {
        self.voters().map(|node| node.id)
    }

    /// Whether two nodes see each other as healthy, and both know the master. A node that did not
    /// reply is assumed to see the same as the node that was asked.
    fn are_connected(&self, one: u16, other: u16) -> bool {
        let sees = |node: u16, peer: u16| {
            self.report_of(node).unwrap_or(&self.status).node(peer).is_some_and(Node::is_healthy)
        };
        let serves = |node: u16| !self.misses_master(node);
        sees(one, other) && sees(other, one) && serves(one) && serves(other)
    }

    /// Whether `node` reports no master, although the node that was asked knows one.
    fn misses_master(&self, node: u16) -> bool {
        self.status.master.is_some() && self.report_of(node).is_some_and(|it| it.master.is_none())
    }

    /// How many nodes may fail, whichever they are, without affecting the service.
    fn tolerance(&self) -> u32 {
        let usable = self.voters().filter(|node| !node.is_full());
        let usable: Vec<u16> = usable.map(|node| node.id).take(VOTERS_MAX).collect();
        // Each bit of `failed` stands for one node.
        let stops = |failed: &u32| {
            let is_left = |index: &usize| failed & (1 << index) == 0;
            let left: Vec<u16> = (0..usable.len()).filter(is_left).map(|it| usable[it]).collect();
            !self.can_elect(&left, self.voters().count())
        };
        let fatal = (0..1 << usable.len()).filter(stops).map(u32::count_ones).min();
        fatal.unwrap_or(0).saturating_sub(1)
    }

    /// The pairs of voters that are both running but not connected.
    fn cuts(&self) -> Vec<(u16, u16)> {
        let runs = |id: &u16| self.reports().filter_map(|it| it.node(*id)).any(|it| !it.is_down());
        let misses = |node: u16, peer: u16| {
            self.report_of(node).and_then(|it| it.node(peer)).is_some_and(Node::is_down)
        };
        let running: Vec<u16> = self.voter_ids().filter(runs).collect();
        let pairs = running.iter().flat_map(|one| running.iter().map(move |other| (*one, *other)));
        let is_cut = |(one, other): &(u16, u16)| {
            one < other && (misses(*one, *other) || misses(*other, *one))
        };
        pairs.filter(is_cut).collect()
    }
}

/// What is wrong with a node, or what to do about it, in a few words.
fn problem(node: &Node) -> String {
    let id = node.id;
    match node.state {
        State::Down if node.is_refused() => format!("see why n{id} is not connected"),
        State::Down => format!("start n{id}"),
        State::Up if node.disk_full => format!("disk full on n{id}"),
        State::Up if node.memory_full => format!("memory full on n{id}"),
        State::Up => format!("something is wrong with n{id}"),
        state @ (State::Recovering | State::Faulty) => format!("n{id} is {}", state.name()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A report of three nodes, of which some have full disks and some are down.
    fn status(full: &[u16], down: &[u16]) -> Status {
        let node = |id: u16| {
            let role = if id == 1 { "master" } else { "follower" };
            let state = if down.contains(&id) { "down" } else { "up" };
            json!({
                "id": id, "addr": "", "peer": "", "role": role,
                "state": state, "applied": 1, "lag": 0, "disk_full": full.contains(&id),
                "version": "0.1.0",
            })
        };
        let nodes: Vec<_> = (1..=3).map(node).collect();
        let status =
            json!({ "cluster": "test", "view": 1, "master": 1, "reads": "lease", "nodes": nodes });
        serde_json::from_value(status).unwrap()
    }

    fn with_full(full: &[u16]) -> Survey {
        Survey::new(1, status(full, &[]), Vec::new())
    }

    #[test]
    fn a_node_is_needed_if_the_others_could_take_no_writes() {
        assert!((1..=3).all(|node| with_full(&[]).can_spare(node)));
        assert!(!with_full(&[2]).can_spare(1), "one node with free space is no majority");
        assert!(with_full(&[2]).can_spare(2));
        assert!(with_full(&[2, 3]).can_spare(2), "it takes none anyway");
    }

    #[test]
    fn a_master_whose_writes_no_majority_confirms_takes_none() {
        let mut survey = with_full(&[]);
        survey.status.nodes[2].state = State::Faulty;
        assert_eq!(survey.verdict(), "degraded, survives no failure: n3 is faulty");
        survey.status.nodes[1].state = State::Down;
        assert_eq!(survey.verdict(), "takes no writes: n3 is faulty");
    }

    #[test]
    fn a_voter_that_does_not_answer_is_not_healthy_whatever_its_peers_say() {
        let mut survey = Survey::new(2, status(&[], &[]), vec![(3, status(&[], &[]))]);
        survey.note_silence(1);
        assert_eq!(survey.verdict(), "degraded, survives no failure: n1 is faulty");
        assert_eq!([1, 2, 3].map(|node| survey.can_spare(node)), [true, false, false]);
    }

    #[test]
    fn full_memory_refuses_only_new_data() {
        let mut survey = with_full(&[2]);
        survey.status.nodes[0].memory_full = true;
        assert_eq!(survey.verdict(), "takes no new data: memory full on n1, disk full on n2");
        survey.status.nodes[2].state = State::Down;
        assert_eq!(survey.verdict(), "takes no writes: memory full on n1, disk full on n2");
    }

    #[test]
    fn a_trouble_that_only_its_node_knows_is_in_the_verdict() {
        let mut own = status(&[], &[]);
        own.nodes[2].trouble = serde_json::from_value(json!({ "reason": "it waits" })).unwrap();
        let survey = Survey::new(1, status(&[], &[]), vec![(3, own)]);
        assert_eq!(survey.verdict(), "degraded, survives no failure: something is wrong with n3");
        assert!(!survey.can_spare(2));
    }

    #[test]
    fn a_lease_that_is_too_short_for_any_node_is_not_healthy() {
        let with = |too_short| {
            let lease = json!({
                "length_ms": 500, "source": "settings", "wished_by": [1], "heartbeat_ms": 100,
                "setting_ms": 500, "too_short": too_short,
            });
            Status { lease: serde_json::from_value(lease).unwrap(), ..status(&[], &[]) }
        };
        let far = json!({
            "node": 2, "round_trip_ms": 440, "needed_ms": 1800, "only_read_leases": false,
            "reason": "too far",
        });
        let survey = Survey::new(1, with(json!(null)), vec![(3, with(far))]);
        assert_eq!(survey.health(), Health::Degraded);
        assert_eq!(survey.verdict(), "degraded: too far");
    }

    #[test]
    fn a_node_that_does_not_know_the_master_is_not_healthy() {
        let joining = Status { master: None, ..status(&[], &[]) };
        let survey = Survey::new(1, status(&[], &[]), vec![(3, joining)]);
        assert_eq!(survey.health(), Health::Degraded);
        let verdict = "degraded, survives no failure: n3 does not know the master yet";
        assert_eq!(survey.verdict(), verdict);
    }

    #[test]
    fn a_node_is_needed_if_the_others_do_not_hear_each_other() {
        let cut = "degraded, survives no failure: n1 and n3 are not connected";
        for index in 0..3 {
            let down = [vec![3], vec![], vec![1]];
            let mut all: Vec<_> = (1..).zip(&down).map(|(id, it)| (id, status(&[], it))).collect();
            let (asked, status) = all.remove(index);
            let mut survey = Survey::new(asked, status, Vec::new());
            assert_eq!(survey.can_spare(2), asked == 2, "it knows only what it sees itself");
            survey.others = all;
            assert_eq!([1, 2, 3].map(|node| survey.can_spare(node)), [true, false, true]);
            assert_eq!(survey.verdict(), cut);
        }
        let alone = Survey::new(1, status(&[], &[3]), vec![(2, status(&[], &[3]))]);
        assert_eq!(alone.verdict(), "degraded, survives no failure: start n3");
    }
}
