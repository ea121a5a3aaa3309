//! `MONITOR`: a line for each command that a client sends to this node.

use std::io::Write as _;

use warlock_resp::Request;

use crate::client::Front;
use crate::client::commands::slow_log::first_secret;
use crate::client::connection::state::Session;
use crate::client::limits::MONITORED_LENGTH_MAX;

/// The line for a command of this session, as a reply of RESP.
pub(crate) fn line(front: &Front, session: &Session, request: Request<'_>) -> Vec<u8> {
    let us = front.surroundings.wall().micros();
    let (database, peer) = (session.database, session.client.peer());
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
