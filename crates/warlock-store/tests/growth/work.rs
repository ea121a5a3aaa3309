//! Counts the work of a closure, whether the store charges for it or not.

use std::any::type_name_of_val;
use std::cell::Cell;
use std::hint::black_box;
use std::process::Command;
use std::{env, fs};

/// Names the file of Callgrind in a process that runs under it.
const PROFILE: &str = "WARLOCK_CALLGRIND_FILE";
/// The number of allocated bytes that count as much as one allocation.
const BYTES_PER_ALLOCATION: u64 = 1024;

thread_local! {
    /// How many files Callgrind has written.
    static DUMPS: Cell<u64> = const { Cell::new(0) };
}

/// The instructions that `run` executes under Callgrind, and otherwise its allocations.
pub(super) fn count(mut run: impl FnMut()) -> u64 {
    let Ok(profile) = env::var(PROFILE) else {
        let counts = allocation_counter::measure(run);
        return counts.count_total + counts.bytes_total / BYTES_PER_ALLOCATION;
    };
    counted_by_callgrind(&mut run);
    DUMPS.set(DUMPS.get() + 1);
    let path = format!("{profile}.{}", DUMPS.get());
    let dump = fs::read_to_string(&path).expect("Callgrind writes a file after each call");
    fs::remove_file(path).expect("the file was just read");
    let total = dump.lines().find_map(|line| line.strip_prefix("totals: ")?.trim().parse().ok());
    total.expect("the file has the number of instructions")
}

pub(super) fn is_in_instructions() -> bool {
    env::var_os(PROFILE).is_some()
}

/// Runs a test of this program again, with work counted in instructions.
pub(super) fn repeat_in_instructions(test: &str) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let profile = folder.path().join("profile");
    let function = type_name_of_val(&counted_by_callgrind);
    let output = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind"])
        .args(["--zero-before", "--dump-after"].map(|it| format!("{it}={function}")))
        .arg(format!("--callgrind-out-file={}", profile.display()))
        .arg(env::current_exe().expect("the path of this program"))
        .args(["--exact", test])
        .env(PROFILE, &profile)
        .output()
        .expect("valgrind starts");
    let [out, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(output.status.success() && out.contains("1 passed"), "{out}{errors}");
}

#[inline(never)]
fn counted_by_callgrind(run: &mut dyn FnMut()) {
    run();
    // Callgrind would miss the end of a tail call.
    black_box(());
}
