//! An operator's change neither opens the cluster nor locks anybody out, and a right that is
//! lost ends on every route.

mod apps;
mod certificates;
mod edits;
mod openness;
mod operators;
mod routes;
pub(crate) mod usage;
mod users;

use warlock_tests::{Client, text};

/// The reply to a command with spaces between its words, also if it is an error.
fn reply(client: &mut Client, line: &str) -> String {
    text(&client.call(&Vec::from_iter(line.split(' '))).unwrap())
}
