//! The connection command of `docs/internals/commands.md`, so that the compiler checks the page.

use super::call::{Call, Outcome};
use super::row::{Row, command};

#[rustfmt::skip]
const _: &[Row] = &[
    command("uptime", -1, uptime, "loading stale fast", "server")
        .docs("0.5.0", "O(1)", "Get the time since this node started").usage("[MILLISECONDS]"),
];

fn uptime(call: &mut Call<'_>) -> Outcome {
    let unit = if call.args.takes("MILLISECONDS") { 1 } else { 1000 };
    call.args.end()?;
    let uptime = call.node.now.since(call.node.front.identity.started);
    call.integer(uptime.millis() / unit)
}

/// The other calls that the page names.
const _: fn(&mut Call<'_>) -> Outcome = |call| {
    let _ = (call.is_being_queued(), call.connection.database, &call.reply);
    call.bulk("bytes")?;
    call.text("text")?;
    call.ok()
};
