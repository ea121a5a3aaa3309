//! Users files, the rules of `ACL SETUSER`, and commands of the users that they make: no panic,
//! every error is one line, and a saved file loads with the same rules.
#![no_main]

use libfuzzer_sys::fuzz_target;
use warlock_store::access::{CommandKind, Selector, Users, UsersChange};
use warlock_store::conformance::with_request;
use warlock_store::{authorize, lookup};

// A test of the store runs the same function.
#[path = "../../../crates/warlock-store/tests/store/authorize/fuzzed.rs"]
mod fuzzed;

fuzz_target!(|data: &[u8]| {
    fuzzed::check(data);
});
