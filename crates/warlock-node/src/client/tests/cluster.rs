//! `CLIENT` commands that cover three nodes, over a network that a test plays.

use std::collections::VecDeque;

use warlock_paxos::{Membership, NodeId, SplitMix64, View};
use warlock_support::seeds::seeds;

use super::*;
use crate::api::notes::NOTE_BODY_MAX;
use crate::api::queries::{Filter, Query};
use crate::cluster::queries::{Actions, Queries, Situation};
use crate::limits::{LISTS_GATHERED_MAX, QUERY_LENGTH_MAX, QUERY_PATIENCE};
use crate::status::{NodePlacement, NodeStatus, Role, State};

const OK: &str = "+OK\r\n";
const TICK: u64 = 100;

struct Member {
    desk: Desk,
    queries: Queries,
    /// The chunks that it has taken for the log, and those that are answered.
    chunks: (u64, u64),
}

impl Member {
    fn new(index: usize) -> Self {
        Self::posing(index, Pose::Master)
    }

    fn posing(index: usize, pose: Pose) -> Self {
        let local = node(index).number();
        let desk = Desk::of_node(local, pose, Limits::DEFAULT, warlock_store::FEATURE_FLOOR);
        desk.turn.shared.lease.publish(Some(Instant::from_nanos(u64::MAX)));
        let nodes = (1..=3).map(node_status).collect();
        *desk.turn.shared.status.lock() = Arc::new(Status { local, nodes, ..status() });
        Self { desk, queries: Queries::new(1), chunks: (0, 0) }
    }
}

