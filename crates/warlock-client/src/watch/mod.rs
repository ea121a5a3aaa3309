//! Follows the changes of the keys under a prefix, by reading a feed.

mod event;
mod feeds;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;
use warlock_resp::Value;

use self::event::Id;
pub use self::event::{Change, ChangeKind, Event, Position, Reset};
use self::feeds::CHECK_IN_EVERY;
pub use self::feeds::FeedInfo;
use crate::client::Client;
use crate::command::Command;
use crate::error::Error;
use crate::limits::CHANGES_AT_ONCE_MAX;
use crate::reply::{FromValue, field, mismatch};

/// A node that hangs tells nothing, and neither does a feed that was dropped. So a read waits only
/// this long for a change.
const BLOCK: Duration = Duration::from_secs(2);

/// What to watch, and from where; from [`Client::watch`].
#[derive(Clone, Debug)]
#[must_use = "a watch begins with `start`"]
pub struct Watch {
    client: Client,
    prefix: Vec<u8>,
    needs_values: bool,
    after: Option<Position>,
}

/// Reports each change once and in the order of the log, through the failure of any node. It has a
/// connection of its own.
#[derive(Debug)]
pub struct Watcher {
    watch: Watch,
    /// For the reads that block.
    own: Client,
    /// Behind all that the caller was told. It names a feed.
    position: Position,
    /// What was read behind it. The feed may cover more than the prefix.
    unread: VecDeque<(Position, Event)>,
    /// The read in progress, which outlasts a call that is cancelled.
    reading: JoinSet<Result<Vec<(Position, Event)>, Error>>,
    checked_in: Instant,
}

/// The keys under a prefix, with the values of those that are strings.
pub type State = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

impl Client {
    /// The changes of the keys that begin with `prefix`, from now on. Nothing is sent yet.
    ///
    /// ```no_run
    /// # async fn example(client: warlock_client::Client) -> Result<(), warlock_client::Error> {
    /// use warlock_client::Event;
    ///
    /// let mut watcher = client.watch("config:").with_values().start().await?;
    /// let mut config = watcher.state().await?;
    /// loop {
    ///     match watcher.next().await? {
    ///         Event::Change(it) if it.kind.is_removal() => drop(config.remove(&it.key)),
    ///         Event::Change(it) => drop(config.insert(it.key, it.value)),
    ///         Event::Reset(_) => config = watcher.state().await?,
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// The watch reads a feed that covers the prefix. If there is none, it creates the feed
    /// `__watch__:PREFIX`, which all watches share and which stays when they end. A watch that
    /// creates a feed first drops those of this kind that nobody has watched for an hour. To resume
    /// after a longer pause, create a feed with `FEED.CREATE` beforehand.
    pub fn watch(&self, prefix: impl AsRef<[u8]>) -> Watch {
        let prefix = prefix.as_ref().to_vec();
        Watch { client: self.clone(), prefix, needs_values: false, after: None }
    }
}

impl Watch {
    /// Uses only a feed that has values, and reads with `MGET` each string that is too long for the
    /// feed. Without this, changes have the values that the feed has.
    pub const fn with_values(mut self) -> Self {
        self.needs_values = true;
        self
    }

    /// Begins after a saved [position](Watcher::position), or after [`Position::OLDEST`]. If the
    /// position is gone, the first event says so.
    pub fn after(self, position: Position) -> Self {
        Self { after: Some(position), ..self }
    }

    /// Finds or creates the feed. The watcher reports all changes that are made after this returns.
    ///
    /// # Errors
    /// As for [`Client::call`]. [`Error::Server`] if the user lacks a right or the cluster has no
    /// feeds. [`Error::Usage`] for a position without a feed where several cover the prefix.
    pub async fn start(self) -> Result<Watcher, Error> {
        let feeds = self.client.feeds().await?;
        let resumed = match self.resume(&feeds)? {
            Some(position) if self.is_of_this_history(&position).await? => Some(position),
            Some(_) | None => None,
        };
        let is_gone = self.after.is_some() && resumed.is_none();
        let mut position = match resumed {
            Some(position) => position,
            None => self.present(feeds).await?,
        };
        self.client.check_in(feed_of(&position)).await;
        let mut unread = VecDeque::new();
        match &self.after {
            Some(after) if *after == Position::OLDEST => position.id = Id::OLDEST,
            // Until the caller is told, a position that it saves must be gone too.
            Some(after) if is_gone => {
                unread.push_back(gone(std::mem::replace(&mut position, after.clone())));
            }
            Some(_) | None => {}
        }
        let (own, reading, checked_in) = (self.client.apart(), JoinSet::new(), Instant::now());
        Ok(Watcher { watch: self, own, position, unread, reading, checked_in })
    }

