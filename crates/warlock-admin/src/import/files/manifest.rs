//! The manifest of an append-only file, which Redis 7 and later keep in several parts.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans};

use super::packing::Content;
use super::unreadable;
use crate::import::limits::MANIFEST_LENGTH;
use crate::import::unfit;
use crate::output::failure::Failure;

/// The files that a manifest names.
#[derive(Debug, Default)]
pub(super) struct Manifest {
    /// The base, if there is one, and the files of later commands, in order.
    pub(super) parts: Vec<PathBuf>,
    /// Files that a rewrite has replaced.
    pub(super) history: Vec<PathBuf>,
}

impl Manifest {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let mut text = Vec::new();
        let file = File::open(path).map_err(|error| unreadable(path, &error))?;
        let mut content = Content::open(path, file)?.into_reader().take(MANIFEST_LENGTH as u64 + 1);
        content.read_to_end(&mut text).map_err(|error| unreadable(path, &error))?;
        Self::parse(path, &text).ok_or_else(|| {
            let message = format!("{} is damaged, or is no manifest of an AOF", path.display());
            unfit(message, "Copy the whole directory of the AOF again.")
        })
    }

    /// Each line has names and values, quoted like an inline command: `file a.rdb seq 1 type b`.
    fn parse(path: &Path, text: &[u8]) -> Option<Self> {
        let (mut manifest, mut base) = (Self::default(), None);
        let mut parser = RequestParser::new(RequestLimits::AUTHENTICATED);
        let mut spans = RequestSpans::default();
        let lines = text.split_inclusive(|byte| *byte == b'\n');
        for line in lines.filter(|line| !line.starts_with(b"#")) {
            match parser.parse(line, &mut spans).ok()? {
                Progress::Incomplete => return None,
                Progress::Empty { .. } => continue,
                Progress::Complete { .. } => {}
            }
            let words: Vec<_> = spans.request(line).args().collect();
            let value =
                |name: &[u8]| Some(words.as_chunks::<2>().0.iter().find(|it| it[0] == name)?[1]);
            let name = value(b"file").filter(|name| !name.contains(&b'/'))?;
            let file = path.with_file_name(OsStr::from_bytes(name));
            match value(b"type")? {
                b"b" if base.is_none() => base = Some(file),
                b"i" if !manifest.parts.contains(&file) => manifest.parts.push(file),
                b"h" => manifest.history.push(file),
                _ => return None,
            }
        }
        manifest.parts = base.into_iter().chain(manifest.parts).collect();
        (text.len() <= MANIFEST_LENGTH && !manifest.parts.is_empty()).then_some(manifest)
    }
}
