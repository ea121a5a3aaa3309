//! Reads how far the log of a data directory reaches. It shares no code with the programs.

use std::fs;
use std::path::Path;

/// A segment starts with one page.
const PAGE: usize = 4096;
/// The length of the header and of the footer of a frame.
const MARK: usize = 128;
/// The length of an entry in the index of a frame.
const ENTRY: usize = 40;

/// The end of a log, as `docs/internals/format-log.md` defines it.
#[derive(Debug, Default)]
pub(super) struct LogEnd {
    /// The log has no record for a higher slot.
    pub(super) highest: usize,
    /// The batches that the node has accepted, and of which its log does not say that they are
    /// decided.
    pub(super) undecided: Vec<Vec<u8>>,
}

impl LogEnd {
    /// Reads the frames that are complete.
    pub(super) fn of(directory: &Path) -> Self {
        let entries = fs::read_dir(directory).expect("a directory can be read").flatten();
        let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
        paths.sort();
        let (mut decided, mut highest, mut accepted) = (0, 0, Vec::new());
        for path in paths {
            let segment = fs::read(path).expect("a segment can be read");
            let mut rest = &segment[PAGE..];
            while rest.starts_with(b"WLKframe") {
                let (frame, behind) = rest.split_at(number(rest, 24, 8));
                if !frame[frame.len() - MARK..].starts_with(b"WLKfoot") {
                    break;
                }
                (decided, highest) = (number(frame, 64, 8), number(frame, 72, 8));
                let (index, mut bodies) = frame[MARK..].split_at(ENTRY * number(frame, 12, 4));
                for entry in index.chunks(ENTRY) {
                    let (body, others) = bodies.split_at(number(entry, 32, 8));
                    accepted.extend((entry[0] == 1).then(|| (number(entry, 8, 8), body.to_vec())));
                    bodies = others;
                }
                rest = behind;
            }
        }
        accepted.retain(|(slot, _)| *slot >= decided);
        Self { highest, undecided: accepted.into_iter().map(|(_, batch)| batch).collect() }
    }

    /// Whether an undecided batch contains this text.
    pub(super) fn has_undecided(&self, text: &str) -> bool {
        let mut windows = self.undecided.iter().flat_map(|batch| batch.windows(text.len()));
        windows.any(|window| window == text.as_bytes())
    }
}

fn number(bytes: &[u8], at: usize, length: usize) -> usize {
    bytes[at..][..length].iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte))
}
