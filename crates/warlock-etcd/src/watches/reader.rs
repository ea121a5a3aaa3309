//! Reads the changes for all watches of the node.
//!
//! It reads all keys from the node's own state, without asking the master. Each page names the
//! version of the users in that state. A watch gets events of a page only if the node has allowed
//! its range under that version, so it gets none from after a revocation (E10).

use std::collections::{HashSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use warlock_bridge::auth::{Caller, Gateway, LoginKey};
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

/// While no key changes, the reader looks at this interval for a change of the users.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The reader outlives its last watcher by so long, because its subscription costs two writes.
const LINGER_TIME: Duration = Duration::from_secs(3);

/// The reader of a node, and the limits that its watches share.
pub(crate) struct Reader {
    gateway: Gateway,
    pub(super) cluster: Arc<dyn Cluster>,
    pub(crate) watches: Arc<Places>,
    pub(super) catching_up: Semaphore,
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
    /// The version of the users in the last page.
    pub(super) users: i64,
    watchers: usize,
    is_running: bool,
}

/// A page without events, for its numbers.
pub(crate) async fn probe(caller: &Caller) -> Result<Page> {
    Page::of(caller.read(Command::new("ETCD.CHANGES").arg("0")).await?)
}

impl Reader {
    pub(crate) fn new(gateway: Gateway, cluster: Arc<dyn Cluster>) -> Arc<Self> {
        let state = State {
            index: Index::new(),
            tail: VecDeque::new(),
            tail_start: 0,
            tail_bytes: 0,
            users: 0,
            watchers: 0,
            is_running: false,
        };
        Arc::new(Self {
            gateway,
            cluster,
            watches: Places::new("watches", WATCHES_MAX),
            catching_up: Semaphore::new(CATCHING_UP_MAX),
            state: state.into(),
            revision: watch::Sender::new(0),
        })
    }

    /// Counts a watcher. If the reader does not run, it begins behind `page`.
    pub(super) fn join(self: &Arc<Self>, caller: &Caller, page: &Page) {
        let mut state = self.state.lock();
        state.watchers += 1;
        if !std::mem::replace(&mut state.is_running, true) {
            state.users = page.users;
            self.revision.send_replace(page.newest);
            tokio::spawn(Arc::clone(self).run(caller.clone()));
        }
    }

    pub(super) fn leave(&self) {
        self.state.lock().watchers -= 1;
    }

    async fn run(self: Arc<Self>, first: Caller) {
        let bell = Notify::new();
        tokio::select! {
            biased;
            never = self.listen(first, &bell) => match never {},
            () = self.follow(&bell) => {}
        }
    }

    /// Rings the bell whenever the node may have new changes. A subscription needs a user, and
    /// reveals nothing, so that of any watcher serves for all.
    async fn listen(&self, mut caller: Caller, bell: &Notify) -> Infallible {
        let mut refused = HashSet::new();
        loop {
            if let Ok((mut subscription, _)) =
                caller.subscribe(Command::new("ETCD.SUBSCRIBE")).await
            {
                refused.clear();
                bell.notify_one();
                while subscription.next().await.is_ok() {
                    subscription.arrived().for_each(drop);
                    bell.notify_one();
                }
            }
            bell.notify_one();
            sleep(RETRY_PAUSE).await;
            refused.insert(caller.login_key());
            match self.state.lock().caller_besides(&refused) {
                Some(other) => caller = other,
                None => refused.clear(),
            }
        }
    }

    /// Reads until no watcher is left.
    async fn follow(&self, bell: &Notify) {
        let (node, mut needed) = (Caller::of_node(&self.gateway), Instant::now());
        while self.state.lock().goes_on(&mut needed) {
            let start = *self.revision.borrow() + 1;
            let reply = node.read(Command::new("LINK.CHANGES").integer(start)).await;
            match reply.map_err(Status::from).and_then(Page::of) {
                Ok(page) if page.covered < page.newest => self.distribute(start, page),
                Ok(page) => {
                    self.distribute(start, page);
                    if timeout(IDLE_INTERVAL, bell.notified()).await.is_err() {
                        self.state.lock().shorten_tail(0);
                    }
                }
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    fn distribute(&self, start: i64, page: Page) {
        let mut state = self.state.lock();
        // Under new users, each watch reads by itself, so that the node judges it again.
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
    /// Whether the reader has had a watcher lately. If not, the next one starts it again.
    fn goes_on(&mut self, needed: &mut Instant) -> bool {
        if self.watchers > 0 {
            *needed = Instant::now();
        } else if needed.elapsed() >= LINGER_TIME {
            self.shorten_tail(0);
            self.is_running = false;
        }
        self.is_running
    }

    fn caller_besides(&self, refused: &HashSet<LoginKey>) -> Option<Caller> {
        let mut callers = self.index.all().map(|(inbox, _)| &inbox.caller);
        callers.find(|caller| !refused.contains(&caller.login_key())).cloned()
    }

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