struct Cluster {
    members: Vec<Member>,
    membership: Membership,
    millis: u64,
    /// Sender, receiver and body.
    notes: VecDeque<(usize, usize, Bytes)>,
    /// Pairs of members between which nothing passes, and the notes that wait there.
    cuts: Vec<[usize; 2]>,
    held: Vec<(usize, usize, Bytes)>,
    /// Whether the heartbeats have shown those cuts.
    are_cuts_known: bool,
    /// Decides which notes are lost or repeated.
    chance: Option<SplitMix64>,
    /// Milliseconds that a note travels, and those that do, with their arrival.
    delay: u64,
    travelling: VecDeque<(u64, (usize, usize, Bytes))>,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self {
            members: (0..3).map(Member::new).collect(),
            membership: Membership::new(View::new(1), (0..3).map(node)),
            millis: 0,
            notes: VecDeque::new(),
            cuts: Vec::new(),
            held: Vec::new(),
            are_cuts_known: true,
            chance: None,
            delay: 0,
            travelling: VecDeque::new(),
        };
        (0..3).for_each(|index| cluster.host(index, Queries::inquire));
        cluster.deliver();
        cluster
    }

    /// A cluster whose third member is cut off.
    fn of_two() -> Self {
        Self { cuts: vec![[0, 2], [1, 2]], ..Self::new() }
    }

    fn heal(&mut self) {
        self.cuts.clear();
        self.notes.extend(mem::take(&mut self.held));
    }

    /// Sends a command to a member, and lets time pass until it replies.
    fn ask(&mut self, index: usize, line: &str) -> String {
        let mut reply = self.send(index, line);
        while reply.is_empty() {
            assert!(self.millis < 600_000, "no reply to {line}");
            self.pass(TICK);
            reply = self.members[index].desk.replies();
        }
        reply
    }

    fn send(&mut self, index: usize, line: &str) -> String {
        let at_once = self.members[index].desk.ask(line);
        self.end_turn(index);
        self.deliver();
        at_once + &self.members[index].desk.replies()
    }

    fn pass(&mut self, millis: u64) {
        for _ in 0..millis / TICK {
            self.millis += TICK;
            for index in 0..3 {
                self.members[index].desk.clock.set(Span::from_millis(self.millis).nanos());
                self.host(index, Queries::handle_tick);
            }
            self.deliver();
        }
    }

    fn deliver(&mut self) {
        while let Some((from, to, body)) = self.next_note() {
            assert!(body.len() <= NOTE_BODY_MAX);
            match self.chance.as_mut().map(|chance| chance.next_u64() % 8) {
                _ if self.is_cut(from, to) => {
                    self.held.push((from, to, body));
                    continue;
                }
                Some(0) => continue,
                Some(1) => self.notes.push_back((from, to, body.clone())),
                Some(_) | None => {}
            }
            self.host(to, |queries, at| queries.handle_note(at, node(from), &body));
        }
    }

    fn next_note(&mut self) -> Option<(usize, usize, Bytes)> {
        self.travelling.extend(self.notes.drain(..).map(|note| (self.millis + self.delay, note)));
        let has_arrived = self.travelling.front()?.0 <= self.millis;
        has_arrived.then(|| self.travelling.pop_front())?.map(|(_, note)| note)
    }

    /// Plays the host of a member, and then its worker.
    fn host(&mut self, index: usize, act: impl FnOnce(&mut Queries, &Situation<'_>) -> Actions) {
        let is_heard = |other: &usize| !(self.are_cuts_known && self.is_cut(index, *other));
        let heard: Vec<_> = (0..3).filter(is_heard).map(node).collect();
        let (has_master, down_after) = (heard.len() > 1, Span::from_millis(400));
        let Member { desk, queries, chunks } = &mut self.members[index];
        let (now, local, membership) = (desk.turn.front.now(), node(index), &self.membership);
        let (round_trip, chunks) = (Span::from_millis(2 * self.delay), *chunks);
        let at = Situation {
            now,
            local,
            membership,
            heard,
            has_master,
            down_after,
            round_trip,
            chunks,
            has_uncounted: false,
        };
        let Actions { notes, answers } = act(queries, &at);
        desk.turn.shared.readiness.set_pauses_known_until(queries.pauses_known_until());
        self.notes
            .extend(notes.into_iter().map(|(to, it)| (index, usize::from(to.number()) - 1, it)));
        desk.turn.begin();
        answers.into_iter().for_each(|(_, answer)| desk.answer(answer));
        desk.turn.follow_orders();
        self.end_turn(index);
    }

    fn end_turn(&mut self, index: usize) {
        self.members[index].desk.finish();
        for ask in mem::take(&mut self.members[index].desk.asks) {
            if let WorkerRequest::Query { worker, connection, query } = ask {
                self.host(index, |it, at| it.ask(at, (worker, connection), *query));
            } else if let WorkerRequest::Served { id, result, awaits_log } = ask {
                self.host(index, |it, at| it.handle_served(at, id, result, awaits_log));
            } else {
                self.members[index].chunks.0 += 1;
            }
        }
    }

    fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cuts.contains(&[one.min(other), one.max(other)])
    }

    /// Adds an idle client to a member.
    fn connect(&self, index: usize, port: u16) -> Arc<Client> {
        let (address, turn) =
            (SocketAddr::from(([192, 0, 2, 1], port)), &self.members[index].desk.turn);
        turn.front.enter(address, address, 4, turn.now)
    }

    /// The millisecond at which the pause of each member ends.
    fn pauses(&self) -> [Option<u64>; 3] {
        let millis = |until: Instant| until.nanos() / 1_000_000;
        [0, 1, 2].map(|index| self.members[index].desk.turn.paused_until().map(millis))
    }
}

fn node(index: usize) -> NodeId {
    NodeId::new(u16::try_from(index + 1).unwrap())
}

pub(super) fn node_status(id: u16) -> NodeStatus {
    NodeStatus {
        id,
        addr: String::new(),
        peer: String::new(),
        role: Role::Follower,
        state: State::Up,
        trouble: None,
        applied: 0,
        lag: 0,
        lease_ms_left: None,
        clock_ahead_ms: None,
        round_trip_ms: None,
        snapshot: None,
        disk_full: false,
        memory_full: false,
        feature_version_max: Some(warlock_store::FEATURE_FLOOR),
        upgrade_manual: false,
        placement: NodePlacement::default(),
        lacks_certificate: false,
        encrypted: None,
        backend: String::new(),
        version: String::new(),
    }
}

