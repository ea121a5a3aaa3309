//! Connects client actors and [people](crate::users) to the nodes, in the runs
//! that have any.
//!
//! To a node they are ordinary clients, numbered after the others.

use bytes::Bytes;
use warlock_checkers::actors::etcd::Calls;
use warlock_checkers::actors::{Actor, HolderLog, Journal, Pace, Phase, Role, SingleCall, Step};
use warlock_checkers::check::Violation;
use warlock_checkers::ledger::{Act, Answer, Ledger, Request};
use warlock_checkers::random::Random;

use super::World;
use super::players::Player;
use super::profile::{FaultProfile, LONG_COMMAND, MICROSECOND, MILLISECOND, SECOND};
use super::queue::{Event, NodeIndex};
use crate::users::{Duty, Person};

/// Tells the source that all of this is drawn from apart.
const SALT: u64 = 0xa0d1_e9ce;

/// Bytes that the data may take where keys are evicted: several times what the others need.
const MEMORY_MAX: u64 = 100_000;

/// After so long in a healthy cluster a client that has gone is out of the state: its node was
/// dialled again and has repeated its cancellation, or the master has missed that node.
const FORGOTTEN_AFTER: u64 = 2 * SECOND;

/// How long it may take to serve all who wait and to empty the queues.
const CLOSE: u64 = 30 * SECOND;

/// Which actors a run has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cast {
    pub(super) has_queues: bool,
    has_messages: bool,
    has_feed: bool,
    pub(super) has_locks: bool,
    pub(super) has_users: bool,
    has_etcd: bool,
    /// The history of the etcd keys outgrows its budget.
    overflows: bool,
    pub(super) has_eviction: bool,
    /// A node that lags needs a snapshot, and has it before it gives its clients up.
    pub(super) has_short_log: bool,
    quiet_per_mille: u64,
    think: u64,
    stay: u64,
}

/// The actors, and their connections.
pub(super) struct ClientActors {
    random: Random,
    seats: Vec<Seat>,
    /// Every connection that there has been: a node may hear late of the end of one.
    lines: Vec<Line>,
    pub(super) journal: Journal,
    ledger: Ledger,
}

struct Seat {
    actor: Player,
    line: Option<u32>,
    /// When it is woken next.
    woken_at: u64,
}

struct Line {
    node: NodeIndex,
    /// The process that it is with, until that closes it.
    start: Option<u32>,
    /// When the latest bytes arrive at the node, and at the actor.
    last_to_node: u64,
    last_to_actor: u64,
}

impl Cast {
    /// Drawn from a source of its own: a run without actors is as if there were no such thing.
    pub(super) fn drawn(seed: u64) -> Self {
        let mut random = Random::new(seed ^ SALT);
        let (kind, quiet_per_mille) = (random.below(60), random.pick(&[0, 0, 20, 200]));
        Self {
            has_queues: kind < 6,
            has_messages: (4..10).contains(&kind),
            has_feed: kind >= 54,
            has_locks: (10..22).contains(&kind),
            has_users: (22..34).contains(&kind),
            has_eviction: (8..10).contains(&kind),
            quiet_per_mille,
            think: random.pick(&[60, 150, 150, 400]) * MILLISECOND,
            stay: random.pick(&[1, 4, 60]) * SECOND,
            has_short_log: !(34..54).contains(&kind) && !random.chance(600),
            ..Self::default()
        }
    }

    /// Clients of etcd keys in place of all others.
    pub(super) fn of_etcd(self, overflows: bool) -> Self {
        let Self { think, stay, has_short_log, .. } = self;
        let (think, stay) = (think.max(150 * MILLISECOND), stay.min(3 * SECOND));
        Self { has_etcd: true, overflows, think, stay, has_short_log, ..Self::default() }
    }

    /// Whether a full memory would remove what the checkers expect to find.
    pub(super) const fn has_history_or_cache(self) -> bool {
        self.has_feed || self.has_etcd || self.has_eviction
    }

    pub(super) const fn memory_max(self) -> u64 {
        if self.has_eviction { MEMORY_MAX } else { u64::MAX }
    }

    fn roles(self) -> Vec<Role> {
        let mut roles = Vec::new();
        if self.has_queues {
            roles.extend(Role::of_queues(self.quiet_per_mille));
        }
        if self.has_feed {
            roles.extend([[Role::Editor, Role::Follower]; 3].concat());
        }
        if self.has_messages {
            roles.extend(Role::of_messages());
        }
        if self.has_locks {
            roles.extend(Role::of_locks());
            roles.extend([Role::Sharer; 2]);
            roles.extend(Role::of_sessions());
        }
        roles.extend(self.has_eviction.then_some(Role::Hoarder));
        roles.extend((!roles.is_empty()).then_some(Role::Closer));
        if self.has_etcd {
            roles.extend([[Role::EtcdWriter, Role::EtcdFollower]; 2].concat());
        }
        roles
    }
}

