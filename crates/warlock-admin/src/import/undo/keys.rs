//! The keys of an RDB file, in an order that depends only on their names.
//!
//! A backing Redis writes its keys in another order each time, and a run resumes by counting them.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek as _, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use sha2::{Digest as _, Sha256};
use warlock_node::ExportOptions;
use warlock_rdb::{Piece, read_pieces};

use super::Selection;
use crate::import::read_failed;
use crate::output::failure::Failure;

/// The type of a string in a payload, and the longest payload that looks like the token of a lock.
const STRING: u8 = 0;
const TOKEN_PAYLOAD_MAX: usize = 128;

/// A key of the file.
pub(super) struct Key {
    pub(super) database: u64,
    pub(super) name: Vec<u8>,
    pub(super) deadline_ms: Option<u64>,
    pub(super) payload: Vec<u8>,
}

/// The selected keys. Their names and values are in a temporary file.
pub(super) struct Keys {
    file: File,
    index: Vec<Place>,
    /// Bytes of the names and payloads in the flushed databases, selected or not.
    pub(super) flushed_length: u64,
}

struct Place {
    database: u8,
    name_hash: [u8; 16],
    deadline_ms: Option<u64>,
    name_length: usize,
    /// Of the name and the payload.
    bytes: Range<u64>,
}

impl Keys {
    pub(super) fn of(mut rdb: File, selection: &Selection<'_>) -> Result<Self, Failure> {
        let failed = |error: io::Error| read_failed(&error).advise("Make room in TMPDIR.");
        rdb.rewind().map_err(failed)?;
        let mut out = BufWriter::new(tempfile::tempfile().map_err(failed)?);
        let (mut index, mut end, mut flushed_length) = (Vec::new(), 0, 0);
        read_pieces(&mut BufReader::new(rdb), ExportOptions::UNDO.dialect, &mut |piece| {
            let Piece::Key { database, key: name, deadline_ms, payload } = piece else {
                return Ok(());
            };
            let Some(&database) = selection.databases.iter().find(|it| u64::from(**it) == database)
            else {
                return Ok(());
            };
            let length = (name.len() + payload.len()) as u64;
            flushed_length += length;
            if selection.pattern.is_none_or(|it| it.matches(&name)) {
                out.write_all(&name).and_then(|()| out.write_all(&payload)).map_err(failed)?;
                let name_hash = *Sha256::digest(&name).first_chunk().expect("it has 32 bytes");
                let (name_length, bytes) = (name.len(), end..end + length);
                index.push(Place { database, name_hash, deadline_ms, name_length, bytes });
                end += length;
            }
            Ok::<_, Failure>(())
        })?;
        index.sort_unstable_by_key(|it| (it.database, it.name_hash));
        let file = out.into_inner().map_err(|error| failed(error.into_error()))?;
        Ok(Self { file, index, flushed_length })
    }

    /// Identifies the names.
    pub(super) fn fingerprint(&self) -> String {
        let mut all = Sha256::new();
        for place in &self.index {
            all.update([place.database]);
            all.update(place.name_hash);
        }
        hex::encode(&all.finalize()[..8])
    }

    /// The keys after the first `skipped`.
    pub(super) fn after(&self, skipped: usize) -> impl Iterator<Item = Result<Key, Failure>> {
        self.index.iter().skip(skipped).map(|place| {
            let Place { database, deadline_ms, name_length, ref bytes, .. } = *place;
            let length = usize::try_from(bytes.end - bytes.start).expect("it was in memory");
            let mut payload = vec![0; length];
            self.file.read_exact_at(&mut payload, bytes.start).map_err(|it| read_failed(&it))?;
            let name = payload.drain(..name_length).collect();
            Ok(Key { database: database.into(), name, deadline_ms, payload })
        })
    }
}

impl Key {
    pub(super) fn is_of_session(&self) -> bool {
        self.deadline_ms == Some(ExportOptions::OF_SESSION_MS)
    }

    pub(super) fn has_expired(&self, now_ms: u64) -> bool {
        self.deadline_ms.is_some_and(|it| it <= now_ms)
    }

    pub(super) const fn length(&self) -> usize {
        self.name.len() + self.payload.len()
    }

    /// A short string with a deadline, or a key with a deadline that is called a lock.
    pub(super) fn looks_like_lock(&self) -> bool {
        let is_token = self.payload[0] == STRING && self.payload.len() <= TOKEN_PAYLOAD_MAX;
        let is_called = || self.name.windows(4).any(|it| it.eq_ignore_ascii_case(b"lock"));
        self.deadline_ms.is_some() && (is_token || is_called())
    }
}
