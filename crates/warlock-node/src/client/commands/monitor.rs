//! `MONITOR`: pushes a line for each command that this node executes.
//!
//! The workers show what they answer themselves. The commands of the log, which are those of all
//! nodes' clients, are shown when they are applied.

use super::call::{Call, Outcome};
use super::row::{Row, command};

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("monitor", 1, monitor, "admin noscript loading stale", "server")
        .docs("1.0.0", "O(1)", "Be told of every command that this node executes"),
];

fn monitor(call: &mut Call<'_>) -> Outcome {
    if call.is_in_transaction() {
        return Err("ERR MONITOR isn't allowed for DENY BLOCKING client".into());
    }
    call.subscribers.set_monitor(call.connection.client.connection(), true, call.node.shared);
    call.connection.is_monitor = true;
    call.ok()
}
