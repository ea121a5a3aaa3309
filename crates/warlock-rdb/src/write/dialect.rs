//! The variants of the format that servers load.

use crate::format::BackLengths;

/// The oldest server that is to load a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// Version 10, which lacks the time at which a stream consumer was last active.
    Redis70,
    /// Version 11: the newest that both Redis and Valkey load.
    #[default]
    Redis72,
    /// Version 12 of Redis 7.4 and 8, with deadlines of hash fields.
    Redis8,
    /// Version 80 of Valkey 9, which encodes those deadlines differently.
    Valkey9,
    /// The encoding of `Redis8` with short back-lengths, under version 14. Redis 8.8.5, 8.10.4 and
    /// later pad them again, and take short ones only under the versions 14 and 15.
    Redis88,
    /// As `Valkey9`, with short back-lengths.
    Valkey91,
}

impl Dialect {
    /// Whether a hash field can have a deadline.
    #[must_use]
    pub const fn has_field_deadlines(self) -> bool {
        !matches!(self, Self::Redis70 | Self::Redis72)
    }

    /// Whether only Valkey loads it.
    #[must_use]
    pub const fn is_of_valkey(self) -> bool {
        matches!(self, Self::Valkey9 | Self::Valkey91)
    }

    /// The form of its back-lengths.
    #[must_use]
    pub const fn back_lengths(self) -> BackLengths {
        match self {
            Self::Redis88 | Self::Valkey91 => BackLengths::Short,
            Self::Redis70 | Self::Redis72 | Self::Redis8 | Self::Valkey9 => BackLengths::Padded,
        }
    }

    /// The newest dialect that a server loads, from its reply to `INFO server`. `None` before
    /// Redis 7.0, and for a text without a version.
    #[must_use]
    pub fn of_server(info: &str) -> Option<Self> {
        let version = |field: &str| {
            let text = info.lines().find_map(|line| line.strip_prefix(field))?;
            let mut numbers = text.trim().split('.').map(|it| it.parse::<u32>().ok());
            Some((numbers.next()??, numbers.next()??))
        };
        let (version, steps): (_, &[_]) = match version("valkey_version:") {
            Some(version) => (
                version,
                &[((9, 1), Self::Valkey91), ((9, 0), Self::Valkey9), ((0, 0), Self::Redis72)],
            ),
            None => (
                version("redis_version:")?,
                &[
                    ((8, 8), Self::Redis88),
                    ((7, 4), Self::Redis8),
                    ((7, 2), Self::Redis72),
                    ((7, 0), Self::Redis70),
                ],
            ),
        };
        steps.iter().find(|(since, _)| version >= *since).map(|(_, dialect)| *dialect)
    }

    /// The servers that load it.
    #[must_use]
    pub const fn servers(self) -> &'static str {
        match self {
            Self::Redis70 => "Redis 7.0 or later, and Valkey",
            Self::Redis72 => "Redis 7.2 or later, and Valkey",
            Self::Redis8 => "Redis 7.4 or later",
            Self::Valkey9 => "Valkey 9 or later",
            Self::Redis88 => "Redis 8.8 or later",
            Self::Valkey91 => "Valkey 9.1 or later",
        }
    }

    pub(crate) const fn version(self) -> u16 {
        match self {
            Self::Redis70 => 10,
            Self::Redis72 => 11,
            Self::Redis8 => 12,
            Self::Redis88 => 14,
            Self::Valkey9 | Self::Valkey91 => 80,
        }
    }

    pub(crate) const fn magic(self) -> &'static [u8] {
        match self {
            Self::Redis70 => b"REDIS0010",
            Self::Redis72 => b"REDIS0011",
            Self::Redis8 => b"REDIS0012",
            Self::Redis88 => b"REDIS0014",
            Self::Valkey9 | Self::Valkey91 => b"VALKEY080",
        }
    }
}