impl ClientActors {
    pub(super) const fn is_empty(&self) -> bool {
        self.seats.is_empty()
    }

    pub(super) fn new(seed: u64, profile: &FaultProfile) -> Self {
        let Cast { think, stay, .. } = profile.cast;
        let patience_ns = profile.request_timeout + 1500 * MILLISECOND;
        let actor = |(number, role)| {
            let think_ns = if role == Role::Closer { 50 * MILLISECOND } else { think };
            // A section takes a holder several steps.
            let think_ns = if role == Role::Holder { think / 2 } else { think_ns };
            let pace = Pace { think_ns, stay_ns: stay, patience_ns };
            Player::Actor(Box::new(Actor::new(number, role, pace, seed)))
        };
        let pace = Pace { think_ns: think, stay_ns: stay.min(3 * SECOND), patience_ns };
        let person =
            |(number, duty)| Player::Person(Box::new(Person::new(number, duty, pace, seed)));
        let duties = if profile.cast.has_users { Duty::all() } else { Vec::new() };
        let actors = profile.cast.roles().into_iter().enumerate().map(actor);
        let players = actors.chain(duties.into_iter().enumerate().map(person));
        Self {
            random: Random::new(!seed ^ SALT),
            seats: players.map(|actor| Seat { actor, line: None, woken_at: u64::MAX }).collect(),
            ledger: Ledger::default(),
            lines: Vec::new(),
            journal: Journal {
                // A pop has no place yet when the write before it is answered, if it goes in parts,
                // is paused for a small budget, or waits for that reply under an old version.
                hides_places: profile.slow.long_command < LONG_COMMAND
                    || profile.has_local_limits
                    || profile.weights.upgrade > 0,
                has_close_reasons: true,
                keeps_streams: seed.is_multiple_of(2),
                holders: HolderLog::with_jobs(seed.is_multiple_of(3)),
                etcd: Calls::new(profile.cast.overflows),
                ..Journal::default()
            },
        }
    }

    /// When bytes arrive that are sent now, behind those that arrive at `last`.
    fn arrival(random: &mut Random, now: u64, last: &mut u64) -> u64 {
        *last = (now + 100 * MICROSECOND + random.around(200 * MICROSECOND)).max(*last + 1);
        *last
    }
}

impl World {
    /// The actor that a client is, if it is one.
    pub(super) const fn actor_of(&self, client: usize) -> Option<usize> {
        client.checked_sub(self.clients.len())
    }

    /// Has all actors begin.
    pub(super) fn seat_actors(&mut self) {
        (0..self.actors.seats.len()).for_each(|actor| self.follow(actor, Step::Rest));
    }

    /// Adds a client that makes one call, and returns its seat.
    pub(super) fn seat_call(&mut self, call: SingleCall) -> usize {
        let seat = self.actors.seats.len();
        let actor = Player::Call(Box::new(call));
        self.actors.seats.push(Seat { actor, line: None, woken_at: u64::MAX });
        self.follow(seat, Step::Rest);
        seat
    }

    pub(super) fn call_at(&self, seat: usize) -> &SingleCall {
        let Player::Call(call) = &self.actors.seats[seat].actor else {
            panic!("seat {seat} has no call")
        };
        call
    }

    /// Something may be due for an actor.
    pub(super) fn wake_actor(&mut self, actor: usize) {
        let ClientActors { seats, journal, ledger, .. } = &mut self.actors;
        if seats[actor].woken_at == self.time {
            seats[actor].woken_at = u64::MAX;
            let step = seats[actor].actor.step(self.time, journal, ledger);
            self.follow(actor, step);
        }
    }

    /// Does what an actor wants, and wakes it when it wants more.
    fn follow(&mut self, actor: usize, step: Step) {
        let (client, now) = (self.clients.len() + actor, self.time);
        let ClientActors { seats, lines, random, .. } = &mut self.actors;
        let seat = &mut seats[actor];
        let mut arrival =
            |line: u32| ClientActors::arrival(random, now, &mut lines[line as usize].last_to_node);
        match (step, seat.line) {
            (Step::Connect, _) => return self.connect_actor(actor),
            (Step::Send(bytes), Some(connection)) => {
                self.trace.mix_bytes(&bytes);
                self.trace.line(now, "actor", || format!("a{actor} asks {}", shown(&bytes)));
                let event = Event::ToNode { client, connection, bytes: bytes.into() };
                self.queue.push(arrival(connection), event);
            }
            (Step::HangUp, Some(connection)) => {
                seat.line = None;
                self.trace.line(now, "actor", || format!("a{actor} hangs up"));
                self.queue.push(arrival(connection), Event::NodeClosed { client, connection });
            }
            (Step::Rest, _) | (_, None) => {}
        }
        let due = seat.actor.due_ns().max(now);
        if due < seat.woken_at {
            seat.woken_at = due;
            self.queue.push(due, Event::Actor { actor });
        }
    }

