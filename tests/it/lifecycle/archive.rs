//! Archives every kind of state while nodes, archivers and the store fail. For a drawn time, `get`
//! must give the digest that the cluster had then, or fail and name a time that works.
//!
//! `WARLOCK_SEED` sets the first seed, and `WARLOCK_ARCHIVE_RUNS` how many seeds are run. The seed
//! also chooses the back end.

use std::ops::Range;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value as Json;
use warlock_support::bucket::{Bucket, Fault};
use warlock_support::needs;
use warlock_support::seeds::{number, seeds};
use warlock_tests::{Archive, Process, eventually, let_time_pass, text};

use super::bystanders::while_writing;
use super::connection::{Connection, words, words_with};
use super::steps::{HOME, Step};
use super::{Lifecycle, kinds_in};
use crate::archive::{nearest_time, time_text};

const BACKENDS: [&str; 4] = ["memory", "redis", "disk", "ordered"];

/// Accidents in one run, and times that are restored afterwards.
const ACCIDENTS: usize = 3;
const RESTORES: usize = 3;

/// A write that returns the date of its slot, in microseconds.
const DATED: &str = "redis.call('INCR', 'dated') local now = redis.call('TIME') \
                     return now[1] .. string.format('%06d', now[2])";

#[derive(Clone, Copy, Debug)]
enum Accident {
    Of(Step),
    KillArchiver,
    /// Perhaps for longer than its lease, so that two archivers write at once afterwards.
    PauseArchiver,
    InStore(Fault),
    /// The store fails for longer than the nodes keep their log.
    Outrun,
}

const ALL_ACCIDENTS: [Accident; 14] = [
    Accident::Of(Step::KillOne),
    Accident::Of(Step::KillOne),
    Accident::Of(Step::KillAll),
    Accident::Of(Step::Join),
    Accident::Of(Step::FallBehind),
    Accident::KillArchiver,
    Accident::KillArchiver,
    Accident::PauseArchiver,
    Accident::PauseArchiver,
    Accident::InStore(Fault::Hang),
    Accident::InStore(Fault::Throttle),
    Accident::InStore(Fault::LoseAnswers),
    Accident::InStore(Fault::ReadOnly),
    Accident::Outrun,
];

/// A state that the cluster has had, and the dates at which it was the newest.
#[derive(Clone, Debug)]
struct Witnessed {
    state: (i64, String),
    dates: Range<u64>,
}

struct Run {
    life: Lifecycle,
    bucket: Bucket,
    archive: Archive,
    archivers: Vec<Process>,
    witnessed: Vec<Witnessed>,
}

#[test]
fn get_gives_the_digest_of_a_drawn_time_or_says_why_not() {
    needs!("redis-server");
    for seed in seeds(0..number("WARLOCK_ARCHIVE_RUNS", 4)) {
        let backend = BACKENDS[usize::try_from(seed % 4).unwrap()];
        println!("back end {backend}, WARLOCK_SEED={seed}");
        let mut run = Run::start(backend, seed);
        let newest = run.archive_through_accidents();
        let is_harmed = run.harm_store();
        run.restore_drawn_times(&newest, is_harmed);
    }
}

impl Run {
    fn start(backend: &'static str, seed: u64) -> Self {
        let (mut life, bucket) = (Lifecycle::start(backend, seed), Bucket::start().unwrap());
        bucket.state().page = life.draw.one(&[7, 1000]);
        let archive = Archive::in_bucket(&bucket);
        let archive = if life.draw.below(4) == 0 { archive.plain() } else { archive };
        Self { life, bucket, archive, archivers: Vec::new(), witnessed: Vec::new() }
    }

