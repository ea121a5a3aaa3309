//! Everything that can go wrong at once, and a verdict on every reply.
//!
//! Three tests share the kinds of fault. Each runs until all of its kinds have happened.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::{env, fs};

use tempfile::TempDir;
use warlock_support::{Root, needs};
use warlock_tests::WallClock;
use warlock_tests::chaos::{self, Kind, Options, Verdict};

/// Rings need five nodes, and halves and chains have more shapes there.
const FOR_FIVE_NODES: [Kind; 9] = [
    Kind::Halves,
    Kind::Ring,
    Kind::Chain,
    Kind::Kill,
    Kind::Pause,
    Kind::PauseMajority,
    Kind::Stop,
    Kind::DiskSlow,
    Kind::Transfer,
];

const fn is_by_operator(kind: Kind) -> bool {
    matches!(kind, Kind::Replace | Kind::Shrink | Kind::Reset | Kind::Accident(_))
}

/// A load that unoptimised nodes carry beside other tests.
fn options(kinds: Vec<Kind>, directory: &TempDir) -> Options {
    let seed = env::var("WARLOCK_SEED").map_or(1, |it| it.parse().expect("a seed is a number"));
    let folder = directory.path().join("found");
    Options { duration: None, clients: 4, rate: 400, kinds, ..Options::new(seed, folder) }
}

fn directory() -> TempDir {
    TempDir::with_prefix("warlock-chaos-").expect("a directory can be made")
}

fn repetition(options: &Options) -> String {
    format!(
        "repeat: WARLOCK_SEED={} cargo test --workspace --test it faults::chaos::",
        options.seed
    )
}

#[track_caller]
fn survive(nodes: u16, is_wanted: impl Fn(Kind) -> bool) {
    let directory = directory();
    let kinds = Kind::ALL.into_iter().filter(|kind| is_wanted(*kind)).collect();
    let options = Options { nodes, ..options(kinds, &directory) };
    let repetition = repetition(&options);
    match chaos::run(&options, &AtomicBool::new(false)) {
        Verdict::Held(figures) => {
            let planned = BTreeSet::from_iter(options.kinds.iter().map(|kind| kind.name()));
            assert_eq!(BTreeSet::from_iter(figures.faults.into_keys()), planned, "{repetition}");
        }
        Verdict::Broken(what, figures) => {
            let _kept = directory.keep();
            let story = fs::read_to_string(options.folder.join("story.txt")).unwrap_or_default();
            let folder = options.folder.display();
            panic!("{what}\n{story}{figures}\nlook at {folder}/README.txt first\n{repetition}");
        }
        Verdict::NotRun(why) => panic!("{why}\n{repetition}"),
    }
}

#[test]
fn five_nodes_survive_partitions_pauses_and_transfers() {
    needs!(Root, "ip", "mkfs.ext4", "nft", WallClock::library());
    survive(5, |kind| FOR_FIVE_NODES.contains(&kind));
}

#[test]
fn three_nodes_survive_replacements_and_accidents() {
    needs!(Root, "ip", "mkfs.ext4", WallClock::library());
    survive(3, is_by_operator);
}

#[test]
fn three_nodes_survive_outages_shortages_and_all_other_faults() {
    needs!(Root, "ip", "mkfs.ext4", "nft", WallClock::library());
    survive(3, |kind| !FOR_FIVE_NODES.contains(&kind) && !is_by_operator(kind));
}

#[test]
fn chaos_finds_what_disks_lose_that_ignore_syncs() {
    needs!(Root, "ip", "mkfs.ext4", WallClock::library());
    let directory = directory();
    let options = options(vec![Kind::PowerCutAll], &directory);
    let options = Options { disks_ignore_syncs: true, ..options };
    let repetition = repetition(&options);
    let verdict = chaos::run(&options, &AtomicBool::new(false));
    let Verdict::Broken(what, _) = verdict else { panic!("{verdict:?}\n{repetition}") };
    // Later writes may cover the loss of a value, but not that of an increment.
    let is_loss = what.contains("durability: ") || what.contains("single application: ");
    assert!(is_loss, "{what}\n{repetition}");
    for kept in ["README.txt", "story.txt", "histories", "n1/log", "n3/data", "n3/warlock.toml"] {
        assert!(options.folder.join(kept).exists(), "{kept} is kept");
    }
}