    /// The position that was asked for, if a feed still has it.
    fn resume(&self, feeds: &[FeedInfo]) -> Result<Option<Position>, Error> {
        let Some(after) = self.after.as_ref().filter(|it| **it != Position::OLDEST) else {
            return Ok(None);
        };
        let is_meant = |feed: &&FeedInfo| after.feed.as_ref().is_none_or(|it| *it == feed.name);
        let mut meant = feeds.iter().filter(|feed| self.suits(feed)).filter(is_meant);
        match (meant.next().filter(|feed| feed.reaches(after.id)), meant.next()) {
            (_, Some(_)) => {
                Err(Error::Usage("several feeds cover the prefix: write the position as ID@FEED"))
            }
            (feed, None) => Ok(feed.map(|it| Position { id: after.id, ..it.position.clone() })),
        }
    }

    /// Whether `position` is an entry, or the place before the oldest one. A restored cluster uses
    /// second numbers again, so they alone do not tell. To ask at the start is enough, because a
    /// client stays with its cluster.
    async fn is_of_this_history(&self, position: &Position) -> Result<bool, Error> {
        let (feed, id) = (feed_of(position), position.id);
        let read = Command::new("XREAD").args(["COUNT", "1", "STREAMS"]).arg(feed);
        let read = [read.arg(id.just_before().to_string())];
        let info = [Command::new("XINFO").arg("STREAM").arg(feed)];
        // In this order, an entry that is trimmed between the two reads is found by one of them.
        let found = async {
            let first = entries(self.client.read(&read, Duration::ZERO).await?.pop())?;
            if first.first().is_some_and(|entry| entry.0 == id) {
                return Ok(true);
            }
            let info = self.client.read(&info, Duration::ZERO).await?.pop();
            Ok::<_, Error>(info.and_then(|it| field(&it, "max-deleted-entry-id")) == Some(id))
        };
        match found.await {
            // The feed has just been dropped.
            Err(error @ Error::Server(_)) if !error.is_denied() => Ok(false),
            result => result,
        }
    }

    /// The end of the best feed, which is created if none of `feeds` will do.
    async fn present(&self, mut feeds: Vec<FeedInfo>) -> Result<Position, Error> {
        if !feeds.iter().any(|feed| self.suits(feed)) {
            self.client.create_feed(&self.prefix, &feeds).await?;
            feeds = self.client.feeds().await?;
        }
        let suitable = feeds.into_iter().filter(|feed| self.suits(feed));
        let best = suitable.max_by_key(|feed| (feed.has_values, feed.prefix.len()));
        let dropped =
            || Error::Refused("the feed was dropped as soon as it was created".to_owned());
        best.map(|feed| feed.position).ok_or_else(dropped)
    }

    fn suits(&self, feed: &FeedInfo) -> bool {
        self.prefix.starts_with(&feed.prefix) && (feed.has_values || !self.needs_values)
    }

    /// The next entries after `position`; none if the feed stays quiet for a while.
    async fn read(&self, own: &Client, after: Position) -> Result<Vec<(Position, Event)>, Error> {
        let (count, block) = (CHANGES_AT_ONCE_MAX.to_string(), BLOCK.as_millis().to_string());
        let read = Command::new("XREAD").args(["COUNT", &count, "BLOCK", &block, "STREAMS"]);
        let read = [read.arg(feed_of(&after)).arg(after.id())];
        let reply = match own.read(&read, BLOCK).await {
            // The key may be no feed any more.
            Err(error @ Error::Server(_)) if !error.is_denied() => Err(error),
            result => Ok(entries(result?.pop())?),
        };
        let is_next = |id: &Id| id.follows(after.id);
        let has_gap = match &reply {
            Ok(entries) => entries.first().is_some_and(|it| !is_next(&it.0) || is_gap(it)),
            Err(_) => false,
        };
        if has_gap || !reply.as_ref().is_ok_and(|entries| !entries.is_empty()) {
            let feeds = own.feeds().await?;
            let is_same = |it: &&FeedInfo| it.position.feed == after.feed && self.suits(it);
            if has_gap || !feeds.iter().find(is_same).is_some_and(|it| it.reaches(after.id)) {
                let present = self.present(feeds).await?;
                self.client.check_in(feed_of(&present)).await;
                return Ok(vec![gone(present)]);
            }
        }
        let event = |(id, words)| Ok((Position { id, ..after.clone() }, Event::read(words)?));
        let mut events = reply?.into_iter().map(event).collect::<Result<Vec<_>, Error>>()?;
        if self.needs_values {
            self.read_omitted_values(own, &mut events).await?;
        }
        Ok(events)
    }