    /// Returns the last state, once the archive has it and all processes have ended.
    fn archive_through_accidents(&mut self) -> (i64, String) {
        // The state reaches the archive in its first base, or in the log.
        let round = self.life.draw.below(ACCIDENTS + 1);
        for step in 0..=ACCIDENTS {
            if step == round {
                let address = self.life.any_node();
                self.life.generator.write_round(address);
            }
            if step == 0 {
                (0..2).for_each(|_| self.start_archiver());
                self.archive.await_level(self.life.deployment.cluster.node(HOME));
            } else {
                let (home, seed) =
                    (self.life.deployment.cluster.node(HOME).client, self.life.draw.below(1 << 30));
                let accident = self.life.draw.one(&ALL_ACCIDENTS);
                println!("{:6.1?} {accident:?}", self.life.started.elapsed());
                if matches!(accident, Accident::Outrun) {
                    // A state in the gap. It needs two slots without other writers.
                    self.bucket.set_fault(Fault::ReadOnly);
                    self.witness();
                }
                while_writing(home, seed as u64, || self.suffer(accident));
            }
            self.witness();
        }
        self.life.deployment.undo();
        let newest = self.archive.await_level(self.life.deployment.cluster.node(HOME));
        assert!(self.archivers.iter_mut().all(Process::is_running));
        self.archivers.clear();
        self.life.deployment.cluster.nodes.clear();
        assert_eq!(self.bucket.state().overwrites, 0);
        newest
    }

    fn start_archiver(&mut self) {
        let node = self.life.deployment.cluster.node(self.life.draw.one(&[1, 2, 3])).client;
        let interval = self.life.draw.one(&["30ms", "100ms", "300ms"]);
        self.archivers.push(self.archive.start(node, &["--interval", interval]));
    }

    fn suffer(&mut self, accident: Accident) {
        let pause =
            |millis| let_time_pass("it lasts", Instant::now() + Duration::from_millis(millis));
        match accident {
            Accident::Of(step) => {
                self.life.deployment.undo();
                self.life.deployment.run(step);
            }
            Accident::KillArchiver => {
                self.archivers.remove(0).kill();
                self.start_archiver();
            }
            Accident::PauseArchiver => {
                self.archivers[0].signal(Signal::STOP);
                pause(self.life.draw.one(&[300, 4500]));
                self.archivers[0].signal(Signal::CONT);
            }
            Accident::InStore(fault) => {
                self.bucket.set_fault(fault);
                pause(self.life.draw.one(&[200, 1500]));
                self.bucket.set_fault(Fault::None);
            }
            Accident::Outrun => {
                let mut node = Connection::new(self.life.any_node());
                let padding = [words_with("SET absent", &[&vec![b'x'; 512 * 1024], b"XX"])];
                (0..40).for_each(|_| drop(node.pipeline(&padding)));
                self.life.deployment.run(Step::SnapshotAndRestart);
                self.bucket.set_fault(Fault::None);
            }
        }
    }

    /// Makes two dated writes in consecutive slots. The state after the first is that of all dates
    /// between them.
    fn witness(&mut self) {
        let mut node = Connection::new(self.life.any_node());
        let write = words_with("EVAL", &[DATED.as_bytes(), b"0"]);
        let witnessed = eventually("two writes have slots of their own", || {
            let mut slot_after = |command: &[_]| {
                let reply = node.attempt(command)?.remove(0);
                let warlock_resp::Value::Map(state) =
                    node.attempt(&[words("WARLOCK DIGEST")])?.remove(0)
                else {
                    return Err("no digest".to_owned());
                };
                Ok((text(&reply), (text(&state[0].1).parse::<i64>().unwrap(), text(&state[1].1))))
            };
            let (_, before) = slot_after(&[words("WARLOCK READY")])?;
            let (from, state) = slot_after(std::slice::from_ref(&write))?;
            let (to, after) = slot_after(std::slice::from_ref(&write))?;
            let dates = from.parse().map_err(|_| from)?..to.parse().map_err(|_| to)?;
            let is_alone = (before.0 + 1, state.0 + 1) == (state.0, after.0) && !dates.is_empty();
            is_alone.then_some(Witnessed { state, dates }).ok_or("others wrote too".to_owned())
        });
        self.witnessed.push(witnessed);
    }

