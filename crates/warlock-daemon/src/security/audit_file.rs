//! Appends the audit trail to `audit.file`, as JSON lines (A16).

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde::Deserialize;
use warlock_node::access::status::AuditLine;
use warlock_resp::text::escape_json;
use warlock_store::Reader;
use warlock_store::access::AuditRecord;
use warlock_wal::AnchoredPath;

/// The last complete line begins within so many bytes of the end.
const TAIL_LENGTH: u64 = 64 * 1024;

/// Follows the replicated trail, which is the original: what cannot be written now is written
/// later, also after a restart.
#[derive(Debug)]
pub(super) struct AuditFile {
    path: AnchoredPath,
    /// The last line that the file had at the start.
    resumed: Position,
    /// The number of the last record that was dealt with.
    done: u64,
    is_failing: bool,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
struct Position {
    number: u64,
    date_us: u64,
}

impl AuditFile {
    pub(super) fn open(path: &AnchoredPath) -> io::Result<Self> {
        let tail = open(path).and_then(|mut file| tail(&mut file)).map_err(|error| {
            let text = format!("cannot open audit.file {}: {error}", path.display());
            io::Error::new(error.kind(), text)
        })?;
        let mut lines = tail.rsplit(|byte| *byte == b'\n');
        let resumed = lines.find_map(|line| serde_json::from_slice(line).ok()).unwrap_or_default();
        Ok(Self { path: path.clone(), resumed, done: 0, is_failing: false })
    }

    /// Writes the records that are new.
    pub(super) fn follow(&mut self, store: &Reader) {
        let written = self.write(&store.security().audit(self.done, usize::MAX));
        if let Some(error) = written.as_ref().err().filter(|_| !self.is_failing) {
            let file = self.path.display();
            tracing::error!(%file, %error, "cannot write audit.file: trying until it works");
        }
        self.is_failing = written.is_err();
    }

    fn write(&mut self, records: &[AuditRecord]) -> io::Result<()> {
        let Some(last) = records.last() else { return Ok(()) };
        // A cluster that was restored from a backup counts on from there, at a later date.
        let Position { number, date_us } = self.resumed;
        let mut lines = Vec::new();
        for record in records.iter().filter(|it| it.number > number || it.date_us > date_us) {
            lines.extend(escape_json(&serde_json::to_string(&AuditLine::from(record))?).bytes());
            lines.push(b'\n');
        }
        if !lines.is_empty() {
            // Opened each time, so that the file can be rotated.
            let mut file = open(&self.path)?;
            if tail(&mut file)?.last().is_some_and(|byte| *byte != b'\n') {
                lines.insert(0, b'\n');
            }
            file.write_all(&lines)?;
            if file.metadata()?.is_file() {
                file.sync_data()?;
            }
        }
        self.done = last.number;
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<File> {
    // A pipe or a terminal, such as /dev/stdout, is only written.
    let is_stream = path.metadata().is_ok_and(|it| !it.is_file());
    OpenOptions::new().read(!is_stream).append(true).create(true).mode(0o640).open(path)
}

fn tail(file: &mut File) -> io::Result<Vec<u8>> {
    let (metadata, mut bytes) = (file.metadata()?, Vec::new());
    if metadata.is_file() {
        file.seek(SeekFrom::Start(metadata.len().saturating_sub(TAIL_LENGTH)))?;
        file.read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn records(numbers: impl Iterator<Item = u64>, date_us: u64) -> Vec<AuditRecord> {
        let (user, address, text) = ("eve\n{".to_owned(), String::new(), "\u{1b}[2J".to_owned());
        let any = AuditRecord { number: 0, slot: 7, date_us, node: 1, user, address, text };
        numbers.map(|number| AuditRecord { number, ..any.clone() }).collect()
    }

    fn numbers(path: &Path) -> Vec<u64> {
        let number = |line| serde_json::from_str::<Position>(line).map_or(0, |it| it.number);
        fs::read_to_string(path).unwrap().lines().map(number).collect()
    }

    #[test]
    fn each_record_is_one_line_through_restarts_torn_writes_restores_and_rotation() {
        let directory = tempfile::tempdir().unwrap();
        let path = AnchoredPath::plain(directory.path()).join("audit.jsonl");
        AuditFile::open(&path).unwrap().write(&records(1..=2, 5)).unwrap();
        open(&path).unwrap().write_all(b"{\"number\":3,").unwrap();
        AuditFile::open(&path).unwrap().write(&records(1..=3, 5)).unwrap();
        assert_eq!(numbers(&path), [1, 2, 0, 3]);
        let mut file = AuditFile::open(&path).unwrap();
        file.write(&[records(1..=1, 5), records(2..=2, 9)].concat()).unwrap();
        assert_eq!(numbers(&path), [1, 2, 0, 3, 2]);
        fs::remove_file(&path).unwrap();
        file.write(&records(3..=3, 9)).unwrap();
        assert_eq!(numbers(&path), [3]);
    }

    #[test]
    fn a_file_that_cannot_be_opened_is_named() {
        let error = AuditFile::open(&AnchoredPath::plain(Path::new("/nonexistent/audit")))
            .unwrap_err()
            .to_string();
        assert!(error.contains("audit.file /nonexistent/audit"), "{error}");
    }
}
