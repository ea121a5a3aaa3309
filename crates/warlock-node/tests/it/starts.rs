//! Machines that are set back and directories that run twice are found out by those who met them.

use std::collections::BTreeMap;

use warlock_node::{Rejection, StartRegister, StartRejection};
use warlock_paxos::{
    Ballot, Boot, BootReport, Boots, Durable, Instant, LogTime, Membership, Message, NodeId, P2b,
    Slot, Span, View,
};
use warlock_wal::Notes;

const PATIENCE: Span = Span::from_millis(400);

/// A data directory as far as starts go.
#[derive(Clone)]
struct Directory {
    starts: Boots,
    memory: Durable,
    notes: Notes,
}

/// Nodes that run, by the place where they run: a copy runs at another place under the same name.
struct Scene {
    now: Instant,
    voters: u16,
    running: BTreeMap<&'static str, (NodeId, StartRegister)>,
    numbers: u64,
}

fn node(number: u16) -> NodeId {
    NodeId::new(number)
}

fn new() -> Directory {
    Directory { starts: Boots::NONE, memory: Durable::NONE, notes: Notes::default() }
}

impl Scene {
    fn new(voters: u16) -> Self {
        Self { now: Instant::from_nanos(1), voters, running: BTreeMap::new(), numbers: 1000 }
    }

    /// Starts a node, which draws the next lower number; returns its directory.
    fn start(&mut self, place: &'static str, id: u16, mut directory: Directory) -> Directory {
        self.numbers -= 1;
        directory.starts.push(self.numbers);
        let life = BootReport {
            starts: directory.starts.clone(),
            memory: directory.memory,
            state_lost: false,
        };
        let mut register = StartRegister::new(node(id), life, &directory.notes, PATIENCE, self.now);
        register.enter(self.now, &Membership::new(View::new(1), (1..=self.voters).map(node)));
        self.running.insert(place, (node(id), register));
        directory
    }

    /// Ends a process; returns its directory with what it has met.
    fn end(&mut self, place: &'static str, mut directory: Directory) -> Directory {
        let (id, register) = self.running.remove(place).expect("it runs");
        self.running.values_mut().for_each(|(_, other)| other.handle_down(id));
        directory.notes = register.notes();
        directory
    }

    /// `from` dials `to`.
    fn meet(&mut self, from: &'static str, to: &'static str) -> Result<(), Rejection> {
        let (id, life) = (self.running[to].0, self.running[to].1.life());
        let now = self.now;
        let register = &mut self.running.get_mut(from).expect("it runs").1;
        let before = register.memory(id);
        register.meet(now, id, &life, to, &before)?;
        let notes = register.notes();
        register.recorded(now, &notes);
        Ok(())
    }

