//! Any content of `cluster.token_file`: no panic, and a join token that is accepted can be written
//! and read again.
#![no_main]

use libfuzzer_sys::fuzz_target;
use warlock_node::TokenFile;

fuzz_target!(|bytes: &[u8]| TokenFile::check_any(bytes));