    /// Actors know where the members are, more or less; in the end exactly.
    fn connect_actor(&mut self, actor: usize) {
        let wanted =
            if let Player::Call(call) = &self.actors.seats[actor].actor { call.node } else { None };
        let is_there = |it: &NodeIndex| self.nodes[*it].process.is_some() && self.is_member(*it);
        let node =
            wanted.filter(is_there).unwrap_or_else(|| self.actors.random.index(self.nodes.len()));
        let (sim_node, time) = (&self.nodes[node], self.time);
        let is_member = self.is_member(node) && !sim_node.is_replaced;
        let is_astray = !self.is_calm && self.actors.random.chance(100);
        if sim_node.process.is_none() || !(is_member || is_astray) {
            return self.follow(actor, Step::Rest);
        }
        let ClientActors { seats, lines, journal, ledger, .. } = &mut self.actors;
        seats[actor].line = Some(u32::try_from(lines.len()).expect("few connections"));
        lines.push(Line {
            node,
            start: Some(sim_node.start),
            last_to_node: time,
            last_to_actor: time,
        });
        self.trace.line(time, "actor", || format!("a{actor} connects with {}", sim_node.id));
        let step = seats[actor].actor.connected(sim_node.id.number(), time, journal, ledger);
        self.follow(actor, step);
    }

    /// The process that the connection of an actor is with, if that still has it.
    pub(super) fn node_of_line(&self, connection: u32) -> Option<NodeIndex> {
        let line = &self.actors.lines[connection as usize];
        (line.start == Some(self.nodes[line.node].start)).then_some(line.node)
    }

    /// A node sends bytes to an actor.
    pub(super) fn send_to_actor(&mut self, client: usize, connection: u32, bytes: &[u8]) {
        let ClientActors { lines, random, ledger, .. } = &mut self.actors;
        let node = &self.nodes[lines[connection as usize].node];
        if node.process.as_ref().is_some_and(|it| it.shared.status.lock().master.is_none()) {
            ledger.masterless.push((node.id.number(), self.time));
        }
        let at =
            ClientActors::arrival(random, self.time, &mut lines[connection as usize].last_to_actor);
        let bytes = Bytes::copy_from_slice(bytes);
        self.queue.push(at, Event::ToClient { client, connection, bytes });
    }

    /// A node closes the connection of an actor; says when that notices.
    pub(super) fn close_line(&mut self, connection: u32) -> u64 {
        let line = &mut self.actors.lines[connection as usize];
        line.start = None;
        ClientActors::arrival(&mut self.actors.random, self.time, &mut line.last_to_actor)
    }

    /// Bytes of its node reach an actor.
    pub(super) fn reach_actor(&mut self, actor: usize, connection: u32, bytes: &[u8]) {
        let ClientActors { seats, journal, ledger, .. } = &mut self.actors;
        if seats[actor].line == Some(connection) {
            self.trace.mix_bytes(bytes);
            self.trace.line(self.time, "actor", || format!("a{actor} gets {}", shown(bytes)));
            let (acknowledged, revision) = (ledger.acknowledged, journal.etcd.newest);
            let step = seats[actor].actor.receive(bytes, self.time, journal, ledger);
            self.follow(actor, step);
            if self.actors.ledger.acknowledged > acknowledged {
                self.prompt_players();
            } else if self.actors.journal.etcd.newest > revision {
                self.check_etcd_history();
                self.prompt_players();
            }
        }
    }

    /// Has clients act at once on a change of a user or of etcd keys.
    fn prompt_players(&mut self) {
        for seat in 0..self.actors.seats.len() {
            match &mut self.actors.seats[seat].actor {
                Player::Person(person) => person.prompt(self.time),
                Player::Actor(actor) => actor.prompt(self.time),
                Player::Call(_) => continue,
            }
            self.follow(seat, Step::Rest);
        }
    }

    /// An actor notices that its connection is closed.
    pub(super) fn actor_closed(&mut self, actor: usize, connection: u32) {
        let ClientActors { seats, journal, .. } = &mut self.actors;
        if seats[actor].line.take_if(|line| *line == connection).is_some() {
            self.trace.line(self.time, "actor", || format!("a{actor} loses its connection"));
            seats[actor].actor.closed(self.time, journal);
            self.follow(actor, Step::Rest);
        }
    }

    /// Tells the journal that the process of a node is about to end.
    pub(super) fn end_for_actors(&mut self, index: NodeIndex) {
        let node = &self.nodes[index];
        if node.process.is_some() {
            self.actors.journal.note_node_ended(node.id.number(), self.time);
        }
    }

