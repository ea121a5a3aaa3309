//! Message version 1, which release 0.1.0 speaks. It differs from the next in one field: a
//! heartbeat lacks its last byte, `is_upgrade_manual`.

use alloc::vec::Vec;

use super::DecodeError;
use crate::wire::Message;

/// How a heartbeat begins: with the index of its variant.
const HEARTBEAT: [u8; 4] = 10_u32.to_le_bytes();

pub(super) fn serialize(message: &Message, out: &mut Vec<u8>) {
    super::serialize(message, out);
    if matches!(message, Message::Heartbeat(_)) {
        out.pop();
    }
}

pub(super) fn deserialize(body: &[u8]) -> Result<Message, DecodeError> {
    match body.starts_with(&HEARTBEAT) {
        true => super::deserialize(&[body, &[u8::from(false)]].concat()),
        false => super::deserialize(body),
    }
}
