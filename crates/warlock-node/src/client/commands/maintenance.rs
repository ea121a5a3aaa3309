//! `CLIENT MAINT_NOTIFICATIONS`: pushes that ask a client to wait, or to move to another node.

use warlock_resp::{Protocol, ReplyWriter};

use super::call::{Call, NodeView, Outcome, SYNTAX, integer};
use super::client::CLIENT;
use super::row::{Row, subcommand};
use crate::api::worker::Maintenance;
use crate::status::{Role, State};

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
        // Clients behind one shared address may be unable to reach a node by its own.
        let wants_address = !call.node.front.identity.pose.is_one_server()
            && !call.args.rest().any(|word| word.eq_ignore_ascii_case(b"none"));
        call.subscribers.start_notices(id, wants_address, call.node.shared);
    }
    call.ok()
}

/// Encodes a notice. Unless the client `wants_address`, it reconnects to the name that it knows.
pub(crate) fn maintenance_notice(
    node: NodeView<'_>,
    notice: Maintenance,
    wants_address: bool,
) -> Vec<u8> {
    /// How long a client waits, or stays on the other node: enough for a restart.
    const LASTS_SECONDS: i64 = 15;
    let mut bytes = Vec::new();
    let mut reply = ReplyWriter::new(&mut bytes, Protocol::Resp3);
    let (name, number, length) = match notice {
        Maintenance::FailingOver(number) => ("FAILING_OVER", number, 3),
        Maintenance::FailedOver(number) => ("FAILED_OVER", number, 2),
        Maintenance::Moving => ("MOVING", node.front.identity.started.nanos() % (1 << 30), 4),
    };
    reply.push(length);
    reply.simple(name);
    reply.integer(integer(number));
    if length > 2 {
        reply.integer(LASTS_SECONDS);
    }
    if notice == Maintenance::Moving {
        let status = node.status();
        let others =
            status.nodes.iter().filter(|it| it.id != status.local && it.state == State::Up);
        match others.max_by_key(|it| it.role == Role::Master).filter(|_| wants_address) {
            Some(other) => reply.bulk(other.addr.as_bytes()),
            None => reply.null(),
        }
    }
    bytes
}
