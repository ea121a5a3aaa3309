//! The shortcuts for crowds of blocked clients change no result. Drawn logs of feature version 6
//! must give the replies and digests of release 0.6.0, which has no such shortcuts.

use warlock_store::conformance::Draw;
use warlock_store::{Directive, Feature};
use warlock_support::seeds::number;
use xxhash_rust::xxh3::Xxh3;

use super::log::{Log, NODES, Sender};

/// The fingerprints that release 0.6.0 gives for the seeds from 0 on.
const FINGERPRINTS: [u64; 24] = [
    0xc48c_63d6_2b04_9334,
    0x0234_32f3_f33f_1ff7,
    0x4798_59df_79bf_5e4c,
    0x2b68_3110_2bfe_7b31,
    0xe6d8_16e7_48a7_5c08,
    0xb34a_b0c0_6958_8224,
    0xece5_d200_b9c7_58b9,
    0x4f02_b26b_d6ae_507b,
    0x3482_d30e_e7a7_a3e9,
    0x097c_dbf5_123b_f8aa,
    0x97bd_9c8f_a82d_44b1,
    0x5878_30fe_c36c_fa6d,
    0xa3b6_2eb5_8092_ab79,
    0x6878_cba2_193c_d74a,
    0x18bb_54c3_e597_d332,
    0xab04_b2c4_43e7_e814,
    0x78fd_a605_721d_5aac,
    0xcece_5ba6_ca7c_1faf,
    0x3355_2291_0c4a_a0d8,
    0xb48e_c16a_59a8_c560,
    0xb139_d682_8a0b_22be,
    0x9b26_afed_8762_4704,
    0x8db6_361b_7ba1_15a6,
    0xb53c_7726_0760_2f0d,
];

/// The commands with which clients wait. In a key, `#` stands for the number of a client, `+` for
/// the next number, `@` for any number, and `^` for one of three common keys.
const WAITS: &[&str] = &[
    "BLPOP l# 0",
    "BLPOP l^ 1",
    "BRPOP l# l^ 0",
    "BRPOP l# lall 0",
    "BRPOP lall l# 1",
    "BRPOP l# l^ lall 0",
    "BLPOP l# l+ 0",
    "BLMPOP 0 2 l@ l@ LEFT COUNT 2",
    "BLMOVE l# l+ LEFT RIGHT 0",
    "BLMOVE l# l^ LEFT RIGHT 0",
    "BLMOVE l^ l# LEFT RIGHT 1",
    "BRPOPLPUSH l@ l@ 0",
    "BLPOP l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ l@ \
     l@ l@ l@ l@ l@ l@ l@ l@ 0",
    "BZPOPMIN z# z^ 0",
    "XREADGROUP GROUP g c# COUNT 1 BLOCK 0 STREAMS s^ >",
    "XREADGROUP GROUP h c# BLOCK 900 STREAMS s^ >",
    "XREADGROUP GROUP g c# COUNT 1 BLOCK 0 STREAMS s^ s^ > >",
    "LOCK.ACQUIRE k^ c# PX 300 BLOCK 900",
    "LOCK.ACQUIRE k^ c# PX 300 SHARED BLOCK 900 ALSO k^",
];
const PUSHES: &[&str] =
    &["LPUSH l@ a", "RPUSH l@ b", "RPUSH l@ c d e", "RPUSH l^ f", "ZADD z@ 1 a", "XADD s^ * f v"];
const OTHERS: &[&str] = &[
    "LLEN l@",
    "LLEN l@",
    "LPOP l@",
    "DEL l@",
    "RPUSH lall g",
    "PEXPIRE l@ 150",
    "ZCARD z@",
    "WATCH l@",
    "LOCK.FORCE k^ test",
    "LOCK.ACQUIRE k^ other PX 200",
];

