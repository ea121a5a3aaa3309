//! The tabs of a room and their links, in virtual time.
//!
//! A link delivers in order, or not at all from some point on, and each end hears of that in its
//! own time. Links are made as the web package makes them: to the members that the status names,
//! and to the master by a tab that has none.

use std::collections::{BTreeMap, BTreeSet};

use warlock_checkers::random::Random;
use warlock_paxos::{Instant, Span};
use warlock_room::{Event, Kind, PeerId, Phase, Room, Settings};

use super::Totals;
use super::tab::{Tab, Truth};

const MS: u64 = 1_000_000;

/// The two tabs of a link, the lower first.
type Pair = (usize, usize);

pub(super) struct World {
    pub(super) random: Random,
    pub(super) totals: Totals,
    pub(super) has_signalling: bool,
    now: u64,
    /// The longest time that a packet takes.
    delay: u64,
    tabs: Vec<Tab>,
    truth: Truth,
    links: BTreeMap<Pair, Link>,
    /// The pairs that can have no link.
    cuts: BTreeSet<Pair>,
    /// What is to happen to which tab, by time and then in order.
    agenda: BTreeMap<(u64, u64), (usize, Happening)>,
    scheduled: u64,
    is_traced: bool,
}

struct Link {
    /// Nothing that is sent later arrives before this time.
    busy_until: u64,
    /// When both ends know that it is broken, after which there can be another.
    ends: Option<u64>,
}

enum Happening {
    Alarm,
    Opened(usize),
    Packet(usize, Vec<u8>),
    Closed(usize),
}

impl World {
    pub(super) fn new(seed: u64, is_traced: bool) -> Self {
        let mut random = Random::new(seed);
        let delay = random.pick(&[1, 5, 20, 50]) * MS;
        let (totals, tabs, truth, links, cuts, agenda) = Default::default();
        let (now, scheduled, has_signalling) = (0, 0, true);
        Self {
            random,
            totals,
            has_signalling,
            now,
            delay,
            tabs,
            truth,
            links,
            cuts,
            agenda,
            scheduled,
            is_traced,
        }
    }

    pub(super) fn found(&mut self, settings: Settings) {
        self.add(Room::create(Instant::from_nanos(self.now), PeerId(0), settings), Kind::Tab);
        self.settle(Span::from_millis(1000)).expect("K2: a founder is its own master");
    }

    pub(super) fn open(&mut self, kind: Kind) {
        let peer = PeerId(self.tabs.len() as u64);
        self.trace(format_args!("{kind:?} {} opens", peer.0));
        self.add(Room::join(Instant::from_nanos(self.now), peer, kind), kind);
    }

    pub(super) fn close(&mut self, tab: usize) {
        self.trace(format_args!("tab {tab} says farewell"));
        (0..self.tabs.len()).for_each(|to| self.send(tab, to, self.tabs[tab].farewell.clone()));
        self.kill(tab);
    }

    /// The page ends before its links have sent their last packets. The gateway relays the
    /// farewell, which may overtake those, or come after the links have ended.
    pub(super) fn hide(&mut self, tab: usize) {
        self.trace(format_args!("tab {tab} says farewell through the gateway"));
        let (end, farewell) = (self.now + self.random.below(self.delay), &self.tabs[tab].farewell);
        let farewell = farewell.clone();
        self.agenda.retain(|(at, _), (_, happening)| {
            *at < end || !matches!(happening, Happening::Packet(from, _) if *from == tab)
        });
        for to in self.living().into_iter().filter(|it| *it != tab) {
            let most = self.random.pick(&[5, 300]) * MS;
            let at = self.now + self.random.below(most);
            self.schedule(at, to, Happening::Packet(tab, farewell.clone()));
        }
        self.kill(tab);
    }

    pub(super) fn kill(&mut self, tab: usize) {
        self.trace(format_args!("tab {tab} is gone"));
        self.tabs[tab].is_gone = true;
        (0..self.tabs.len()).for_each(|other| self.sever(pair(tab, other)));
    }

    pub(super) fn freeze(&mut self, tab: usize) {
        if self.tabs[tab].frozen_until <= self.now {
            let (length, stops) = (self.random.around(1000 * MS), self.random.chance(500));
            self.trace(format_args!("tab {tab} freezes for {} ms", length / MS));
            self.tabs[tab].frozen_until = self.now + length;
            self.tabs[tab].lag += if stops { length } else { 0 };
        }
    }

    pub(super) fn cut(&mut self, one: usize, other: usize) {
        self.trace(format_args!("{one} and {other} are cut off"));
        self.cuts.insert(pair(one, other));
        self.sever(pair(one, other));
    }

    /// Holds back the packets of a link for a while.
    pub(super) fn stall(&mut self, one: usize, other: usize) {
        let until = self.now + self.random.around(700 * MS);
        self.trace(format_args!("the link of {one} and {other} stalls until {}", until / MS));
        if let Some(link) = self.links.get_mut(&pair(one, other)) {
            link.busy_until = link.busy_until.max(until);
        }
    }

