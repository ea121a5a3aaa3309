//! The file `applied` of a data directory: the values of the settings that the cluster has applied.
//!
//! It has a line `DIGEST NAME` for each, or only the line `new`.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use warlock_runtime::process::files::{PRIVATE, replace};
use warlock_wal::APPLIED_FILE;

use super::declared::{ABSENT, Declared};

const NEW: &str = "new\n";

/// What a node knows of its earlier settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    /// Nothing, although it may have had others: an earlier release has written the directory.
    Unknown,
    /// It has had none in this cluster, which it has joined or restored.
    New,
    /// Their digests.
    Known(BTreeMap<String, u64>),
}

impl Record {
    pub(in crate::cluster) fn of(declared: &Declared) -> Self {
        let digests = declared.names().map(|name| (name.clone(), declared.digest(name)));
        Self::Known(digests.filter(|it| it.1 != ABSENT).collect())
    }

    /// A file that cannot be read counts as missing, which opens nothing.
    pub(super) fn load(directory: &Path) -> Self {
        let parse = |line: &str| {
            let (digest, name) = line.split_once(' ')?;
            Some((name.to_owned(), u64::from_str_radix(digest, 16).ok()?))
        };
        match fs::read_to_string(directory.join(APPLIED_FILE)) {
            Ok(text) if text == NEW => Self::New,
            Ok(text) => {
                text.lines().map(parse).collect::<Option<_>>().map_or(Self::Unknown, Self::Known)
            }
            Err(_) => Self::Unknown,
        }
    }

    pub(in crate::cluster) fn store(&self, directory: &Path) -> io::Result<()> {
        let text = match self {
            Self::Unknown => return Ok(()),
            Self::New => NEW.to_owned(),
            Self::Known(all) => {
                all.iter().map(|(name, it)| format!("{it:016x} {name}\n")).collect()
            }
        };
        replace(&directory.join(APPLIED_FILE), text.as_bytes(), PRIVATE)
    }

    /// The digests, as far as they are known.
    pub(super) fn digests(&self) -> impl Iterator<Item = (&String, &u64)> {
        if let Self::Known(all) = self { Some(all) } else { None }.into_iter().flatten()
    }

    pub(super) fn digest(&self, name: &str) -> Option<u64> {
        if let Self::Known(all) = self { all.get(name).copied() } else { None }
    }
}
