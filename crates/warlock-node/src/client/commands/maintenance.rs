//! `CLIENT MAINT_NOTIFICATIONS`: pushes that ask a client to wait while there is no master.

use warlock_resp::{Protocol, ReplyWriter};

use super::call::{Call, Outcome, SYNTAX, integer};
use super::client::CLIENT;
use super::row::{Row, subcommand};
use crate::api::worker::Maintenance;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    subcommand("client|maint_notifications", -3, notifications, CLIENT)
        .docs("8.2.0", "O(1)", "Ask for notices of maintenance of the server")
        .usage("<ON | OFF> [name value [name value ...]]"),
];

fn notifications(call: &mut Call<'_>) -> Outcome {
    let id = call.connection.client.connection();
    call.subscribers.stop_notices(id, call.node.shared);
    let is_on = call.args.takes("ON");
    if !is_on && !call.args.takes("OFF") {
        return Err(SYNTAX);
    }
    // RESP2 has no pushes.
    if is_on && call.connection.protocol == Protocol::Resp3 {
        call.subscribers.start_notices(id, call.node.shared);
    }
    call.ok()
}

/// Encodes a notice.
pub(crate) fn maintenance_notice(notice: Maintenance) -> Vec<u8> {
    /// How long a client extends its timeouts.
    const LASTS_SECONDS: i64 = 15;
    let mut bytes = Vec::new();
    let mut reply = ReplyWriter::new(&mut bytes, Protocol::Resp3);
    let (name, number, length) = match notice {
        Maintenance::FailingOver(number) => ("FAILING_OVER", number, 3),
        Maintenance::FailedOver(number) => ("FAILED_OVER", number, 2),
    };
    reply.push(length);
    reply.simple(name);
    reply.integer(integer(number));
    if length > 2 {
        reply.integer(LASTS_SECONDS);
    }
    bytes
}