    pub(super) fn heal(&mut self) {
        self.trace(format_args!("links can be made"));
        self.cuts.clear();
        self.has_signalling = true;
    }

    /// Some tabs type some lines.
    pub(super) fn chat(&mut self) {
        for tab in self.living() {
            if self.tabs[tab].kind == Kind::Tab && self.random.chance(400) {
                for _ in 0..self.random.pick(&[1, 1, 3, 20]) {
                    let length = self.random.index(300);
                    self.tabs[tab].type_line(tab, length);
                }
                self.schedule(self.now, tab, Happening::Alarm);
            }
        }
    }

    /// Lets a random time of up to so many milliseconds pass.
    pub(super) fn pass(&mut self, most_ms: u64) {
        let end = self.now + self.random.below(most_ms * MS);
        while self.now < end {
            self.run_until(end.min(self.now + 100 * MS));
        }
    }

    /// Runs until the room is settled, and has kept its ballot for a while.
    pub(super) fn settle(&mut self, patience: Span) -> Result<(), String> {
        let (end, mut calm) = (self.now + patience.nanos(), 0);
        while calm < 3 {
            let ballot = |world: &Self| world.tabs[world.living()[0]].status.master;
            let before = ballot(self);
            self.run_until(self.now + 100 * MS);
            match self.unrest() {
                None if ballot(self) == before => calm += 1,
                _ if self.now < end => calm = 0,
                reason => return Err(reason.unwrap_or_else(|| "its ballot keeps changing".into())),
            }
        }
        self.totals.entries = self.truth.entries.len() as u64;
        Ok(())
    }

    pub(super) fn living(&self) -> Vec<usize> {
        (0..self.tabs.len()).filter(|tab| !self.tabs[*tab].is_gone).collect()
    }

    /// The voters of a room that has settled.
    pub(super) fn voters(&self) -> Vec<usize> {
        let members = self.tabs[self.living()[0]].status.members.iter();
        members.filter(|it| it.votes).map(|it| index(it.peer)).collect()
    }

    pub(super) fn master(&self) -> Option<usize> {
        self.living().into_iter().find(|tab| self.master_of(*tab) == Some(*tab))
    }

    pub(super) fn has_master(&self) -> bool {
        self.master().is_some()
    }

    fn master_of(&self, tab: usize) -> Option<usize> {
        let status = &self.tabs[tab].status;
        let is_master = |node| status.master.is_some_and(|it| it.node == node);
        status.members.iter().find(|it| is_master(it.node)).map(|it| index(it.peer))
    }

    /// K2: one master, equal members and equal logs. All links that are needed are whole.
    fn unrest(&self) -> Option<String> {
        let living = self.living();
        let first = &self.tabs[living[0]].status;
        let members = BTreeSet::from_iter(first.members.iter().map(|it| index(it.peer)));
        if first.members.len() != living.len() || !members.iter().eq(&living) {
            return Some(format!("the members are {members:?}, and the tabs {living:?}"));
        }
        living.iter().find_map(|&at| {
            let Tab { status, typed, confirmed, length, frozen_until, .. } = &self.tabs[at];
            let is_whole =
                |link: &Link| link.ends.is_none() && link.busy_until < self.now + self.delay;
            let is_linked = |other| self.links.get(&pair(at, other)).is_some_and(is_whole);
            let is_calm = (status.phase, status.master) == (Phase::Ready, first.master)
                && status.members == first.members
                && status.members.iter().any(|it| {
                    index(it.peer) == at && (it.is_server || Some(it.author) == status.author)
                })
                && (typed, *length) == (confirmed, self.truth.entries.len() as u64)
                && *frozen_until <= self.now
                && self.wanted(at).all(is_linked);
            (!is_calm).then(|| {
                format!("tab {at} has {length} entries, {confirmed} of {typed}: {status:?}")
            })
        })
    }

    fn add(&mut self, room: Room, kind: Kind) {
        self.tabs.push(Tab::new(room, kind, self.now));
        self.schedule(self.now, self.tabs.len() - 1, Happening::Alarm);
    }

    /// The members to which a tab needs a link.
    fn wanted(&self, tab: usize) -> impl Iterator<Item = usize> {
        let members = &self.tabs[tab].status.members;
        let votes = members.iter().any(|it| index(it.peer) == tab && it.votes);
        let others = members.iter().filter(move |it| votes || it.votes).map(|it| index(it.peer));
        others.filter(move |other| *other != tab)
    }