struct Drawn {
    draw: Draw,
    log: Log,
    /// The numbers in keys are below this one.
    keys: usize,
    waits: [&'static str; 3],
    senders: Vec<Sender>,
}

impl Drawn {
    fn new(seed: u64) -> Self {
        let (mut draw, mut log) = (Draw(seed), Log::new(Feature::OrderedOffers.since().number()));
        draw.below(2);
        for (stream, group) in ["a", "b", "c"].into_iter().flat_map(|it| [(it, "g"), (it, "h")]) {
            log.send(Sender::new(1, 0), &format!("XGROUP CREATE s{stream} {group} $ MKSTREAM"));
        }
        // The largest crowds exceed the limits on the keys that one offer makes unsettled.
        let clients = draw.one(&[8, 20, 20, 40, 40, 80, 80, 600]);
        let keys = clients / draw.one(&[1, 1, 2]);
        let waits = [(); 3].map(|()| draw.one(WAITS));
        let mut drawn = Self { draw, log, keys, waits, senders: Vec::new() };
        (0..clients).for_each(|_| drawn.wait());
        drawn
    }

    fn wait(&mut self) {
        let [usual, second, third] = self.waits;
        let any = self.draw.one(WAITS);
        let wait = self.draw.one(&[usual, usual, usual, usual, second, second, third, any]);
        self.send(wait);
    }

    fn send(&mut self, template: &str) {
        let (line, sender) = (self.fill(template), self.sender());
        self.log.send(sender, &line);
    }

    fn act(&mut self) {
        let node = self.draw.one(&NODES);
        match self.draw.below(24) {
            0..3 => {
                let pushes = Vec::from_iter((0..self.keys.min(40)).map(|_| self.draw.one(PUSHES)));
                let count = 1 + self.draw.below(pushes.len());
                let lines = Vec::from_iter(pushes[..count].iter().map(|push| self.fill(push)));
                let sender = self.sender();
                self.log.transact(sender, &lines);
            }
            3..12 => {
                let lines = self.draw.one(&[PUSHES, OTHERS]);
                let line = self.draw.one(lines);
                self.send(line);
            }
            12..16 => (0..=self.draw.below(4)).for_each(|_| self.wait()),
            16..19 => {
                let gone = (0..=self.draw.below(6)).map(|_| self.draw.one(&self.senders));
                let ids = Vec::from_iter(gone.flat_map(|it| it.connection.to_le_bytes()));
                self.log.direct(node, Directive::Cancel(&ids));
            }
            19 if self.draw.below(8) == 0 => {
                self.log.direct(1, Directive::Absent(&node.to_le_bytes()));
            }
            _ => _ = self.log.answer(node),
        }
    }

    fn sender(&mut self) -> Sender {
        let sender = Sender::new(self.draw.one(&NODES), 1 + self.senders.len() as u64);
        self.senders.push(sender);
        sender
    }

    fn fill(&mut self, template: &str) -> String {
        let own = self.senders.len() % self.keys;
        let filled = template.chars().map(|symbol| match symbol {
            '#' => own.to_string(),
            '+' => (own + 1).to_string(),
            '@' => self.draw.below(self.keys).to_string(),
            '^' => self.draw.one(&["a", "b", "c"]).to_owned(),
            _ => symbol.to_string(),
        });
        filled.collect()
    }
}

/// The hash of all replies to a drawn log, and of the digest after each batch.
fn fingerprint(seed: u64) -> u64 {
    let (mut drawn, mut hash) = (Drawn::new(seed), Xxh3::new());
    for _ in 0..16 {
        (0..drawn.draw.below(8)).for_each(|_| drawn.act());
        let Drawn { draw, log, .. } = &mut drawn;
        log.commit();
        log.replies.drain(..).for_each(|reply| hash.update(&reply));
        hash.update(&log.replica.reader.checkpoint().digest.to_le_bytes());
        log.pass(draw.one(&[0, 0, 1, 1, 100, 100, 500]));
        log.has_new_master = draw.below(30) == 0;
        if draw.below(20) == 0 {
            let chunks = Vec::from_iter(log.replica.applier.snapshot());
            log.replica.restore(&chunks).expect("the snapshot is whole");
        }
    }
    hash.digest()
}

/// The test also prints as many fingerprints as `WARLOCK_FINGERPRINTS` says, to compare two builds
/// with more seeds.
#[test]
fn crowds_get_the_results_of_version_6() {
    for seed in 0..number("WARLOCK_FINGERPRINTS", 0) {
        println!("{seed} {:#018x}", fingerprint(seed));
    }
    for (seed, expected) in (0..).zip(FINGERPRINTS) {
        assert_eq!(fingerprint(seed), expected, "seed {seed}");
    }
}
