//! Notes: what the host of one member tells the host of another, beside the log.
//!
//! A note may be lost, duplicated, delayed or overtaken, like any message. It is dropped if the
//! connection is congested. A receiver ignores a kind that
//! it does not know.

use bytes::Bytes;
use warlock_paxos::limits::NOTE_LENGTH_MAX;

/// The longest body of a note in bytes.
pub const NOTE_BODY_MAX: usize = NOTE_LENGTH_MAX - 1;

/// Which part of the host reads a note. The number is the first byte on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoteKind {
    /// A `CLIENT` command that covers the cluster, or its result.
    Clients = 1,
    /// Samples of the use of keys, for eviction.
    Usage = 2,
    /// A request for a piece of all records of use.
    UsageWanted = 3,
    /// Such a piece.
    UsageRecalled = 4,
    /// A request for the receiver's report, which `WARLOCK OVERVIEW` shows.
    ReportWanted = 5,
    /// That report, as JSON.
    Report = 6,
    /// An operator command for the master.
    Operation = 7,
    /// Its reply.
    Outcome = 8,
    /// What the sender knows of archives and backups, as JSON.
    Archives = 9,
}

/// One note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// Which part reads the body.
    pub kind: NoteKind,
    /// At most [`NOTE_BODY_MAX`] bytes.
    pub body: Bytes,
}

impl Note {
    /// The bytes of the peer message.
    ///
    /// # Panics
    /// If the body is too long.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        assert!(self.body.len() <= NOTE_BODY_MAX, "a note of {} bytes", self.body.len());
        [&[self.kind as u8][..], &self.body[..]].concat().into()
    }

    /// Reads the bytes of a peer message; `None` for an unknown kind.
    #[must_use]
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let first = *bytes.first()?;
        let kinds = [
            NoteKind::Clients,
            NoteKind::Usage,
            NoteKind::UsageWanted,
            NoteKind::UsageRecalled,
            NoteKind::ReportWanted,
            NoteKind::Report,
            NoteKind::Operation,
            NoteKind::Outcome,
            NoteKind::Archives,
        ];
        let kind = kinds.into_iter().find(|it| *it as u8 == first)?;
        Some(Self { kind, body: bytes.slice(1..) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_note_fits_a_message_and_an_unknown_kind_is_ignored() {
        let note = Note { kind: NoteKind::Usage, body: vec![9; NOTE_BODY_MAX].into() };
        assert_eq!(note.encode().len(), NOTE_LENGTH_MAX);
        assert_eq!(Note::decode(&note.encode()), Some(note));
        assert_eq!(Note::decode(&Bytes::from_static(&[200, 1])), None);
        assert_eq!(Note::decode(&Bytes::new()), None);
    }
}