    fn dial(&mut self) {
        self.links.retain(|_, link| link.ends.is_none_or(|at| at > self.now));
        let is_awake = |tab: &Tab| !tab.is_gone && tab.frozen_until <= self.now;
        let awake = Vec::from_iter((0..self.tabs.len()).filter(|it| is_awake(&self.tabs[*it])));
        let masters = Vec::from_iter(awake.iter().filter(|it| self.master_of(**it) == Some(**it)));
        for &tab in &awake {
            let is_lost = self.tabs[tab].status.master.is_none();
            let others = self.wanted(tab).chain(masters.iter().filter(|_| is_lost).map(|it| **it));
            for other in Vec::from_iter(others.filter(|other| awake.contains(other))) {
                if self.links.contains_key(&pair(tab, other))
                    || self.cuts.contains(&pair(tab, other))
                {
                    continue;
                }
                let at = self.now + self.random.below(100 * MS + 4 * self.delay);
                self.links.insert(pair(tab, other), Link { busy_until: at, ends: None });
                self.schedule(at, tab, Happening::Opened(other));
                self.schedule(at, other, Happening::Opened(tab));
            }
        }
    }

    fn sever(&mut self, (one, other): Pair) {
        let Some(link) = self.links.get_mut(&(one, other)).filter(|it| it.ends.is_none()) else {
            return;
        };
        let (from, most) = (link.busy_until.max(self.now), self.random.pick(&[10, 8000]) * MS);
        let [first, second] = [(); 2].map(|()| from + self.random.below(most));
        link.ends = Some(first.max(second));
        self.schedule(first, one, Happening::Closed(other));
        self.schedule(second, other, Happening::Closed(one));
    }

    fn send(&mut self, from: usize, to: usize, packet: Vec<u8>) {
        if let Some(link) = self.links.get_mut(&pair(from, to)).filter(|it| it.ends.is_none()) {
            link.busy_until = link.busy_until.max(self.now + self.random.below(self.delay));
            let at = link.busy_until;
            self.schedule(at, to, Happening::Packet(from, packet));
        }
    }

    fn schedule(&mut self, at: u64, tab: usize, happening: Happening) {
        self.scheduled += 1;
        self.agenda.insert((at, self.scheduled), (tab, happening));
    }

    fn run_until(&mut self, end: u64) {
        if self.has_signalling {
            self.dial();
        }
        while let Some(next) = self.agenda.first_entry().filter(|next| next.key().0 <= end) {
            let ((at, _), (tab, happening)) = next.remove_entry();
            self.now = at;
            let Tab { is_gone, frozen_until, .. } = self.tabs[tab];
            if frozen_until > at {
                self.schedule(frozen_until, tab, happening);
            } else if !is_gone {
                self.run(tab, happening);
            }
        }
        self.now = end;
    }

    fn run(&mut self, at: usize, happening: Happening) {
        let tab = &mut self.tabs[at];
        let (now, peer) = (tab.clock(self.now), |other: usize| PeerId(other as u64));
        match happening {
            Happening::Alarm => {}
            Happening::Opened(other) => assert!(tab.room.link_opened(now, peer(other))),
            Happening::Closed(other) => tab.room.link_closed(now, peer(other)),
            // A tab that closes before its first turn has no farewell.
            Happening::Packet(_, packet) if packet.is_empty() => {}
            Happening::Packet(from, packet) => {
                tab.room.receive(now, peer(from), &packet).expect("a tab has sent it");
            }
        }
        for event in tab.room.turn(now) {
            if let Event::Send { to, packet } = event {
                self.send(at, index(to), packet);
                continue;
            } else if matches!(event, Event::SnapshotDue { .. }) {
                self.schedule(self.now + MS, at, Happening::Alarm);
            }
            self.totals.snapshots += u64::from(self.tabs[at].take(at, event, &mut self.truth));
        }
        let tab = &mut self.tabs[at];
        let (status, alarm) = (tab.room.status(now), tab.room.next_timeout().nanos() + tab.lag);
        let before = std::mem::replace(&mut tab.status, status);
        if before != tab.status {
            self.truth.check_view(&tab.status);
        }
        self.totals.returns +=
            u64::from(tab.status.members.is_empty() && !before.members.is_empty());
        if alarm < tab.alarm || tab.alarm <= self.now {
            tab.alarm = alarm.max(self.now + MS / 10);
            self.schedule(self.tabs[at].alarm, at, Happening::Alarm);
        }
        if self.is_traced && before != self.tabs[at].status {
            let status = &self.tabs[at].status;
            let seat = |it: &warlock_room::Participant| {
                format!("{}={}{}", it.node, it.peer.0, if it.votes { "" } else { "?" })
            };
            let (master, members) =
                (status.master.map(|it| it.to_string()), status.members.iter().map(seat));
            let members = Vec::from_iter(members).join(" ");
            self.trace(format_args!(
                "  tab {at}: {:?} {} [{members}]",
                status.phase,
                master.unwrap_or_default()
            ));
        }
    }

    #[expect(clippy::print_stdout, reason = "the trace is what was asked for")]
    fn trace(&self, line: std::fmt::Arguments<'_>) {
        if self.is_traced {
            println!("{:>9.1} {line}", self.now as f64 / 1e6);
        }
    }
}

fn pair(one: usize, other: usize) -> Pair {
    (one.min(other), one.max(other))
}

fn index(peer: PeerId) -> usize {
    usize::try_from(peer.0).expect("it is the index of a tab")
}
