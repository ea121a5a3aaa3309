//! What a node does and says when its backing Redis does not load a snapshot.

use std::fs;

use warlock_resp::text::escape;
use warlock_wal::AnchoredPath;

/// In the directory of the backing Redis. It has a byte for each crash.
const CRASHES_FILE: &str = "crashes";
/// After so many crashes in a row, the snapshot is taken to be their cause.
const CRASHES_MAX: usize = 3;

/// Counts how often in a row the server has vanished while it loaded a snapshot. The node restarts
/// each time, so the count is kept in a file.
#[derive(Debug)]
pub(super) struct Crashes(AnchoredPath);

impl Crashes {
    pub(super) fn in_directory(directory: &AnchoredPath) -> Self {
        Self(directory.join(CRASHES_FILE))
    }

    /// Counts one, and returns whether to try again. What cannot be counted is not repeated.
    pub(super) fn allow_another(&self) -> bool {
        let count = fs::read(&self.0).map_or(0, |bytes| bytes.len()) + 1;
        count < CRASHES_MAX && fs::write(&self.0, "x".repeat(count)).is_ok()
    }

    pub(super) fn forget(&self) {
        // Usually there is no file.
        let _ = fs::remove_file(&self.0);
    }
}

/// The message for a server that cannot load the RDB with these parts.
pub(super) fn refusal(rdb: &[Vec<u8>]) -> String {
    let writer = rdb.first().and_then(|start| writer(start));
    format!(
        "it cannot load a snapshot that {} wrote; its own log has the cause. Give it the version \
         and the modules of that server, or newer ones, and start the node again",
        writer.as_deref().unwrap_or("another server")
    )
}

/// The name and version of the server, which an RDB has in its first field.
fn writer(rdb: &[u8]) -> Option<String> {
    /// Bytes of the magic number, the opcode of the field and the length of its name.
    const HEAD: usize = 11;
    [("redis-ver", "Redis"), ("valkey-ver", "Valkey")].into_iter().find_map(|(field, name)| {
        let (length, rest) = rdb.get(HEAD..)?.strip_prefix(field.as_bytes())?.split_first()?;
        Some(format!("{name} {}", escape(rest.get(..usize::from(*length))?)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_names_the_server_that_wrote_the_snapshot() {
        let said = |rdb: &[u8]| refusal(&[rdb.to_vec()]);
        assert!(
            said(b"REDIS0014\xfa\x09redis-ver\x058.8.0\xfa").contains("that Redis 8.8.0 wrote")
        );
        assert!(said(b"VALKEY080\xfa\x0avalkey-ver\x059.1.0").contains("that Valkey 9.1.0 wrote"));
        assert!(said(b"REDIS0014\xfa\x09redis-ver\x058").contains("that another server wrote"));
    }

    #[test]
    fn the_third_crash_in_a_row_is_the_last() {
        let directory = tempfile::tempdir().unwrap();
        let crashes = || Crashes::in_directory(&AnchoredPath::plain(directory.path()));
        assert_eq!([(); 3].map(|()| crashes().allow_another()), [true, true, false]);
        crashes().forget();
        assert!(crashes().allow_another());
    }
}
