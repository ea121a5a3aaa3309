//! Tests that cannot share their process with other tests.

use std::process::Command;
use std::{env, thread};

/// Set in the process that runs only one test.
const IS_ALONE: &str = "WARLOCK_TEST_ALONE";

/// Runs the body of the current test in a new process of this test program.
///
/// # Panics
/// If the test fails there.
#[track_caller]
pub fn in_own_process(body: impl FnOnce()) {
    let current = thread::current();
    // The harness names a thread after its test. On the main thread no other test runs beside it.
    let name = current.name().expect("the thread of a test has a name");
    if name == "main" || env::var_os(IS_ALONE).is_some() {
        return body();
    }
    let program = env::current_exe().expect("the path of this program is known");
    let output = Command::new(program).args(["--exact", name]).env(IS_ALONE, "1").output();
    let output = output.expect("this program can be started again");
    let [said, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(said.contains("test result: ok. 1 passed"), "{said}{errors}");
}