fn ids(list: &str) -> Vec<u64> {
    assert!(list.starts_with('$'), "{list}");
    let id = |line: &str| line.strip_prefix("id=")?.split(' ').next()?.parse().ok();
    list.lines().filter_map(id).collect()
}

#[test]
fn a_list_has_each_of_ten_thousand_clients_once_although_notes_are_lost_and_repeated() {
    let mut cluster = Cluster { chance: Some(SplitMix64::new(1)), ..Cluster::new() };
    let mut expected = vec![1_000_000_001, 2_000_000_001];
    expected.extend((0..10_000).map(|port| cluster.connect(1, port).id()));
    expected.push(3_000_000_001);
    assert!(ids(&cluster.ask(0, "CLIENT LIST")) == expected);
    assert_eq!(ids(&cluster.ask(2, "CLIENT LIST SCOPE NODE")), [3_000_000_001]);
    assert_eq!(ids(&cluster.ask(2, "CLIENT LIST ID 2000000005 9")), [2_000_000_005]);
}

#[test]
fn commands_reach_members_at_any_distance() {
    for delay in [100, 300, 500, 1000] {
        let mut cluster = Cluster { delay, ..Cluster::new() };
        let _victims = [1, 2].map(|index| cluster.connect(index, 7));
        assert_eq!(ids(&cluster.ask(0, "CLIENT LIST")).len(), 5, "{delay}");
        assert_eq!(cluster.ask(0, "CLIENT KILL ADDR 192.0.2.1:7"), ":2\r\n", "{delay}");
        assert_eq!(cluster.ask(0, "CLIENT PAUSE 60000 WRITE"), OK, "{delay}");
    }
}

#[test]
fn a_kill_and_a_pause_cover_the_cluster_in_any_role_unless_they_name_the_node() {
    for pose in [Pose::Own, Pose::Master] {
        let members = (0..3).map(|index| Member::posing(index, pose)).collect();
        let mut cluster = Cluster { members, ..Cluster::new() };
        let _victims = [0, 1, 2].map(|index| cluster.connect(index, 7));
        assert_eq!(cluster.ask(0, "CLIENT KILL IP 192.0.2.1 SCOPE NODE"), ":1\r\n");
        assert_eq!(cluster.ask(0, "CLIENT KILL IP 192.0.2.1"), ":2\r\n");
        for (line, paused) in [
            ("CLIENT PAUSE 5000 WRITE SCOPE NODE", [true, false, false]),
            ("CLIENT PAUSE 5000 WRITE", [true; 3]),
            ("CLIENT UNPAUSE", [false; 3]),
        ] {
            assert_eq!(cluster.ask(0, line), OK);
            cluster.pass(TICK);
            assert_eq!(cluster.pauses().map(|it| it.is_some()), paused, "{line}");
        }
    }
}

#[test]
fn a_kill_counts_each_client_once_although_notes_are_lost_and_repeated() {
    for seed in seeds(0..20) {
        let mut cluster = Cluster { chance: Some(SplitMix64::new(seed)), ..Cluster::new() };
        let victims = [0, 1, 2, 2].map(|index| cluster.connect(index, 7));
        assert_eq!(cluster.ask(0, "CLIENT KILL IP 192.0.2.1"), ":4\r\n", "seed {seed}");
        assert!(victims.iter().all(|it| it.is_killed()));
    }
}

#[test]
fn a_client_that_kills_itself_gets_its_reply_and_no_more() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.ask(1, "CLIENT KILL SKIPME no\r\nPING"), ":3\r\n");
    let desk = &cluster.members[1].desk;
    assert!(desk.connection.is_done(&desk.turn));
}

#[test]
fn a_member_that_hangs_is_left_out_of_a_list_once_nobody_hears_it() {
    let mut cluster = Cluster { are_cuts_known: false, ..Cluster::of_two() };
    assert_eq!(cluster.send(0, "CLIENT LIST"), "");
    cluster.pass(500);
    assert_eq!(cluster.members[0].desk.replies(), "");
    cluster.are_cuts_known = true;
    cluster.pass(TICK);
    let both = [1_000_000_001, 2_000_000_001];
    assert_eq!(ids(&cluster.members[0].desk.replies()), both);
    assert_eq!(ids(&cluster.send(1, "CLIENT LIST")), both, "without a wait");
}

