//! The names of the objects in the folder of a cluster. They have only slots, times and counts
//! (V5), and suffice to tell what can be restored.

use std::fmt;

use crate::time::Time;

pub(crate) const LOG_FOLDER: &str = "log";
pub(crate) const BASE_FOLDER: &str = "base";
const KEYRING_FOLDER: &str = "keyring";

/// Consecutive slots of the log. A segment without slots only extends the period of an idle
/// cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    /// The first slot after the segment. Names begin with this number, so a listing can skip the
    /// older log.
    pub(crate) end: u64,
    pub(crate) first: u64,
    /// The time of the slot before `end`: the highest date so far.
    pub(crate) time: Time,
    /// The cluster acknowledged nothing from `end` on until this time.
    pub(crate) until: Time,
}

/// The name of a base, which identifies one upload of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BaseName {
    /// The first slot that the base lacks.
    pub(crate) slot: u64,
    /// The time of the last slot in the base.
    pub(crate) time: Time,
    /// When the upload began. The files of two nodes differ, so their parts must not mix.
    pub(crate) began: Time,
    pub(crate) parts: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Name {
    /// The part with this number, from 1.
    Base(BaseName, u64),
    Log(Segment),
    /// A keyring that fits the state before this slot, and when it was read.
    Keyring(u64, Time),
}

impl Name {
    /// Reads a path below the folder of a cluster. `None` for a foreign file.
    pub(crate) fn parse(path: &str) -> Option<Self> {
        let (folder, file) = path.split_once('/')?;
        let numbers = file.split('-').map(|it| it.parse().ok()).collect::<Option<Vec<u64>>>()?;
        let name = match (folder, &numbers[..]) {
            (BASE_FOLDER, &[slot, time, began, parts, number]) if (1..=parts).contains(&number) => {
                Self::Base(BaseName { slot, time: Time(time), began: Time(began), parts }, number)
            }
            (LOG_FOLDER, &[end, first, time, until]) if first <= end => {
                Self::Log(Segment { end, first, time: Time(time), until: Time(until) })
            }
            (KEYRING_FOLDER, &[slot, read]) => Self::Keyring(slot, Time(read)),
            _ => return None,
        };
        (name.to_string() == path).then_some(name)
    }

    /// A name that sorts after the segments that end before `slot`, and before all others.
    pub(crate) fn before_log_to(slot: u64) -> String {
        format!("{LOG_FOLDER}/{slot:020}")
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Base(BaseName { slot, time, began, parts }, number) => {
                write!(f, "{BASE_FOLDER}/{slot:020}-{}-{}-{parts}-{number:06}", time.0, began.0)
            }
            Self::Log(Segment { end, first, time, until }) => {
                write!(f, "{LOG_FOLDER}/{end:020}-{first}-{}-{}", time.0, until.0)
            }
            Self::Keyring(slot, read) => write!(f, "{KEYRING_FOLDER}/{slot:020}-{}", read.0),
        }
    }
}

/// Whether a folder at the top of an archive is that of a cluster (V4).
pub(crate) fn is_cluster_id(name: &str) -> bool {
    name.len() == 32 && name.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_form_of_a_name_is_accepted() {
        let log = "log/00000000000000000009-7-100-200";
        for path in
            [log, "base/00000000000000000007-1-2-3-000003", "keyring/00000000000000000007-1"]
        {
            assert_eq!(Name::parse(path).unwrap().to_string(), path);
            assert_eq!(Name::parse(&format!("{path}.tmp")), None);
            assert_eq!(Name::parse(&format!("copy/{path}")), None);
        }
        for path in ["log/9-7-100-200", "log/00000000000000000006-7-1-2", "log/", ".DS_Store"] {
            assert_eq!(Name::parse(path), None, "{path}");
        }
        assert_eq!(Name::parse("base/00000000000000000007-1-2-3-000004"), None);
        assert!(*Name::before_log_to(9) < *log && *log < *Name::before_log_to(10));
    }
}
