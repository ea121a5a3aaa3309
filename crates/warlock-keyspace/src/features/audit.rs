//! Keeps the newest records of the audit trail in a hidden database (A16).

use std::collections::VecDeque;

use warlock_data::access::{Account, AuditRecord};
use warlock_data::base::limits::{AUDIT_RECORDS, AUDIT_TEXT_LENGTH};
use warlock_data::base::version::Feature;

use super::settings::{get, put};
use crate::keyspace::Keyspace;

/// Records an act of the current entry. The oldest record makes room for it.
pub fn append(keyspace: &mut Keyspace, user: &str, address: &str, text: &str) {
    let state = &keyspace.state;
    let record = AuditRecord {
        number: count(keyspace) + 1,
        slot: state.slot,
        date_us: state.clock.date_us(),
        node: state.clients.origin().node,
        user: shortened(user),
        address: shortened(address),
        text: shortened(text),
    };
    put(keyspace, &key(record.number), &wincode::serialize(&record).expect("a record is small"));
    put(keyspace, COUNT, &record.number.to_le_bytes());
    let mut trail = keyspace.shared.security.audit.write();
    if trail.len() as u64 == AUDIT_RECORDS {
        trail.pop_front();
    }
    trail.push_back(record);
}

/// Records the forced locks and flushes of the current entry. They are among its events, which
/// follow the first `events`, because a script or a transaction that is undone leaves none.
pub fn note_commands(keyspace: &mut Keyspace, events: usize, address: &[u8]) {
    if !keyspace.shared.has(Feature::Users) {
        return;
    }
    for line in keyspace.state.events.audited_after(events) {
        let users = &keyspace.state.access.users;
        let user = users.acting(keyspace.state.user).map_or("", Account::name).to_owned();
        append(keyspace, &user, &String::from_utf8_lossy(address), &line);
    }
}

/// Shows the stored records to readers.
pub fn load(keyspace: &Keyspace) {
    let count = count(keyspace);
    let numbers = count.saturating_sub(AUDIT_RECORDS) + 1..=count;
    let records =
        numbers.filter_map(|it| wincode::deserialize_exact(&get(keyspace, &key(it))).ok());
    *keyspace.shared.security.audit.write() = VecDeque::from_iter(records);
}

fn count(keyspace: &Keyspace) -> u64 {
    get(keyspace, COUNT).first_chunk().copied().map_or(0, u64::from_le_bytes)
}

fn key(number: u64) -> [u8; 3] {
    let [low, high, ..] = (number % AUDIT_RECORDS).to_le_bytes();
    [b'a', low, high]
}

fn shortened(text: &str) -> String {
    match text.len() <= AUDIT_TEXT_LENGTH {
        true => text.to_owned(),
        false => format!("{}...", &text[..text.floor_char_boundary(AUDIT_TEXT_LENGTH)]),
    }
}

const _: () = assert!(AUDIT_RECORDS <= 1 << 16, "a key has two bytes for the place");

/// The key of the number of records that were ever made.
const COUNT: &[u8] = b"AUDITED";