#[test]
fn a_list_fails_without_a_member_that_may_be_serving() {
    let mut cluster = Cluster::of_two();
    let reply = cluster.send(2, "CLIENT LIST");
    assert!(reply.starts_with("-ERR no answer from n1, n2: the list"), "{reply}");
    cluster.cuts = vec![[0, 2]];
    let reply = cluster.ask(0, "CLIENT LIST");
    assert!(reply.starts_with("-ERR no answer from n3: the list"), "{reply}");
    assert_eq!(cluster.millis, QUERY_PATIENCE.millis());
}

#[test]
fn a_kill_or_unblock_fails_for_a_member_that_is_down_and_does_nothing_there_later() {
    let mut cluster = Cluster::of_two();
    let [one, other, _, spared] =
        [(1, 7), (1, 8), (1, 9), (2, 6)].map(|(at, it)| cluster.connect(at, it));
    assert_eq!(cluster.ask(0, &format!("CLIENT KILL ID {}", one.id())), ":1\r\n");
    assert_eq!(cluster.ask(0, "CLIENT KILL 192.0.2.1:8"), OK);
    let reply = cluster.ask(0, "CLIENT KILL IP 192.0.2.1");
    assert!(
        reply.starts_with("-ERR no answer from n3") && reply.ends_with("closed 1\r\n"),
        "{reply}"
    );
    let reply = cluster.ask(0, &format!("CLIENT UNBLOCK {}", spared.id()));
    assert!(reply.starts_with("-ERR no answer from n3"), "{reply}");
    assert_eq!(cluster.ask(0, "CLIENT UNBLOCK 2000000099"), ":0\r\n");
    cluster.heal();
    cluster.pass(1000);
    assert!(one.is_killed() && other.is_killed() && !spared.is_killed());
}

#[test]
fn a_pause_is_confirmed_only_after_the_writes_that_were_under_way() {
    let mut cluster = Cluster::new();
    cluster.send(1, "SET k v");
    assert_eq!(cluster.send(0, "CLIENT PAUSE 5000 WRITE"), "");
    assert_eq!(cluster.pauses(), [Some(5000); 3]);
    cluster.members[1].chunks.1 += 1;
    cluster.pass(TICK);
    assert_eq!(cluster.members[0].desk.replies(), OK);
    assert_eq!(cluster.ask(2, "CLIENT UNPAUSE"), OK);
    cluster.pass(1000);
    assert_eq!(cluster.pauses(), [None; 3]);
}

#[test]
fn a_member_that_returns_or_restarts_is_paused_for_the_time_that_is_left() {
    let mut cluster = Cluster::of_two();
    assert_eq!(cluster.ask(0, "CLIENT PAUSE 5000"), OK);
    cluster.pass(1000);
    assert_eq!(cluster.pauses(), [Some(5000), Some(5000), None]);
    cluster.heal();
    cluster.host(1, |it, at| it.handle_peer_up(at, node(2)));
    cluster.deliver();
    assert_eq!(cluster.pauses(), [Some(5000); 3]);
    cluster.members[0] = Member::new(0);
    cluster.pass(TICK);
    assert_eq!(cluster.pauses(), [Some(5000); 3]);
    assert_eq!(cluster.ask(1, "CLIENT UNPAUSE SCOPE NODE"), OK);
    cluster.pass(1000);
    assert_eq!(cluster.pauses(), [Some(5000), None, Some(5000)]);
}

impl Cluster {
    /// Whether a member would send a write to the log now, if it followed no pause.
    fn knows_pauses(&self, index: usize) -> bool {
        let turn = &self.members[index].desk.turn;
        turn.shared.readiness.knows_pauses(turn.front.now())
    }

    /// Delivers notes one by one. A member must never be ready for writes without the pause.
    fn deliver_during_pause(&mut self, index: usize) {
        while let Some((from, to, body)) = self.next_note() {
            if !self.is_cut(from, to) {
                self.host(to, |queries, at| queries.handle_note(at, node(from), &body));
            }
            assert!(!self.knows_pauses(index) || self.pauses()[index].is_some());
        }
    }

