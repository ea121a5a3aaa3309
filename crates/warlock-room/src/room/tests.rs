use warlock_paxos::limits::OBSERVERS_MAX;
use warlock_paxos::{MembershipRecord, Span, UsedIds};

use super::*;

/// Peers that all have links to each other, without delay. The id of a peer is its place.
struct Peers {
    rooms: Vec<Room>,
    /// Those that hear nothing and say nothing.
    silent: Vec<usize>,
    farewells: Vec<Vec<u8>>,
    now: Instant,
}

impl Peers {
    fn new(count: usize, settings: Settings) -> Self {
        let now = Instant::from_nanos(0);
        let rooms = Vec::from([Room::create(now, PeerId(0), settings)]);
        let mut peers = Self { rooms, silent: Vec::new(), farewells: Vec::new(), now };
        (1..count).for_each(|_| peers.add(Kind::Tab));
        peers
    }

    fn add(&mut self, kind: Kind) {
        let own = PeerId(self.rooms.len() as u64);
        let mut room = Room::join(self.now, own, kind);
        for (id, other) in (0..).zip(&mut self.rooms) {
            assert!(room.link_opened(self.now, PeerId(id)) && other.link_opened(self.now, own));
        }
        self.rooms.push(room);
        self.pass(500);
    }

    fn pass(&mut self, milliseconds: u64) {
        self.farewells.resize(self.rooms.len(), Vec::new());
        for _ in 0..milliseconds / 5 {
            self.now = self.now.after(Span::from_millis(5));
            for at in Vec::from_iter((0..self.rooms.len()).filter(|it| !self.silent.contains(it))) {
                for event in self.rooms[at].turn(self.now) {
                    if let Event::Send { to, packet } = event {
                        self.deliver(at, usize::try_from(to.0).unwrap(), &packet);
                    } else if let Event::Farewell(packet) = event {
                        self.farewells[at] = packet;
                    }
                }
            }
        }
    }

    fn deliver(&mut self, from: usize, to: usize, packet: &[u8]) {
        if !self.silent.contains(&to) {
            self.rooms[to].receive(self.now, PeerId(from as u64), packet).unwrap();
        }
    }

    fn close(&mut self, at: usize) {
        self.silent.push(at);
        (0..self.rooms.len()).for_each(|to| self.deliver(at, to, &self.farewells[at].clone()));
    }

    fn phase(&self, at: usize) -> (Phase, usize) {
        let status = self.rooms[at].status(self.now);
        (status.phase, status.members.len())
    }
}

#[test]
fn a_full_room_refuses_and_one_without_ids_says_so() {
    let peers = Peers::new(4 + OBSERVERS_MAX, Settings::DEFAULT.with_voters(3).unwrap());
    assert_eq!(peers.phase(2 + OBSERVERS_MAX), (Phase::Ready, 3 + OBSERVERS_MAX));
    assert_eq!(peers.phase(3 + OBSERVERS_MAX), (Phase::Ended(End::Full), 0));

    let mut peers = Peers::new(1, Settings::DEFAULT);
    let member = peers.rooms[0].member.as_mut().unwrap();
    let (record, used) = (member.membership().record().clone(), (1..=u16::MAX).map(NodeId::new));
    member.learn(MembershipRecord { view: View::new(2), used: UsedIds::of(used), ..record });
    peers.add(Kind::Tab);
    assert_eq!(peers.phase(1), (Phase::Ended(End::NoIdLeft), 0));
}

#[test]
fn the_last_voter_takes_over_only_after_all_farewells_and_with_all_entries() {
    let outcome = |before: fn(&mut Peers)| {
        let mut peers = Peers::new(3, Settings::DEFAULT);
        before(&mut peers);
        peers.close(0);
        peers.pass(3000);
        peers.phase(2)
    };
    assert_eq!(outcome(|peers| peers.close(1)), (Phase::Ready, 1));
    assert_eq!(outcome(|peers| peers.silent.push(1)), (Phase::NoMajority(1), 3));
    let misses_an_entry = |peers: &mut Peers| {
        peers.silent.push(2);
        peers.rooms[0].append("decided".into()).unwrap();
        peers.pass(50);
        peers.silent.clear();
        peers.close(1);
    };
    assert_eq!(outcome(misses_an_entry), (Phase::NoMajority(1), 3));
}

#[test]
fn the_last_two_voters_take_over_together_also_if_the_links_have_ended() {
    for (count, leavers) in [(4, &[0, 1][..]), (4, &[1, 3]), (5, &[0, 2, 4])] {
        let mut peers = Peers::new(count, Settings::DEFAULT);
        let heirs = Vec::from_iter((0..count).filter(|it| !leavers.contains(it)));
        for &leaver in leavers {
            let now = peers.now;
            heirs.iter().for_each(|it| peers.rooms[*it].link_closed(now, PeerId(leaver as u64)));
            peers.close(leaver);
        }
        peers.silent.push(heirs[1]);
        peers.pass(3000);
        assert_eq!(peers.phase(heirs[0]), (Phase::NoMajority(1), count));
        peers.silent.pop();
        peers.pass(3000);
        heirs.iter().for_each(|it| assert_eq!(peers.phase(*it), (Phase::Ready, 2)));
    }
}

#[test]
fn a_server_that_leads_hands_over_to_a_tab() {
    let server_leads = |peers: &Peers| {
        let Status { master, members, .. } = peers.rooms[1].status(peers.now);
        members.iter().any(|it| it.is_server && it.node == master.unwrap().node)
    };
    let mut peers = Peers::new(1, Settings::DEFAULT);
    peers.add(Kind::Server);
    peers.close(0);
    peers.pass(2000);
    (0..4).for_each(|_| peers.add(Kind::Tab));
    assert!(server_leads(&peers));
    peers.pass(15_000);
    assert!(!server_leads(&peers));
    assert_eq!(peers.phase(1), (Phase::Ready, 5));
}

#[test]
fn a_malformed_packet_is_refused_and_changes_nothing() {
    let mut peers = Peers::new(2, Settings::DEFAULT);
    let (from, to) = (NodeId::new(2), NodeId::new(1));
    let roles = Packet::encode(0, Vec::from([Frame::Roles { from, to, message: "?".into() }]));
    let cut = &peers.farewells[1][..9];
    let endless = [1, 0, 0, 0, 0, 255, 255, 255, 255, 255, 255, 255, 127];
    for packet in [&[][..], &roles, cut, &endless] {
        assert_eq!(peers.rooms[0].receive(peers.now, PeerId(1), packet), Err(Malformed::Content));
    }
    assert_eq!(peers.rooms[0].receive(peers.now, PeerId(1), &[2]), Err(Malformed::Version));
    peers.pass(100);
    assert_eq!(peers.phase(0), (Phase::Ready, 2));
}
