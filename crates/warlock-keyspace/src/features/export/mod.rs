//! Converts the chunks of a snapshot into an RDB file.
//!
//! A snapshot has the elements of a large value before its key, and RDB has the key and the counts
//! first. One value at a time therefore waits in a [`Scratch`] file, and the memory of an export
//! grows only with the longest element.

mod backing;
mod items;
mod libraries;
mod spool;
mod streams;
mod summary;

use std::io::{self, Write};

use warlock_rdb::BackLengths;
use warlock_rdb::write::{Dialect, Encoder, File, Layout};

use self::items::Items;
pub use self::libraries::library_as_written;
pub use self::spool::Scratch;
use self::spool::Spool;
pub use self::summary::{Exported, Loss};
use warlock_data::base::deadline::{Clock, Deadline};
use warlock_data::base::placement::Order;
use warlock_data::storage::saved::{Header, RestoreError, SNAPSHOT_VERSION};

use crate::features::shadows;
use crate::snapshot::restore::IMPORT_MARKER;
use crate::snapshot::write::{DATA, END, HEADER, RDB};

/// What an export contains, and for whom.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExportOptions {
    /// The format of the file.
    pub dialect: Dialect,
    /// Only the function libraries, and no keys.
    pub is_functions_only: bool,
    /// Feeds are left out, because no flush removes them. Keys of sessions are included, with the
    /// deadline [`Self::OF_SESSION_MS`].
    pub is_for_undo: bool,
}

impl ExportOptions {
    /// The keys that a flush removes, in a format that has everything about them.
    pub const UNDO: Self =
        Self { dialect: Dialect::Redis88, is_functions_only: false, is_for_undo: true };

    /// The deadline that marks the key of a session in such a file.
    pub const OF_SESSION_MS: u64 = 1;
}

/// Writes the state in the `chunks` of a snapshot to `out`. The file gets its end only after the
/// last chunk, so a failure never leaves one that a server would load.
///
/// # Errors
/// That of `chunks`, `scratch` or `out`, or one that wraps a [`RestoreError`].
pub fn export(
    chunks: &mut dyn Iterator<Item = io::Result<Vec<u8>>>,
    options: ExportOptions,
    scratch: &mut dyn Scratch,
    out: &mut dyn Write,
) -> io::Result<Exported> {
    let header = header(&chunks.next().ok_or_else(incomplete)??)?;
    let clock = Clock { log_time_us: header.log_time_us, date_ahead_us: header.date_ahead_us };
    let file = Encoder::begin(out, options.dialect, clock.date_us() / 1_000_000)?;
    let mut output = Output { file, options, clock, exported: Exported::default() };
    let (mut spool, mut items) = (Spool::new(scratch), Items::new(Order(header.order)));
    let mut is_complete = false;
    while let Some(chunk) = chunks.next().transpose()? {
        match chunk.split_first() {
            Some((&DATA, records)) if !is_complete => {
                items.convert(records, &mut spool, &mut output)?;
            }
            Some((&RDB, _)) if items.count() == 0 => {
                backing::convert(chunk, chunks, &mut spool, &mut output)?;
                items.skip_shadows();
            }
            Some((&END, count)) if count == header.items.to_le_bytes() => is_complete = true,
            _ => return Err(malformed("a chunk out of place")),
        }
    }
    if !is_complete || items.count() != header.items {
        return Err(incomplete());
    }
    let Output { mut file, exported, .. } = output;
    // Whoever fetches the file with `SYNC` sees no summary, but the server that loads it logs this.
    for loss in exported.losses() {
        file.metadata("%warlock", &format!("left out: {}", loss.text))?;
    }
    file.finish().map(|()| exported)
}

/// The file, and what has gone into it.
struct Output<'a> {
    file: Encoder<File<&'a mut dyn Write>>,
    options: ExportOptions,
    clock: Clock,
    exported: Exported,
}

/// A key that is exported.
#[derive(Clone, Copy)]
struct Key<'a> {
    database: u64,
    name: &'a [u8],
    /// As a date.
    deadline_ms: Option<u64>,
}

impl Output<'_> {
    /// The key, unless it is left out.
    fn admit<'k>(
        &mut self,
        (database, name): (u64, &'k [u8]),
        deadline: Option<Deadline>,
    ) -> Option<Key<'k>> {
        if self.options.is_functions_only || deadline.is_some_and(|it| self.clock.is_due(it)) {
            return None;
        }
        // `warlock-admin` records its progress in these keys.
        let is_import = name == IMPORT_MARKER;
        if is_import || name.starts_with(b"warlock-admin:undo:") {
            self.exported.has_import_marker |= is_import;
            return None;
        }
        // Nothing could end its session in Redis, so it would stay for ever.
        if deadline.and_then(Deadline::session).is_some() {
            self.exported.session_keys += 1;
            let deadline_ms = Some(ExportOptions::OF_SESSION_MS);
            return self.options.is_for_undo.then_some(Key { database, name, deadline_ms });
        }
        let deadline_ms = deadline.map(|it| self.clock.date_ms(shadows::shown(it)));
        Some(Key { database, name, deadline_ms })
    }

    fn begin(&mut self, key: Key<'_>, layout: Layout) -> io::Result<()> {
        self.exported.keys += 1;
        self.file.key((key.database, key.name), key.deadline_ms, layout)
    }

    /// Begins a collection of `count` elements.
    fn begin_counted(&mut self, key: Key<'_>, layout: Layout, count: u64) -> io::Result<()> {
        self.begin(key, layout)?;
        self.file.number(count)
    }

    fn library(&mut self, source: &[u8]) -> io::Result<()> {
        self.exported.libraries += 1;
        match self.options.dialect.is_of_valkey() {
            true => self.file.library(source),
            false => self.file.library(&libraries::for_redis(source)),
        }
    }

    /// Notes a stream that only servers with the back-lengths of the dialect can read.
    fn note_dependent(&mut self, key: Key<'_>) {
        if self.options.dialect.back_lengths() == BackLengths::Padded {
            self.exported.note_padded_stream(key.name);
        }
    }
}

fn header(chunk: &[u8]) -> io::Result<Header> {
    let [HEADER, low, high, body @ ..] = chunk else {
        return Err(malformed("it does not start with a header"));
    };
    match u16::from_le_bytes([*low, *high]) {
        SNAPSHOT_VERSION => wincode::deserialize_exact(body).map_err(|_| malformed("cut header")),
        version => Err(io::Error::other(RestoreError::Version(version))),
    }
}

fn malformed(what: &'static str) -> io::Error {
    io::Error::other(RestoreError::Malformed(what))
}

fn incomplete() -> io::Error {
    io::Error::other(RestoreError::Incomplete)
}

/// Splits `N` bytes off the front of a record or an element.
fn take<const N: usize>(bytes: &mut &[u8]) -> io::Result<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk().ok_or_else(|| malformed("cut record"))?;
    *bytes = rest;
    Ok(*first)
}

/// The same for a string that has its length in front.
fn take_string<'a>(bytes: &mut &'a [u8]) -> io::Result<&'a [u8]> {
    let (first, rest) =
        warlock_data::value::packed::element(bytes).ok_or_else(|| malformed("cut element"))?;
    *bytes = rest;
    Ok(first)
}
