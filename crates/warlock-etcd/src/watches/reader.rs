//! Reads the changes for all watches of one login.
//!
//! It reads the node's own state, without asking the master. The node judges each page by the users
//! of that same state, so a page has no event from after a revocation (E10).

use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use warlock_bridge::auth::{Caller, LoginKey};
use warlock_bridge::link::Command;
use warlock_bridge::places::Places;
use warlock_etcd_messages::{Event, Message};

use super::inbox::{Due, Inbox};
use super::index::Index;
use crate::commands::{Page, Words};
use crate::host::Cluster;
use crate::limits::{CATCHING_UP_MAX, TAIL_BYTES, WATCHES_MAX};
use crate::status::{Result, Status};

/// After a failed read or subscription.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// While no key changes, a reader looks at this interval for a change of the users.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// A reader outlives its last watch by so long, because its subscription costs two writes.
const LINGER_TIME: Duration = Duration::from_secs(3);

/// The readers of a node, and the limits that their watches share.
pub(crate) struct Readers {
    by_login: Mutex<HashMap<LoginKey, Arc<Reader>>>,
    pub(super) cluster: Arc<dyn Cluster>,
    pub(crate) watches: Arc<Places>,
    pub(super) catching_up: Semaphore,
}

pub(super) struct Reader {
    pub(super) state: Mutex<State>,
    /// Every event up to this revision is noted in the inboxes of its watches.
    pub(super) revision: watch::Sender<i64>,
}

pub(super) struct State {
    /// The inbox and the id of each watch.
    pub(super) index: Index<(Arc<Inbox>, i64)>,
    pub(super) tail: VecDeque<Event>,
    /// The number of the first event of the tail.
    pub(super) tail_start: usize,
    tail_bytes: usize,
    /// The version of the users by which the last page was judged.
    pub(super) users: i64,
    /// Why the reader has ended.
    pub(super) failure: Option<Status>,
}

/// A page without events, for its numbers.
pub(crate) async fn probe(caller: &Caller) -> Result<Page> {
    Page::of(caller.read(Command::new("ETCD.CHANGES").arg("0")).await?)
}

impl Readers {
    pub(crate) fn new(cluster: Arc<dyn Cluster>) -> Arc<Self> {
        Arc::new(Self {
            by_login: Mutex::default(),
            cluster,
            watches: Places::new("watches", WATCHES_MAX),
            catching_up: Semaphore::new(CATCHING_UP_MAX),
        })
    }

    /// The reader for the login of a caller. A new one begins behind `page`.
    pub(super) fn join(self: &Arc<Self>, caller: &Caller, page: &Page) -> Arc<Reader> {
        let start = || {
            let (index, tail, users) = (Index::new(), VecDeque::new(), page.users);
            let state = State { index, tail, tail_start: 0, tail_bytes: 0, users, failure: None };
            let reader =
                Arc::new(Reader { state: state.into(), revision: watch::Sender::new(page.newest) });
            tokio::spawn(Arc::clone(self).run(Arc::clone(&reader), caller.clone()));
            reader
        };
        Arc::clone(self.by_login.lock().entry(caller.login_key()).or_insert_with(start))
    }

    async fn run(self: Arc<Self>, reader: Arc<Reader>, caller: Caller) {
        let bell = Notify::new();
        let result = tokio::select! {
            biased;
            never = listen(&caller, &bell) => match never {},
            result = reader.follow(&caller, &bell) => result,
        };
        self.by_login.lock().remove(&caller.login_key());
        let mut state = reader.state.lock();
        state.failure = result.err();
        state.tell_all(&Due::unread(0, 0));
    }
}

/// Rings the bell whenever the node may have new changes.
async fn listen(caller: &Caller, bell: &Notify) -> Infallible {
    loop {
        if let Ok(mut subscription) = caller.subscribe(Command::new("ETCD.SUBSCRIBE")).await {
            bell.notify_one();
            while subscription.has_news().await {
                bell.notify_one();
            }
        }
        bell.notify_one();
        sleep(RETRY_PAUSE).await;
    }
}

impl Reader {
    /// Reads until no watcher is left, or the login is refused.
    async fn follow(self: &Arc<Self>, caller: &Caller, bell: &Notify) -> Result<()> {
        let mut needed = Instant::now();
        loop {
            // The table of readers and this task hold the other two.
            if Arc::strong_count(self) > 2 {
                needed = Instant::now();
            } else if needed.elapsed() >= LINGER_TIME {
                return Ok(());
            }
            let start = *self.revision.borrow() + 1;
            let reply = caller.read(Command::new("ETCD.CHANGES").integer(start).arg("PREV")).await;
            match reply.map_err(Status::from).and_then(Page::of) {
                Ok(page) if page.covered < page.newest => self.distribute(start, page),
                Ok(page) => {
                    self.distribute(start, page);
                    if timeout(IDLE_INTERVAL, bell.notified()).await.is_err() {
                        self.state.lock().shorten_tail(0);
                    }
                }
                Err(status) if status.is_temporary() => sleep(RETRY_PAUSE).await,
                Err(status) => return Err(status),
            }
        }
    }

    fn distribute(&self, start: i64, page: Page) {
        let mut state = self.state.lock();
        // A page omits what the user may not read. So each watch has to be judged again by new
        // users.
        let has_same_users = std::mem::replace(&mut state.users, page.users) == page.users;
        match page.events.filter(|_| has_same_users) {
            Some(events) => state.append(events),
            None => state.tell_all(&Due::unread(start, page.covered)),
        }
        if page.covered >= start {
            self.revision.send_replace(page.covered);
        }
    }
}

impl State {
    fn append(&mut self, events: Vec<Event>) {
        self.shorten_tail(TAIL_BYTES);
        for event in events {
            let (revision, number) = (event.revision(), self.tail_start + self.tail.len());
            let due = Due { first: revision, last: revision, events: Some(number..number + 1) };
            self.index.containing(event.key()).for_each(|(inbox, id)| inbox.add(*id, due.clone()));
            self.tail_bytes += weight(&event);
            self.tail.push_back(event);
        }
    }

    fn shorten_tail(&mut self, bytes: usize) {
        while let Some(oldest) = self.tail.pop_front_if(|_| self.tail_bytes > bytes) {
            self.tail_bytes -= weight(&oldest);
            self.tail_start += 1;
        }
    }

    fn tell_all(&self, due: &Due) {
        self.index.all().for_each(|(inbox, id)| inbox.add(*id, due.clone()));
    }
}

fn weight(event: &Event) -> usize {
    size_of::<Event>() + event.encoded_len()
}