    /// Perhaps loses or damages objects. Nothing could show the loss of the very last ones.
    fn harm_store(&mut self) -> bool {
        let (draw, objects) = (&mut self.life.draw, &mut self.bucket.state().objects);
        let count = draw.one(&[0, 0, 1, 3]);
        for _ in 0..count {
            let names = Vec::from_iter(objects.keys().cloned());
            let slot = |name: &str| {
                name.rsplit('/').next().unwrap().split('-').next().unwrap().parse::<u64>().ok()
            };
            let name = &names[draw.below(names.len())];
            let mut bytes = Vec::clone(&objects.remove(name).unwrap());
            let is_last = slot(name) == names.iter().filter_map(|it| slot(it)).max();
            let place = draw.below(bytes.len().max(1));
            let kind = if is_last {
                draw.one(&["flip", "cut", "swap"])
            } else {
                draw.one(&["flip", "cut", "swap", "lose", "lose"])
            };
            println!("{kind} {name}");
            match kind {
                // A description with another recipient would rightly refuse the key.
                _ if slot(name).is_none() => continue,
                "flip" => bytes.get_mut(place).into_iter().for_each(|byte| *byte ^= 0x10),
                "cut" => bytes.truncate(place),
                "swap" => bytes = objects.values().next().map(|it| it.to_vec()).unwrap_or_default(),
                _ => continue,
            }
            objects.insert(name.clone(), bytes.into());
        }
        count > 0
    }

    fn restore_drawn_times(&mut self, newest: &(i64, String), is_harmed: bool) {
        let listing = self.archive.listing();
        println!("{:6.1?} {listing}", self.life.started.elapsed());
        for _ in 0..RESTORES {
            let Witnessed { state, dates } =
                self.witnessed.swap_remove(self.life.draw.below(self.witnessed.len()));
            let between =
                dates.start + self.life.draw.below(1 << 30) as u64 % (dates.end - dates.start);
            let at = time_text(self.life.draw.one(&[dates.start, between, dates.end - 1]));
            let is_listed = listing["periods"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|period| (padded(&period["from"])..=padded(&period["to"])).contains(&at));
            match self.get(&["--at", &at]) {
                Ok(got) => assert_eq!((slot_and_digest(&got), is_listed), (state, true), "at {at}"),
                Err(failure) => self.expect_way_out(failure, is_harmed, !is_listed),
            }
        }
        match self.get(&[]) {
            Ok(got) => {
                // Keys go on expiring until the nodes are killed.
                let (slot, digest) = slot_and_digest(&got);
                assert!(slot > newest.0 || (slot, &digest) == (newest.0, &newest.1), "{got}");
                let kinds = kinds_in(self.archive.path("backup").as_ref());
                let mut missing = self.life.lasting();
                missing.retain(|it| {
                    !kinds.contains(it) && !["command part", "ended lock requests"].contains(&&**it)
                });
                assert!(missing.is_empty(), "not drawn: {missing:?}; see samples.rs");
            }
            Err(failure) => self.expect_way_out(failure, is_harmed, false),
        }
    }

    /// Follows the advice of a failure. It may lead to the next damaged object.
    fn expect_way_out(&mut self, mut failure: Json, is_harmed: bool, is_in_gap: bool) {
        assert!(is_harmed || is_in_gap, "{failure}");
        println!("refused: {}", failure["code"]);
        for _ in 0..if is_harmed { 4 } else { 1 } {
            let Some(time) = nearest_time(&failure).map(str::to_owned) else {
                return assert!(is_harmed && failure["code"] != "invalid-usage", "{failure}");
            };
            match self.get(&["--at", &time]) {
                Ok(_) => return,
                Err(next) => failure = next,
            }
        }
        panic!("the nearest time fails too: {failure}");
    }

    fn get(&mut self, flags: &[&str]) -> Result<Json, Json> {
        let memory = self.life.draw.one(&["1gb", "1gb", "1kb"]);
        let means = ["--backend-program", "redis-server", "--memory-max", memory];
        self.archive.get(&[&means[..], flags].concat()).map_err(|(status, failure)| {
            assert_eq!(status, 1, "{failure}");
            failure
        })
    }
}

fn slot_and_digest(got: &Json) -> (i64, String) {
    (got["applied"].as_i64().unwrap(), got["digest"].as_str().unwrap().to_owned())
}

/// A time with all six digits of its fraction, so that texts compare as times do.
fn padded(time: &Json) -> String {
    let text = time.as_str().unwrap().trim_end_matches('Z');
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    format!("{seconds}.{fraction:0<6}Z")
}
