//! Finds the feed for a watch, creates one, and drops those that watches have left behind.
//!
//! Watchers of such a feed check in as one consumer of a group on it. The cluster then knows for
//! how long nobody has watched, without another key and without the clock of any client.

use std::time::Duration;

use warlock_resp::Value;

use super::event::{Id, Position};
use crate::client::Client;
use crate::command::Command;
use crate::error::Error;
use crate::reply::{FromValue, field, mismatch};

/// How the names of the feeds that watches create begin. The prefix follows.
const OWN_NAMES: &[u8] = b"__watch__:";

/// The group and the consumer under which watchers check in.
const WATCHERS: &str = "watchers";

pub(super) const CHECK_IN_EVERY: Duration = Duration::from_secs(30);

/// For how long a feed of watches must have had no watcher before it is dropped: as a rule, and
/// when the cluster refuses another feed.
const IDLE_MAX: [Duration; 2] = [Duration::from_secs(3600), Duration::from_secs(120)];

/// A feed at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct FeedInfo {
    /// The key of its stream.
    pub name: Vec<u8>,
    /// It has the changes of the keys that begin with this.
    pub prefix: Vec<u8>,
    /// Whether its entries have the new values of strings.
    pub has_values: bool,
    /// The number of entries that it has kept.
    pub length: u64,
    /// The place behind its newest entry.
    pub position: Position,
}

impl Client {
    /// The feeds of the client's database that its user may read.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub async fn feeds(&self) -> Result<Vec<FeedInfo>, Error> {
        Vec::from_value(self.repeat(&list()).await.result?)
    }

    /// Creates the feed of the watches of `prefix`.
    pub(super) async fn create_feed(&self, prefix: &[u8], feeds: &[FeedInfo]) -> Result<(), Error> {
        let name = [OWN_NAMES, prefix].concat();
        let create = Command::new("FEED.CREATE").arg(&name).arg("PREFIX").arg(prefix).arg("VALUES");
        let mut result = Ok(());
        for idle_max in IDLE_MAX {
            for feed in feeds.iter().filter(|feed| feed.name.starts_with(OWN_NAMES)) {
                if self.idle_time(&feed.name).await.is_some_and(|idle| idle > idle_max) {
                    let _if_allowed = self.call(&Command::new("FEED.DROP").arg(&feed.name)).await;
                }
            }
            result = self.repeat(&create).await.result.map(drop);
            if !matches!(&result, Err(error @ Error::Server(_)) if !error.is_denied()) {
                break;
            }
        }
        result
    }

    /// Keeps a feed that watches have created from being dropped.
    pub(super) async fn check_in(&self, feed: &[u8]) {
        if feed.starts_with(OWN_NAMES) {
            let create = Command::new("XGROUP").arg("CREATE").arg(feed).args([WATCHERS, "$"]);
            // The consumer has no pending entries, so this takes and returns none.
            let read = Command::new("XREADGROUP").args(["GROUP", WATCHERS, WATCHERS, "STREAMS"]);
            let is_read = self.call(&read.clone().arg(feed).arg("0")).await;
            if matches!(is_read, Err(error @ Error::Server(_)) if !error.is_denied()) {
                let _if_allowed = self.pipeline(&[create, read.arg(feed).arg("0")]).await;
            }
        }
    }

    async fn idle_time(&self, feed: &[u8]) -> Option<Duration> {
        let info = Command::new("XINFO").arg("CONSUMERS").arg(feed).arg(WATCHERS);
        let consumers: Vec<Value> = self.query(&info).await.ok()?;
        consumers.iter().map(|it| field(it, "idle")).min()?.map(Duration::from_millis)
    }
}

impl FeedInfo {
    /// Whether it has all changes after `id`.
    pub(super) fn reaches(&self, id: Id) -> bool {
        let last = self.position.id;
        let is_kept = |behind| id == last || (1..=self.length).contains(&behind);
        id == Id::OLDEST || (id.is_at_most(last) && is_kept(last.number - id.number))
    }
}

impl FromValue for FeedInfo {
    fn from_value(value: Value) -> Result<Self, Error> {
        let read = || {
            let name: Vec<u8> = field(&value, "name")?;
            let position = Position { feed: Some(name.clone()), id: field(&value, "last-id")? };
            let (prefix, has_values) = (field(&value, "prefix")?, field(&value, "values")?);
            Some(Self { name, prefix, has_values, length: field(&value, "length")?, position })
        };
        read().ok_or_else(|| mismatch("a feed"))
    }
}

pub(super) fn list() -> Command {
    Command::new("FEED.LIST")
}
