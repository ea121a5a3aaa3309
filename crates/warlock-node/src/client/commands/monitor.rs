//! `MONITOR`: pushes a line for each command that any client sends to this node.

use std::io::Write as _;

use warlock_resp::Request;

use super::call::{Call, Outcome};
use super::row::{Row, command};
use crate::client::front::Front;
use crate::client::front::slow_log::first_secret;
use crate::client::limits::MONITORED_LENGTH_MAX;
use crate::client::state::ConnectionState;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("monitor", 1, monitor, "admin noscript loading stale", "server")
        .docs("1.0.0", "O(1)", "Be told of every command that clients send to this node"),
];

fn monitor(call: &mut Call<'_>) -> Outcome {
    if call.is_in_transaction() {
        return Err("ERR MONITOR isn't allowed for DENY BLOCKING client".into());
    }
    call.subscribers.set_monitor(call.connection.client.connection(), true, call.node.front);
    call.connection.is_monitor = true;
    call.ok()
}

/// The line for a request of this connection, encoded as a RESP reply.
pub(crate) fn monitor_line(
    front: &Front,
    state: &ConnectionState,
    request: Request<'_>,
) -> Vec<u8> {
    let us = front.surroundings.wall().micros();
    let (database, peer) = (state.database, state.client.peer().monitored());
    let (seconds, fraction) = (us / 1_000_000, us % 1_000_000);
    let mut line = format!("+{seconds}.{fraction:06} [{database} {peer}]").into_bytes();
    let secrets = first_secret(request);
    for (index, word) in request.args().enumerate() {
        let word = if index >= secrets { b"(redacted)" } else { word };
        let room = MONITORED_LENGTH_MAX.saturating_sub(line.len());
        line.extend_from_slice(b" \"");
        word.iter().take(room).for_each(|byte| escape(*byte, &mut line));
        if word.len() >= room {
            line.extend_from_slice(b"...\"");
            break;
        }
        line.push(b'"');
    }
    line.extend_from_slice(b"\r\n");
    line
}

fn escape(byte: u8, line: &mut Vec<u8>) {
    match byte {
        b'\\' | b'"' => line.extend_from_slice(&[b'\\', byte]),
        b'\n' => line.extend_from_slice(b"\\n"),
        b'\r' => line.extend_from_slice(b"\\r"),
        b'\t' => line.extend_from_slice(b"\\t"),
        0x07 => line.extend_from_slice(b"\\a"),
        0x08 => line.extend_from_slice(b"\\b"),
        b' '..=b'~' => line.push(byte),
        _ => write!(line, "\\x{byte:02x}").expect("memory takes every byte"),
    }
}
