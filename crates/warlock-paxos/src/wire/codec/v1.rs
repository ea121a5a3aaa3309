//! Message version 1, which release 0.1.0 speaks. Four messages lack their last fields: a
//! heartbeat `is_upgrade_manual`, `priority` and `lengths`, an `Ack` `length`, a `P1a` `rest`, and
//! a `P1b` `first` and `rest`. There is no `Note`.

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

/// The encoding of a heartbeat's last fields.
const PLAIN_HEARTBEAT: &[u8] = &[0; 6];

/// The encoding of `first` and `rest` in a promise that has one part.
const ONE_PART: &[u8] = &[1, 0, 0, 0, 0, 0, 0, 0, 0];
const _: () = assert!(Slot::FIRST.position() == 1);

pub(super) fn serialize(message: &Message, out: &mut Vec<u8>) {
    let start = out.len();
    if let Message::P1a(p1a) = message {
        super::serialize(&Message::P1a(P1a { rest: None, ..*p1a }), out);
    } else if let Message::P1b(p1b) = message {
        super::serialize(&Message::P1b(whole_or_refusal(p1b)), out);
    } else if let Message::Heartbeat(beat) = message {
        super::serialize(&Message::Heartbeat(Heartbeat { lengths: None, ..beat.clone() }), out);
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
    let has_surplus = matches!(
        message,
        Message::P1a(P1a { rest: Some(_), .. })
            | Message::P1b(P1b { rest: Some(_), .. })
            | Message::Heartbeat(Heartbeat { lengths: Some(_), .. })
            | Message::Ack(Ack { length: Some(_), .. })
    );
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

/// An old scout would take a part for the whole promise, so it gets a refusal instead.
fn whole_or_refusal(p1b: &P1b) -> P1b {
    let whole = P1b { first: Slot::FIRST, rest: None, ..p1b.clone() };
    match p1b.rest {
        None => whole,
        Some(_) => P1b { promised: Ballot::ZERO, pvalues: Vec::new(), ..whole },
    }
}