    /// Reads the strings that the feed has omitted for their length. An entry does not distinguish
    /// such a string from a key of another type.
    async fn read_omitted_values(
        &self,
        own: &Client,
        events: &mut [(Position, Event)],
    ) -> Result<(), Error> {
        let changes = events.iter_mut().filter_map(|(_, event)| match event {
            Event::Change(it) if it.value.is_none() && !it.kind.is_removal() => Some(it),
            Event::Change(_) | Event::Reset(_) => None,
        });
        let changes = Vec::from_iter(changes.filter(|it| it.key.starts_with(&self.prefix)));
        let keys = BTreeSet::from_iter(changes.iter().map(|it| it.key.clone()));
        if keys.is_empty() {
            return Ok(());
        }
        // Unlike `GET`, this replies with nil for another type.
        let reads = Vec::from_iter(keys.iter().map(|key| Command::new("MGET").arg(key)));
        let mut values = State::new();
        for (key, reply) in keys.into_iter().zip(own.read(&reads, Duration::ZERO).await?) {
            values.insert(key, Vec::from_value(reply)?.pop().flatten());
        }
        changes.into_iter().for_each(|change| change.value.clone_from(&values[&change.key]));
        Ok(())
    }
}

impl Watcher {
    /// Waits for the next event. Safe to cancel.
    ///
    /// # Errors
    /// As for [`Client::call`], when no node has served for the call timeout. Nothing is lost: call
    /// it again to go on.
    pub async fn next(&mut self) -> Result<Event, Error> {
        loop {
            while let Some((position, event)) = self.unread.pop_front() {
                self.position = position;
                if !matches!(&event, Event::Change(it) if !it.key.starts_with(&self.watch.prefix)) {
                    return Ok(event);
                }
            }
            if self.reading.is_empty() {
                self.begin_read();
            }
            let ended = || Error::Refused("the runtime is shutting down".to_owned());
            self.unread =
                self.reading.join_next().await.and_then(Result::ok).ok_or_else(ended)??.into();
        }
    }

    /// Reads all keys under the prefix in one step, and moves the watcher to the same moment: the
    /// next event is the first change after this state. A key that has just expired may be absent
    /// before its event comes.
    ///
    /// Backends other than `ordered` look at every key of the database for this, while other
    /// commands wait. The user needs the rights to `MULTI`, `EXEC` and `KEY.PREFIX`.
    ///
    /// # Errors
    /// As for [`Client::call`]. The keys and values must fit into one reply.
    pub async fn state(&mut self) -> Result<State, Error> {
        let Watch { client, prefix, .. } = &self.watch;
        let keys = Command::new("KEY.PREFIX").arg(prefix).arg("WITHVALUES");
        let step = [Command::new("MULTI"), keys, feeds::list(), Command::new("EXEC")];
        let mut wanted = self.unread.back().map_or(&self.position, |it| &it.0).feed.clone();
        loop {
            let reply = client.read(&step, Duration::ZERO).await?.pop().unwrap_or(Value::Null);
            let (words, feeds): (Vec<Value>, Vec<FeedInfo>) = FromValue::from_value(reply)?;
            let is_same = |it: &&FeedInfo| it.position.feed == wanted && self.watch.suits(it);
            if let Some(feed) = feeds.iter().find(is_same) {
                let mut words = words.into_iter();
                let pairs = Vec::from_iter(std::iter::from_fn(|| words.next().zip(words.next())));
                let mut state = State::from_value(Value::Map(pairs))?;
                // No feed tells of the changes of a feed.
                feeds.iter().for_each(|feed| drop(state.remove(&feed.name)));
                (self.position, self.reading) = (feed.position.clone(), JoinSet::new());
                self.unread.clear();
                return Ok(state);
            }
            wanted = self.watch.present(feeds).await?.feed;
        }
    }

    /// The place behind the last event or state that was returned. Save it together with the effect
    /// of that event, and pass it to [`Watch::after`] to go on from there.
    #[must_use]
    pub const fn position(&self) -> &Position {
        &self.position
    }

    fn begin_read(&mut self) {
        let (watch, own, after) = (self.watch.clone(), self.own.clone(), self.position.clone());
        let is_due = self.checked_in.elapsed() >= CHECK_IN_EVERY;
        if is_due {
            self.checked_in = Instant::now();
        }
        self.reading.spawn(async move {
            if is_due {
                own.check_in(feed_of(&after)).await;
            }
            watch.read(&own, after).await
        });
    }
}

const fn gone(present: Position) -> (Position, Event) {
    (present, Event::Reset(Reset::PositionGone))
}

fn feed_of(position: &Position) -> &[u8] {
    position.feed.as_deref().unwrap_or_default()
}

/// An id, and the names and values of the fields.
type Entry = (Id, Vec<Vec<u8>>);

/// Whether it is the `reset` that stands for entries that are gone.
fn is_gap((_, words): &Entry) -> bool {
    words.chunks(2).any(|pair| matches!(pair, [name, value] if name == b"slot" && value == b"0"))
}

/// The entries in a reply to `XREAD` of one stream.
fn entries(reply: Option<Value>) -> Result<Vec<Entry>, Error> {
    let reply = reply.ok_or_else(|| mismatch("there"))?;
    let streams: Option<BTreeMap<Vec<u8>, _>> = FromValue::from_value(reply)?;
    Ok(streams.and_then(|streams| streams.into_values().next()).unwrap_or_default())
}