    /// Lets the closer do its work in a cluster that has been healthy since `healthy`.
    pub(super) fn close_actors(&mut self, healthy: u64) -> Result<(), Violation> {
        if self.actors.seats.is_empty() {
            return Ok(());
        } else if self.profile.cast.has_etcd {
            return self.close_etcd();
        }
        let settled = healthy + FORGOTTEN_AFTER + self.profile.applying;
        self.run_until(settled.max(self.time), |_| false)?;
        self.actors.journal.note_settled(healthy, self.time);
        self.actors.journal.phase = Phase::Closing;
        let end = self.time + CLOSE;
        let has_users = self.profile.cast.has_users;
        let is_complete = |it: &ClientActors| match has_users {
            true => it.ledger.effects.is_some(),
            false => it.journal.is_complete(),
        };
        while self.time < end && !is_complete(&self.actors) {
            self.run_until(self.time + 50 * MILLISECOND, |_| false)?;
        }
        let bound = crate::judge::ttl_bound(&self.time_losses, Self::RHO_PER_MILLE);
        if has_users {
            self.count_people();
            return warlock_checkers::check::judge_ledger(&self.actors.ledger, &bound);
        }
        self.count_actors();
        self.actors.journal.refuses_late = !self.has_frozen && self.profile.weights.upgrade == 0;
        warlock_checkers::check::judge_journal(&self.actors.journal, &bound)
    }

    fn count_people(&mut self) {
        let (ledger, counters) = (&self.actors.ledger, &mut self.counters);
        counters.users_changed = ledger.acknowledged;
        for request @ Request { act, answer, .. } in &ledger.requests {
            let (is_login, is_denied) = (matches!(act, Act::LogIn(_)), *answer == Answer::Denied);
            let has_user = ledger.login_of(request).is_some();
            counters.served_to_users += u64::from(has_user && *answer == Answer::Served);
            counters.logins_denied += u64::from(is_denied && is_login);
            counters.requests_denied += u64::from(is_denied && !is_login);
            counters.heard_by_users += u64::from(has_user && matches!(act, Act::Hear(_)));
            if let Some((login, _)) = ledger.login_of(request)
                && matches!(act, Act::Move | Act::Await)
            {
                let mut changes = ledger.users[login.user].iter();
                let span = request.began_ns + 10 * MILLISECOND..request.ended_ns;
                let has_met_change = changes.any(|it| span.contains(&it.sent_ns));
                counters.waits_revoked += u64::from(is_denied && has_met_change);
                counters.user_waits_timed_out += u64::from(*answer == Answer::Fruitless);
            }
        }
    }

    fn count_actors(&mut self) {
        let (tally, counters) = (self.actors.journal.tally(), &mut self.counters);
        counters.popped = tally.popped;
        counters.delivered_in_group = tally.delivered;
        counters.wait_timed_out = tally.timed_out;
        counters.wait_unblocked = tally.unblocked;
        counters.pop_uncertain = tally.uncertain;
        let readings = self.actors.journal.readings.iter();
        counters.feed_entries_read = readings.clone().map(|it| it.entries.len() as u64).sum();
        counters.feed_positions_gone = readings.filter(|it| it.has_gap()).count() as u64;
        counters.messages_heard = tally.messages;
        counters.invalidations = tally.invalidations;
        counters.listener_dismissed = tally.dismissed;
        counters.calls_retried = self.actors.journal.retried_calls();
        [counters.calls_decided, counters.calls_early, counters.calls_below_lowest] =
            self.actors.journal.callers.counts();
        let holders = self.actors.journal.holders.tally();
        counters.streams_resumed = holders.streams_resumed;
        counters.grants_pushed = holders.grants_pushed;
        counters.holds_forced = holders.holds_forced;
        counters.holds_overdue = holders.holds_overdue;
        counters.grants_with_values = holders.grants_with_values;
        counters.jobs_skipped = holders.jobs_skipped;
        counters.lock_waits_ended = holders.waits_timed_out;
        counters.sessions_over = holders.sessions_over;
        (counters.commits, counters.commits_aborted) = (holders.commits, holders.commits_aborted);
        (counters.grants, counters.fenced) = (tally.grants, tally.fenced);
        (counters.scripts, counters.scripts_undone) = (tally.scripts, tally.scripts_undone);
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        counters.evicted =
            processes.map(|it| it.shared.store.statistics().removals.evicted).max().unwrap_or(0);
    }
}

/// The words among bytes of the protocol, as far as a line of the log has room.
fn shown(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let words =
        text.split("\r\n").filter(|word| word.ends_with("-1") || !word.starts_with(['*', '$']));
    words.collect::<Vec<_>>().join(" ").chars().take(200).collect()
}
