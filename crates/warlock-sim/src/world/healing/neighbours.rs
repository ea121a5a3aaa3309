//! A step of some runs: one user sends slow commands to the healthy cluster, and the
//! [scheduler](warlock_node::scheduler) has to keep its promises (S1 to S4).

use warlock_checkers::actors::SingleCall;
use warlock_checkers::check::Violation;
use warlock_paxos::Batch;
use warlock_resp::{RequestSpans, Value};
use warlock_store::entry::Entries;

use super::super::World;
use super::super::profile::{MILLISECOND, SECOND};
use super::super::queue::NodeIndex;
use super::super::stopwatch::{self, SLOW_COMMAND};

const LOGIN: &str = "AUTH reports any";
const REPORT: &str = "SUNIONSTORE week monday";
const RENEWAL: &str = "EVAL return\tredis.call('PEXPIRE','lease',9000) 0";

/// Connections that send a report at the same time.
const WORKERS: usize = 8;

/// Reports that a node may apply while a short request waits: the one that is in the log, and
/// those that follow their rests if the request is unlucky.
const REPORTS_AHEAD_MAX: usize = 3;

/// The reports of a job, and those that a slower node may apply while a request rests: the longest
/// rest, if they follow each other without a gap, and those ahead of it in the log.
const JOB_REPORTS: usize = 32;
const REPORTS_PER_REST_MAX: usize = 15 + REPORTS_AHEAD_MAX;

/// How long a reply may take, and how long accounts may take to return to zero.
const PATIENCE: u64 = 60 * SECOND;

/// How long reports take in virtual time, and when they were applied.
#[derive(Debug, Default)]
pub(in super::super) struct Reports {
    /// Zero outside this step.
    each: u64,
    /// The node that takes twice as long.
    slower: Option<NodeIndex>,
    /// The node and the time of each application.
    applied: Vec<(NodeIndex, u64)>,
    /// What the batch that a node has just begun takes beyond the usual time.
    pub(in super::super) extra: u64,
}

impl Reports {
    /// Takes note of a batch that a node is about to apply.
    pub(in super::super) fn note_batch(&mut self, index: NodeIndex, now: u64, batch: &Batch) {
        let mut spans = RequestSpans::default();
        self.extra = 0;
        self.set_stopwatch(index);
        for (_, commands) in batch.entries().filter(|_| self.each > 0) {
            let mut entries = Entries::new(commands);
            while let Some(Ok((_, request))) = entries.next(&mut spans) {
                if request.name() == SLOW_COMMAND.as_bytes() {
                    self.extra += self.each * self.slowness(index);
                    self.applied.push((index, now + self.extra));
                }
            }
        }
    }

    /// Gives the stopwatch the speed of the node that is about to apply a batch.
    pub(in super::super) fn set_stopwatch(&self, index: NodeIndex) {
        stopwatch::set_slowness(self.slowness(index));
    }

    fn slowness(&self, index: NodeIndex) -> u64 {
        if self.slower == Some(index) { 2 } else { 1 }
    }

    /// How many the node has applied while `call` waited for its reply.
    fn ahead_of(&self, call: &SingleCall, node: NodeIndex) -> usize {
        let waited = call.sent_ns..=call.outcome.as_ref().map_or(u64::MAX, |(_, at)| *at);
        self.applied.iter().filter(|it| it.0 == node && waited.contains(&it.1)).count()
    }
}

impl World {
    pub(super) fn share_the_log(&mut self) -> Result<(), Violation> {
        let Some(master) = self.serving().filter(|_| self.profile.has_neighbours) else {
            return Ok(());
        };
        let voting = Vec::from_iter(self.voting().into_iter().map(Self::index_of));
        let node = self.random.pick(&voting);
        self.counters.logs_shared += 1;
        // Commands may time out behind the reports.
        self.rest_end = self.time + 10 * PATIENCE;
        stopwatch::single_out(true);
        self.reports.each = 200 * MILLISECOND;
        self.report_alone(node)?;
        self.report_beside_others(node)?;
        if node != master {
            self.report_on_a_slower_node(master, node)?;
        }
        self.reports.each = self.random.pick(&[2500, 12_000]) * MILLISECOND;
        self.wait_through_a_report(master, node)?;
        self.reports.each = 0;
        Ok(())
    }

    /// S3: every permit is returned, and no request is left waiting.
    pub(super) fn settle_accounts(&mut self) -> Result<(), Violation> {
        for node in self.voting() {
            let is_settled = |world: &Self| {
                let it = &world.nodes[Self::index_of(node)];
                let now = it.clock.at(world.time);
                it.process.as_ref().is_none_or(|it| it.shared.scheduler.is_settled(now))
            };
            self.run_until(self.time + PATIENCE, is_settled)?;
            if !is_settled(self) {
                let sentence = format!("an account of {node} does not return to zero");
                return Err(Violation::liveness("scheduler", &[node], sentence));
            }
        }
        Ok(())
    }

    /// S2: a lone user is not paced.
    fn report_alone(&mut self, node: NodeIndex) -> Result<(), Violation> {
        let seats = [(); 3].map(|()| self.call(node, REPORT, 0));
        self.await_calls(&seats)?;
        let seat = self.call(node, "WARLOCK USAGE", 0);
        self.await_calls(&[seat])?;
        let Some((Value::Bulk(usage), _)) = &self.call_at(seat).outcome else { return Ok(()) };
        let usage = String::from_utf8_lossy(usage);
        let mut counts = usage.split("\"paced\":").skip(1);
        let is_paced = counts.any(|it| !it.starts_with('0')) && !self.profile.cast.has_users;
        self.require(!is_paced, node, "paces a user who is alone")
    }