    /// All that run at these places dial each other, and say whom they have met, for a while.
    fn mingle(&mut self, places: &[&'static str]) {
        for _ in 0..6 {
            for (from, to) in pairs(places) {
                let _ = self.meet(from, to);
            }
            self.talk(places);
            self.now = self.now.after(Span::from_millis(100));
        }
    }

    fn talk(&mut self, places: &[&'static str]) {
        let now = self.now;
        for (from, to) in pairs(places) {
            let (id, start) = (self.running[from].0, self.of(from));
            let met = self.running[from].1.met(self.running[to].0);
            let register = &mut self.running.get_mut(to).expect("it runs").1;
            register.handle_met(now, id, start, &met);
            let notes = register.notes();
            register.recorded(now, &notes);
            register.handle_tick(now);
        }
    }

    fn of(&self, place: &str) -> Boot {
        self.running[place].1.life().starts.newest().expect("it has started")
    }

    /// Whether `at` takes messages of whoever runs at `from`.
    fn takes(&self, at: &str, from: &str) -> bool {
        self.running[at].1.takes(self.running[from].0, self.of(from))
    }

    /// Why `at` would refuse whoever runs at `from`.
    fn misfit(&self, at: &str, from: &str) -> Option<StartRejection> {
        let (id, register) = &self.running[from];
        let judged = self.running[at].1.judge(self.now, *id, &register.life());
        judged.err().map(|rejection| rejection.misfit)
    }
}

fn pairs(places: &[&'static str]) -> Vec<(&'static str, &'static str)> {
    let others = |from| places.iter().filter(move |to| **to != from).map(move |to| (from, *to));
    places.iter().flat_map(|from| others(*from)).collect()
}

#[test]
fn members_that_restart_count_at_once() {
    let mut scene = Scene::new(3);
    let a = scene.start("a", 1, new());
    scene.start("b", 2, new());
    scene.start("c", 3, new());
    assert!(!scene.takes("b", "a"), "nobody has met it");
    scene.mingle(&["a", "b", "c"]);
    assert!(scene.takes("b", "a") && scene.takes("a", "c"));
    let a = scene.end("a", a);
    scene.start("a", 1, a);
    let now = scene.now;
    for (from, to) in pairs(&["a", "b", "c"]) {
        scene.meet(from, to).unwrap();
    }
    assert!(!scene.takes("b", "a"), "c may know of another one");
    scene.talk(&["a", "b", "c"]);
    assert!(scene.takes("b", "a") && scene.takes("c", "a"));
    assert_eq!(scene.now, now, "no time has passed");
}

#[test]
fn a_machine_that_was_set_back_is_refused_however_often_it_starts() {
    let mut scene = Scene::new(3);
    let a = scene.start("a", 1, new());
    scene.start("b", 2, new());
    scene.mingle(&["a", "b"]);
    let a = scene.end("a", a);
    let image = a.clone();
    let a = scene.start("a", 1, a);
    scene.mingle(&["a", "b"]);
    scene.end("a", a);
    let mut copy = image;
    for _ in 0..5 {
        copy = scene.start("a", 1, copy);
        let refused = scene.meet("b", "a").unwrap_err();
        assert_eq!(refused, Rejection { misfit: StartRejection::OlderCopy, is_final: true });
        scene.mingle(&["a", "b"]);
        assert!(!scene.takes("b", "a"));
        copy = scene.end("a", copy);
    }
}

#[test]
fn a_later_start_is_known_to_all_who_met_somebody_that_met_it() {
    let mut scene = Scene::new(5);
    let places = ["a", "b", "c", "d", "e"];
    let mut disks: Vec<Directory> =
        (1..).zip(places).map(|(id, place)| scene.start(place, id, new())).collect();
    scene.mingle(&places);
    // b and e are away while a starts again.
    disks[1] = scene.end("b", disks[1].clone());
    disks[4] = scene.end("e", disks[4].clone());
    let image = scene.end("a", disks[0].clone());
    let later = scene.start("a", 1, image.clone());
    scene.mingle(&["a", "c", "d"]);
    scene.end("a", later);
    scene.start("b", 2, disks[1].clone());
    scene.start("e", 5, disks[4].clone());
    scene.start("a", 1, image);
    // Nobody whom the copy reaches has met the later start, but somebody that they reach.
    for _ in 0..10 {
        scene.mingle(&["b", "c"]);
        let _ = scene.meet("b", "a");
        let _ = scene.meet("e", "a");
        scene.mingle(&["b", "c", "e"]);
        assert!(!scene.takes("b", "a") && !scene.takes("e", "a"));
    }
}

#[test]
fn what_a_start_had_on_disk_is_missing_in_a_copy_made_while_it_ran() {
    let mut scene = Scene::new(3);
    let a = scene.start("a", 1, new());
    scene.start("b", 2, new());
    scene.mingle(&["a", "b"]);
    let ballot = Ballot { view: View::new(1), round: 3, node: node(2) };
    let accepted =
        |slot| Message::P2b(P2b { asked: ballot, promised: ballot, slot, held: Slot::FIRST });
    let now = scene.now;
    scene.running.get_mut("b").unwrap().1.note(now, node(1), &accepted(Slot::new(7)));
    let mut image = scene.end("a", a);
    image.memory = Durable { ballot, slot: Slot::new(6) };
    let set_back = scene.start("a", 1, image.clone());
    assert_eq!(scene.meet("b", "a").unwrap_err().misfit, StartRejection::OlderCopy);
    scene.end("a", set_back);
    image.memory.slot = Slot::new(7);
    scene.start("a", 1, image);
    scene.meet("b", "a").unwrap();
}

/// Has `at` hear that the first node accepted this slot.
fn accept(scene: &mut Scene, at: &str, slot: u64) -> Durable {
    let ballot = Ballot { view: View::new(1), round: 3, node: node(2) };
    let slot = Slot::new(slot);
    let accepted = P2b { asked: ballot, promised: ballot, slot, held: Slot::FIRST };
    let now = scene.now;
    let register = &mut scene.running.get_mut(at).expect("it runs").1;
    register.note(now, node(1), &Message::P2b(accepted));
    Durable { ballot, slot }
}

#[test]
fn what_members_had_on_disk_is_written_down_as_it_grows() {
    let mut scene = Scene::new(3);
    let a = scene.start("a", 1, new());
    let b = scene.start("b", 2, new());
    scene.mingle(&["a", "b"]);
    let had = accept(&mut scene, "b", 7);
    let register = &mut scene.running.get_mut("b").unwrap().1;
    assert!(!register.has_news(scene.now), "not with each slot");
    assert!(register.has_news(scene.now.after(Span::from_millis(2000))));
    register.conclude(scene.now);
    assert!(register.has_news(scene.now), "nor is the last forgotten when the node ends");
    let b = scene.end("b", b);
    scene.start("b", 2, b);
    let mut image = scene.end("a", a);
    image.memory = Durable { slot: Slot::new(6), ..had };
    scene.start("a", 1, image);
    assert_eq!(scene.meet("b", "a").unwrap_err().misfit, StartRejection::OlderCopy);
}

#[test]
fn who_was_set_back_hears_of_it_through_others() {
    let mut scene = Scene::new(3);
    let a = scene.start("a", 1, new());
    scene.start("b", 2, new());
    scene.start("c", 3, new());
    scene.mingle(&["a", "b", "c"]);
    let had = accept(&mut scene, "c", 7);
    let mut image = scene.end("a", a);
    image.memory = Durable { slot: Slot::new(6), ..had };
    scene.start("a", 1, image);
    // The only one who knows is cut off from it.
    scene.meet("b", "a").unwrap();
    scene.meet("a", "b").unwrap();
    scene.talk(&["b", "c"]);
    assert!(!scene.takes("b", "a"));
    scene.talk(&["a", "b"]);
    let register = &scene.running["a"].1;
    assert_eq!((register.misfit(), register.is_barred()), (Some(&StartRejection::OlderCopy), true));
}

#[test]
fn a_member_with_a_damaged_memory_has_no_other_one_shut_out() {
    let mut scene = Scene::new(3);
    (1..).zip(["a", "b", "c"]).for_each(|(id, place)| drop(scene.start(place, id, new())));
    scene.mingle(&["a", "b", "c"]);
    accept(&mut scene, "c", 1 << 24);
    scene.talk(&["a", "b", "c"]);
    scene.meet("b", "a").unwrap();
}

#[test]
fn memory_that_falls_within_one_start_was_set_back() {
    let mut scene = Scene::new(3);
    scene.start("a", 1, new());
    scene.start("b", 2, new());
    scene.running.get_mut("a").unwrap().1.own_memory().slot = Slot::new(9);
    scene.meet("b", "a").unwrap();
    scene.meet("b", "a").unwrap();
    scene.running.get_mut("a").unwrap().1.own_memory().slot = Slot::new(8);
    assert_eq!(scene.meet("b", "a").unwrap_err().misfit, StartRejection::OlderCopy);
}

#[test]
fn a_second_copy_is_told_where_the_first_one_runs() {
    let mut scene = Scene::new(3);
    let a = scene.start("a", 1, new());
    scene.start("b", 2, new());
    scene.start("c", 3, new());
    scene.mingle(&["a", "b", "c"]);
    let a = scene.end("a", a);
    scene.start("a", 1, a.clone());
    scene.mingle(&["a", "b", "c"]);
    scene.start("copy", 1, a);
    let second = Some(StartRejection::SecondCopy("a".to_owned()));
    assert_eq!(scene.misfit("b", "copy"), second);
    assert_eq!(scene.misfit("c", "copy"), second);
    assert!(scene.takes("b", "a") && scene.misfit("b", "a").is_none());
}

#[test]
fn of_two_copies_that_start_together_the_lower_number_stays() {
    let mut scene = Scene::new(3);
    let a = scene.start("a", 1, new());
    let b = scene.start("b", 2, new());
    let c = scene.start("c", 3, new());
    scene.mingle(&["a", "b", "c"]);
    let (a, b, c) = (scene.end("a", a), scene.end("b", b), scene.end("c", c));
    scene.start("b", 2, b);
    scene.start("c", 3, c);
    scene.start("a", 1, a.clone());
    scene.start("copy", 1, a);
    scene.meet("b", "c").unwrap();
    scene.meet("c", "b").unwrap();
    scene.meet("b", "a").unwrap();
    scene.meet("c", "copy").unwrap();
    assert!(!scene.takes("b", "a") && !scene.takes("c", "copy"));
    scene.talk(&["b", "c"]);
    scene.talk(&["b", "c"]);
    assert!(scene.takes("b", "copy") && scene.takes("c", "copy"), "its number is lower");
    assert!(!scene.takes("b", "a") && !scene.takes("c", "a"));
}

#[test]
fn copies_that_both_counted_count_no_more() {
    let mut scene = Scene::new(3);
    let a = scene.start("a", 1, new());
    scene.start("b", 2, new());
    scene.start("c", 3, new());
    scene.mingle(&["a", "b", "c"]);
    let a = scene.end("a", a);
    scene.start("a", 1, a.clone());
    scene.start("copy", 1, a);
    scene.mingle(&["a", "b"]);
    scene.mingle(&["copy", "c"]);
    assert!(scene.takes("b", "a") && scene.takes("c", "copy"), "b and c are cut off");
    scene.mingle(&["b", "c"]);
    assert!(!scene.takes("b", "a") && !scene.takes("c", "copy"));
    assert!(scene.misfit("c", "a").is_some() && scene.misfit("b", "copy").is_some());
}

#[test]
fn a_start_counts_although_another_member_is_cut_off_from_it() {
    let mut scene = Scene::new(3);
    let a = scene.start("a", 1, new());
    scene.start("b", 2, new());
    scene.start("c", 3, new());
    scene.mingle(&["a", "b", "c"]);
    let a = scene.end("a", a);
    scene.start("a", 1, a);
    scene.meet("b", "a").unwrap();
    scene.meet("a", "b").unwrap();
    scene.talk(&["b", "c"]);
    assert!(scene.takes("b", "a"), "c was told by b");
}

#[test]
fn a_node_that_restarted_hundreds_of_times_is_not_locked_out() {
    let mut scene = Scene::new(3);
    let mut a = scene.start("a", 1, new());
    let b = scene.start("b", 2, new());
    scene.mingle(&["a", "b"]);
    let b = scene.end("b", b);
    for _ in 0..900 {
        a = scene.end("a", a);
        a = scene.start("a", 1, a);
    }
    scene.start("b", 2, b);
    scene.mingle(&["a", "b"]);
    assert!(scene.takes("b", "a") && scene.takes("a", "b"));
}

#[test]
fn a_wall_clock_that_steps_is_written_down_at_once() {
    const DATE: u64 = 1_800_000_000_000_000;
    let mut scene = Scene::new(1);
    scene.start("a", 1, new());
    let (now, log) = (scene.now, LogTime::from_micros(DATE));
    let register = &mut scene.running.get_mut("a").expect("it runs").1;
    assert!(register.note_clocks(now, log, DATE));
    register.recorded(now, &register.notes());
    assert!(register.note_clocks(now, log, DATE + 90_000));
    assert!(!register.has_news(now), "that is nothing");
    assert!(!register.note_clocks(now, log, DATE + 7_000_000), "others begin another run");
    assert!(register.has_news(now));
    let later = now.after(Span::from_millis(60_000));
    assert!(!register.note_clocks(later, log, DATE + 7_000_000), "it hangs");
    assert_eq!(register.notes().clocks.map(LogTime::date_ahead), Some(7_000_000));
    register.recorded(now, &register.notes());
    let later = later.after(Span::from_millis(60_000));
    assert!(register.note_clocks(later, log, 5));
    assert_eq!(register.notes().clocks, None, "it shows 1970 and measures nothing");
    assert!(register.has_news(now));
}