    fn restart(&mut self, index: usize) {
        self.members[index] = Member::new(index);
        self.members[index].desk.clock.set(Span::from_millis(self.millis).nanos());
        self.host(index, Queries::inquire);
        assert!(!self.knows_pauses(index));
    }
}

#[test]
fn members_that_restart_together_serve_only_after_they_have_learnt_of_the_pause() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.ask(0, "CLIENT PAUSE 5000 WRITE"), OK);
    cluster.pass(1000);
    cluster.restart(1);
    cluster.restart(2);
    // The two are a majority, and hear each other first.
    (cluster.cuts, cluster.are_cuts_known) = (vec![[0, 1], [0, 2]], false);
    cluster.deliver_during_pause(2);
    assert!(!cluster.knows_pauses(2));
    cluster.heal();
    cluster.host(2, Queries::inquire);
    cluster.deliver_during_pause(2);
    assert!(cluster.knows_pauses(2));
    assert_eq!(cluster.pauses()[2], Some(5000));
}

#[test]
fn a_member_that_was_cut_off_or_stood_still_asks_for_the_pause_before_it_serves() {
    for has_stood_still in [false, true] {
        let mut cluster = Cluster::of_two();
        assert_eq!(cluster.ask(0, "CLIENT PAUSE 5000 WRITE"), OK);
        if has_stood_still {
            cluster.millis += 1000;
            cluster.members[2].desk.clock.set(Span::from_millis(cluster.millis).nanos());
        } else {
            cluster.pass(1000);
        }
        cluster.cuts.clear();
        assert!(!cluster.knows_pauses(2));
        cluster.host(2, Queries::inquire);
        cluster.deliver_during_pause(2);
        assert!(cluster.knows_pauses(2));
    }
}

#[test]
fn a_majority_serves_without_the_third_member_after_a_restart() {
    let mut cluster = Cluster::of_two();
    cluster.restart(0);
    cluster.restart(1);
    cluster.pass(TICK);
    assert_eq!([0, 1, 2].map(|index| cluster.knows_pauses(index)), [true, true, false]);
}

#[test]
fn a_peer_that_lists_no_pauses_gets_a_round_trip_to_repeat_them() {
    let mut cluster = Cluster::new();
    cluster.restart(2);
    for is_enough in [false, true] {
        cluster.notes.clear();
        let at = Span::from_millis(cluster.millis).nanos();
        let hears =
            format!("{{\"Hears\":{{\"id\":{{\"node\":0,\"at\":{at}}},\"nodes\":[1,3]}}}}\n");
        cluster.host(2, |it, at| it.handle_note(at, node(0), &hears.into()));
        assert_eq!(cluster.knows_pauses(2), is_enough);
        cluster.millis += TICK;
        cluster.members[2].desk.clock.set(Span::from_millis(cluster.millis).nanos());
    }
}

#[test]
fn a_member_that_returns_follows_no_pause_that_is_over() {
    let mut cluster = Cluster::of_two();
    assert_eq!(cluster.ask(0, "CLIENT PAUSE 1000"), OK);
    cluster.pass(1000);
    cluster.heal();
    cluster.pass(TICK);
    assert_eq!(cluster.pauses(), [None; 3]);

    assert_eq!(cluster.ask(0, "CLIENT PAUSE 60000"), OK);
    cluster.cuts = Cluster::of_two().cuts;
    assert_eq!(cluster.ask(1, "CLIENT UNPAUSE"), OK);
    cluster.pass(10_000);
    assert_eq!(cluster.pauses(), [None, None, Some(61_100)]);
    cluster.heal();
    cluster.pass(TICK);
    assert_eq!(cluster.pauses(), [None; 3]);
}