    /// S1 to S3: short requests pass the reports that wait, and each connection keeps its order.
    fn report_beside_others(&mut self, node: NodeIndex) -> Result<(), Violation> {
        let renewal = format!("{LOGIN}; {RENEWAL}");
        for commands in ["ACL SETUSER reports on nopass ~* +@all", "SET visits 1", &renewal] {
            let seat = self.call(node, commands, 0);
            if !self.await_calls(&[seat])? {
                return Ok(());
            }
        }
        let report = format!("{LOGIN}; {REPORT}; ECHO last");
        let workers = [(); WORKERS].map(|()| self.call(node, &report, 0));
        let short = [&renewal, "SESSION.RENEW 1", "INCR visits"].into_iter().cycle().zip(1..=18);
        let probes = Vec::from_iter(short.map(|(it, n)| self.call(node, it, n * 50 * MILLISECOND)));
        self.await_calls(&[&workers[..], &probes].concat())?;
        for call in probes.iter().map(|seat| self.call_at(*seat)) {
            let (count, command) = (self.reports.ahead_of(call, node), &call.command);
            let fault = format!("lets `{command}` wait for {count} reports");
            self.require(count <= REPORTS_AHEAD_MAX, node, &fault)?;
        }
        let is_overtaken =
            |seat: &usize| matches!(self.call_at(*seat).earlier[..], [_, Value::Bulk(_)]);
        self.require(!workers.iter().any(is_overtaken), node, "answers ahead of a delayed request")
    }

    /// S3: a request on a node of half the speed gets its turn while its user's job runs elsewhere.
    fn report_on_a_slower_node(
        &mut self,
        master: NodeIndex,
        node: NodeIndex,
    ) -> Result<(), Violation> {
        self.reports.slower = Some(node);
        let job = [LOGIN].into_iter().chain([REPORT; JOB_REPORTS]).collect::<Vec<_>>().join("; ");
        let seats = [
            self.call(master, &format!("INCR visits; {job}"), 0),
            self.call(node, &format!("{LOGIN}; {REPORT}"), 2 * SECOND),
        ];
        // The job takes half a minute, and none of its reports may be left for the next step.
        self.await_calls(&seats[..1])?;
        let have_succeeded = self.await_calls(&seats)?;
        self.reports.slower = None;
        let count = self.reports.ahead_of(self.call_at(seats[1]), node);
        let fault = format!("lets a request rest for {count} reports of a faster node");
        self.require(count <= REPORTS_PER_REST_MAX || !have_succeeded, node, &fault)
    }

    /// S4: a slow step beside an open offer ends no wait and no subscription.
    fn wait_through_a_report(
        &mut self,
        master: NodeIndex,
        node: NodeIndex,
    ) -> Result<(), Violation> {
        self.run_until(self.time + 5 * SECOND, |_| false)?;
        let subscription = SingleCall::new("SUBSCRIBE done".to_owned(), self.time).and_a_push();
        let waiters = [self.seat_call(subscription.at(node)), self.call(node, "BLPOP jobs 0", 0)];
        self.run_until(self.time + 5 * SECOND, |_| false)?;
        if waiters.iter().any(|seat| self.call_at(*seat).outcome.is_some()) {
            return Ok(());
        }
        self.call(master, &format!("RPUSH jobs a; {REPORT}"), 0);
        self.run_until(self.time + 3 * self.reports.each, |_| false)?;
        let fault = "ends a wait or a subscription for a slow step";
        self.require(self.call_at(waiters[0]).outcome.is_none(), node, fault)?;
        let news = self.call(master, "PUBLISH done a; RPUSH jobs a", 0);
        let (is_sent, are_served) = (self.await_calls(&[news])?, self.await_calls(&waiters)?);
        // A node with little memory for replies dismisses its subscribers at a message.
        self.require(are_served || !is_sent || self.profile.has_local_limits, node, fault)
    }

    /// Has a new client send commands to a node, so much later.
    fn call(&mut self, node: NodeIndex, commands: &str, later: u64) -> usize {
        self.seat_call(SingleCall::new(commands.to_owned(), self.time + later).at(node))
    }

    /// Waits for the calls, and returns whether all have succeeded.
    fn await_calls(&mut self, seats: &[usize]) -> Result<bool, Violation> {
        let are_over = |world: &Self| seats.iter().all(|it| world.call_at(*it).outcome.is_some());
        self.run_until(self.time + PATIENCE, are_over)?;
        let is_error = |value: &Value| matches!(value, Value::Error(_));
        Ok(seats.iter().map(|seat| self.call_at(*seat)).all(|call| {
            call.outcome.as_ref().is_some_and(|it| !is_error(&it.0))
                && !call.earlier.iter().any(is_error)
        }))
    }

    fn require(&self, holds: bool, index: NodeIndex, fault: &str) -> Result<(), Violation> {
        let id = self.nodes[index].id;
        if holds {
            Ok(())
        } else {
            Err(Violation::liveness("scheduler", &[id], format!("{id} {fault}")))
        }
    }
}
