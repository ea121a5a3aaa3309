//! Places in a feed.

use std::fmt;
use std::sync::Arc;

use warlock_bridge::link::{Access, Command, IntoResult as _, Pool, Reply};
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;

/// The id of an entry. Whoever is at a position has seen that entry and all before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    ms: u64,
    sequence: u64,
}

/// The positions from which a feed can be read without a gap.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) floor: Position,
    pub(super) last: Position,
}

impl Position {
    /// Before the oldest entry that is left, whichever that is.
    pub(super) const OLDEST: Self = Self { ms: 0, sequence: 0 };

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (ms, sequence) = text.split_once('-')?;
        Some(Self { ms: ms.parse().ok()?, sequence: sequence.parse().ok()? })
    }

    /// The position after which `XREAD` finds this one first. No entry has the number 0.
    pub(super) const fn just_before(self) -> Self {
        Self { ms: self.ms, sequence: self.sequence.saturating_sub(1) }
    }

    /// Whether its entry is the one after `earlier`. The second numbers of a feed are consecutive.
    pub(super) fn follows(self, earlier: Self) -> bool {
        earlier == Self::OLDEST || self.sequence.checked_sub(1) == Some(earlier.sequence)
    }
}

impl Window {
    /// That of the feed `name` now. It also tells whether the caller may read the feed.
    pub(super) async fn read(pool: &Arc<Pool>, name: &[u8]) -> Result<Self, Problem> {
        let commands = [Command::new("XINFO").arg("STREAM").arg(name), Command::new("FEED.LIST")];
        let replies = pool.send(Access::Read, &commands).await?;
        let [info, list] =
            <[Reply; 2]>::try_from(replies).map_err(|_| Problem::unexpected("XINFO"))?;
        let is_named = |feed: &Reply| feed.field("name").and_then(Reply::as_bytes) == Some(name);
        let is_listed = list.into_result()?.as_array().unwrap_or_default().iter().any(is_named);
        // The list also lacks the feeds that the user may not read.
        let info = match info.into_result() {
            Ok(info) if is_listed => info,
            Err(problem) if !["ERR", "WRONGTYPE"].contains(&problem.code()) => return Err(problem),
            Ok(_) | Err(_) => {
                let name = name.escape_ascii();
                let detail =
                    format!("there is no feed '{name}' in database 0: create it with FEED.CREATE");
                return Err(Problem::new(HttpError::NotFound, detail));
            }
        };
        let position = |field| Position::parse(info.field(field)?.as_str()?);
        let ends = position("max-deleted-entry-id").zip(position("last-generated-id"));
        ends.map(|(floor, last)| Self { floor, last }).ok_or_else(|| Problem::unexpected("XINFO"))
    }

    /// Whether a client can resume at `position`, which was an entry just now or not. A restored
    /// cluster uses second numbers again, so a position between two entries is of a lost history.
    pub(super) fn resumes(self, position: Position, is_entry: bool) -> bool {
        self.holds(position) && (is_entry || [Position::OLDEST, self.floor].contains(&position))
    }

    /// Whether `position`, which has been intact, still is.
    pub(super) fn holds(self, position: Position) -> bool {
        position == Position::OLDEST || (self.floor..=self.last).contains(&position)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.sequence)
    }
}
