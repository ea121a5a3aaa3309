//! The file `applied` of a data directory: the values of the settings that the cluster has applied.
//!
//! It has the number of the last edit that the node has seen, and then a line `DIGEST NAME` for
//! each value. A new directory has only the line `new`.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use warlock_runtime::process::files::{PRIVATE, replace};
use warlock_store::access::{Declarations, Edit};
use warlock_wal::{APPLIED_FILE, MEMBERSHIP_FILE};

use super::declared::{ABSENT, Declared, digest};

const NEW: &str = "new\n";

/// What a node knows of its earlier settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    /// Nothing, although it may have had others: an earlier release has written the directory.
    Unknown,
    /// It has had none in this cluster, which it has joined or restored.
    New,
    /// Their digests, and the number of the last edit that it has seen while it had them.
    Known(BTreeMap<String, u64>, u64),
}

impl Record {
    pub(in crate::cluster) fn of(declared: &Declared, seen: u64) -> Self {
        let digests = declared.names().map(|name| (name.clone(), declared.digest(name)));
        Self::Known(digests.collect(), seen)
    }

    /// A file that cannot be read counts as missing, which opens nothing.
    pub(super) fn load(directory: &Path) -> Self {
        let value = |line: &str| {
            let (digest, name) = line.split_once(' ')?;
            Some((name.to_owned(), u64::from_str_radix(digest, 16).ok()?))
        };
        let known = |text: &str| {
            let (seen, values) = text.split_once('\n')?;
            Some(Self::Known(values.lines().map(value).collect::<Option<_>>()?, seen.parse().ok()?))
        };
        match fs::read_to_string(directory.join(APPLIED_FILE)) {
            Ok(text) if text == NEW => Self::New,
            Err(_) if !directory.join(MEMBERSHIP_FILE).exists() => Self::New,
            text => text.ok().and_then(|it| known(&it)).unwrap_or(Self::Unknown),
        }
    }

    pub(in crate::cluster) fn store(&self, directory: &Path) -> io::Result<()> {
        let text = match self {
            Self::Unknown => return Ok(()),
            Self::New => NEW.to_owned(),
            Self::Known(all, seen) => {
                let lines = all.iter().map(|(name, it)| format!("{it:016x} {name}\n"));
                format!("{seen}\n{}", String::from_iter(lines))
            }
        };
        replace(&directory.join(APPLIED_FILE), text.as_bytes(), PRIVATE)
    }

    /// Gives a setting another value, if the values are known.
    pub(super) fn set(&mut self, name: &str, digest: u64) {
        match self {
            Self::Known(all, _) if digest == ABSENT => drop(all.remove(name)),
            Self::Known(all, _) => drop(all.insert(name.to_owned(), digest)),
            Self::Unknown | Self::New => {}
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        if let Self::Known(all, _) = self { Some(all.keys()) } else { None }.into_iter().flatten()
    }

    pub(super) fn digest(&self, name: &str) -> u64 {
        let Self::Known(all, _) = self else { return ABSENT };
        all.get(name).copied().unwrap_or(ABSENT)
    }

    /// The edit that leads from this record to the declared value of a setting.
    pub(super) fn edit(&self, name: &str, declared: &Declared, known: &Declarations) -> Edit {
        let seen = if let Self::Known(_, seen) = self { *seen } else { 0 };
        known.edit(digest(name.as_bytes()), [self.digest(name), declared.digest(name)], seen)
    }
}
