//! Message version 1, which release 0.1.0 speaks. Four messages lack their last fields: a
//! heartbeat those from `is_upgrade_manual` on, an `Ack` `length`, a `P1a` `rest`, and a `P1b`
//! those from `first` on. There is no `Note`, and there are no read leases.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::DecodeError;
use crate::base::{Ballot, Slot};
use crate::wire::{Ack, Heartbeat, Message, P1a, P1b};

/// How these messages begin: with the index of their variant.
const P1A: [u8; 4] = 0_u32.to_le_bytes();
const P1B: [u8; 4] = 1_u32.to_le_bytes();
const HEARTBEAT: [u8; 4] = 10_u32.to_le_bytes();
const ACK: [u8; 4] = 11_u32.to_le_bytes();

/// The encoding of `false` and of `None`.
const NOTHING: &[u8] = &[0];

/// The encoding of the last fields of a heartbeat that makes no use of them: `is_upgrade_manual`,
/// `priority`, `lengths` and `holders`.
const PLAIN_HEARTBEAT: &[u8] = &[0; 1 + 4 + 1 + 8];

/// The encoding of `first`, `rest` and `holders` in a promise that has one part and no holders.
const ONE_PART: &[u8] = &[1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
const _: () = assert!(Slot::FIRST.position() == 1);

pub(super) fn serialize(message: &Message, out: &mut Vec<u8>) {
    let start = out.len();
    if let Message::P1a(p1a) = message {
        super::serialize(&Message::P1a(P1a { rest: None, ..*p1a }), out);
    } else if let Message::P1b(p1b) = message {
        super::serialize(&Message::P1b(Box::new(whole_or_refusal(p1b))), out);
    } else if let Message::Heartbeat(heartbeat) = message {
        super::serialize(&Message::Heartbeat(Box::new(plain(heartbeat))), out);
    } else if let Message::Ack(ack) = message {
        super::serialize(&Message::Ack(Ack { length: None, ..*ack }), out);
    } else {
        super::serialize(message, out);
    }
    out.truncate(out.len() - missing_fields(&out[start..]).len());
}

pub(super) fn deserialize(body: &[u8]) -> Result<Message, DecodeError> {
    let message = match missing_fields(body) {
        [] => super::deserialize(body)?,
        missing => super::deserialize(&[body, missing].concat())?,
    };
    // Surplus bytes at the end of the body would be read as these fields.
    let mut again = Vec::new();
    if !missing_fields(body).is_empty() {
        serialize(&message, &mut again);
    }
    let has_surplus = !again.is_empty() && again != body;
    if has_surplus || !message.exists_in(1) { Err(DecodeError::Malformed) } else { Ok(message) }
}

/// The bytes that version 2 appends to the message in `body`.
fn missing_fields(body: &[u8]) -> &'static [u8] {
    match body.first_chunk() {
        Some(&(P1A | ACK)) => NOTHING,
        Some(&HEARTBEAT) => PLAIN_HEARTBEAT,
        Some(&P1B) => ONE_PART,
        _ => &[],
    }
}

/// An old acceptor would not remember holders, so it is not asked to grant a round that has any.
fn plain(heartbeat: &Heartbeat) -> Heartbeat {
    let lease = heartbeat.lease && heartbeat.holders.is_empty();
    Heartbeat { lease, lengths: None, holders: Vec::new(), ..heartbeat.clone() }
}

/// An old scout would take a part for the whole promise, and would not wait for holders, so it gets
/// a refusal instead.
fn whole_or_refusal(p1b: &P1b) -> P1b {
    let whole = P1b { first: Slot::FIRST, rest: None, holders: Vec::new(), ..p1b.clone() };
    match p1b.rest.is_none() && p1b.holders.is_empty() {
        true => whole,
        false => P1b { promised: Ballot::ZERO, pvalues: Vec::new(), ..whole },
    }
}