#[test]
fn filters_and_lists_at_a_time_have_limits() {
    let mut cluster = Cluster::new();
    let named = |length: usize| format!("CLIENT LIST NAME {}", "n".repeat(length));
    let around = r#"{"List":{"wanted":[{"Name":""}],"unwanted":[]}}"#.len();
    assert!(ids(&cluster.ask(0, &named(QUERY_LENGTH_MAX - around))).is_empty());
    assert!(cluster.ask(0, &named(QUERY_LENGTH_MAX - around + 1)).starts_with("-ERR the filters"));

    let mut cluster = Cluster { are_cuts_known: false, ..Cluster::of_two() };
    for _ in 0..LISTS_GATHERED_MAX {
        cluster.host(0, |it, at| it.ask(at, (0, ConnectionId(9)), Query::List(Filter::default())));
    }
    cluster.send(0, "CLIENT LIST");
    assert_eq!(cluster.held.len(), LISTS_GATHERED_MAX, "the last one waits for its turn");
    cluster.are_cuts_known = true;
    cluster.pass(TICK);
    assert_eq!(ids(&cluster.members[0].desk.replies()).len(), 2);
}

#[test]
fn a_redirect_to_another_node_names_the_cause() {
    let reply = Cluster::new().ask(0, "CLIENT TRACKING ON REDIRECT 2000000001");
    assert!(reply.contains("does not exist on n1: it belongs to n2"), "{reply}");
}

#[test]
fn parameters_of_a_node_are_set_on_all_behind_one_address() {
    let timeouts = |cluster: &Cluster| {
        let idle = |it: &Member| it.desk.turn.front.tuning.idle_max().map(Span::millis);
        Vec::from_iter(cluster.members.iter().map(idle))
    };
    let mut cluster = Cluster::new();
    assert_eq!(cluster.ask(1, "CONFIG SET timeout 1h maxclients 500"), OK);
    assert_eq!(timeouts(&cluster), [Some(3_600_000); 3]);
    Arc::get_mut(&mut cluster.members[2].desk.turn.front).unwrap().limits.connections_room = 500;
    let reply = cluster.ask(0, "CONFIG SET timeout 0 maxclients 501");
    assert!(reply.starts_with("-ERR refused by n3: ") && reply.contains("try with 500"), "{reply}");
    assert_eq!(timeouts(&cluster), [None, None, Some(3_600_000)]);

    let mut cluster = Cluster::of_two();
    assert_eq!(cluster.ask(0, "CONFIG SET timeout 100"), OK, "the third is down");
    assert_eq!(timeouts(&cluster), [Some(100_000), Some(100_000), None]);
    assert!(cluster.ask(2, "CONFIG SET timeout 200").starts_with("-ERR no answer from n1, n2"));
}

#[test]
fn a_request_that_also_changes_the_cluster_reaches_the_other_nodes_too() {
    let mut member = Member::new(0);
    assert_eq!(member.desk.ask("CONFIG SET hz 20 timeout 100"), "");
    let pairs = vec![("timeout".to_owned(), "100".to_owned())];
    let [WorkerRequest::Query { query, .. }, WorkerRequest::Write(_)] = member.desk.finish() else {
        panic!("not a query and a write")
    };
    assert_eq!(**query, Query::Configure(pairs));
}

#[test]
fn hello_names_the_voters_unless_clients_come_through_a_balancer() {
    let mut desk = Desk::new();
    let node = |(id, role)| NodeStatus { role, addr: format!("h:{id}"), ..node_status(id) };
    let nodes = [(1, Role::Master), (2, Role::Observer), (3, Role::Follower)].map(node).into();
    *desk.turn.shared.status.lock() = Arc::new(Status { nodes, ..status() });
    desk.receive("HELLO 3 IDENTIFY mine\r\n");
    let named = "view\r\n:1\r\n$6\r\nvoters\r\n%2\r\n:1\r\n$3\r\nh:1\r\n:3\r\n$3\r\nh:3\r\n";
    assert!(desk.replies().contains(named));
    Arc::get_mut(&mut desk.turn.front).unwrap().identity.pose = Pose::Master;
    desk.receive("HELLO 3 IDENTIFY mine\r\n");
    assert!(desk.replies().contains("voters\r\n%0\r\n"));
}
