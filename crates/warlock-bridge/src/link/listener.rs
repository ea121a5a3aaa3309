//! The connection on which all WebSockets of one login hear of changed keys and of messages.
//!
//! It has client-side caching on, so the node tells it once when a key changes that was read
//! through it. A socket then reads what is new, with its own position and the rights of that
//! moment. Nothing is queued for a slow socket but the names of its keys.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use warlock_errors::HttpError;

use super::Command;
use super::command::{Access, Request};
use super::connection::{Connection, Job, Loss};
use super::pool::{Pool, conclude};
use super::reply::{IntoResult as _, Reply};
use crate::limits::{ATTEMPTS_MAX, INBOX_BYTES_MAX, SIGNAL_BYTES_MAX};
use crate::places::Place;
use crate::problem::Problem;

/// What a queued message takes besides its text, in bytes.
const MESSAGE_BYTES: usize = 128;

/// The way to the task that owns the connection. Each socket has one request in it at a time.
pub(super) struct Listener {
    tx: UnboundedSender<Job>,
    audience: Arc<Mutex<Audience>>,
}

/// The inboxes of the sockets, each under its address.
#[derive(Default)]
struct Audience {
    of_keys: HashMap<Bytes, Inboxes>,
    of_channels: HashMap<Bytes, Inboxes>,
}

type Inboxes = BTreeMap<usize, Arc<Inbox>>;

#[derive(Default)]
struct Inbox {
    news: Mutex<News>,
    bell: Notify,
}

/// What has happened since a socket last looked.
#[derive(Default)]
pub struct News {
    /// The keys that may have changed.
    pub keys: BTreeSet<Bytes>,
    /// Channels and their messages, in order.
    pub messages: Vec<(Bytes, Bytes)>,
    bytes: usize,
}

/// The keys and channels of one socket.
pub struct Interest {
    listener: Arc<Listener>,
    inbox: Arc<Inbox>,
    keys: BTreeSet<Bytes>,
    channels: BTreeSet<Bytes>,
}

impl Listener {
    /// It runs until it is dropped, or until the node closes its connection.
    pub(super) fn start(pool: &Arc<Pool>, place: Place) -> Self {
        let ((tx, rx), audience) = (unbounded_channel(), Arc::default());
        tokio::spawn(run(Arc::clone(pool), rx, Arc::clone(&audience), place));
        Self { tx, audience }
    }

    pub(super) fn is_open(&self) -> bool {
        !self.tx.is_closed()
    }

    /// Queues commands at once, and returns the wait for their replies.
    fn send(
        &self,
        commands: &[Command],
    ) -> impl Future<Output = Result<Vec<Reply>, Problem>> + use<> {
        let (job, receipt) = Job::new(Request::new(Access::Read, commands), None);
        // A job that the task drops counts as not executed.
        _ = self.tx.send(job);
        async move {
            let result = conclude(receipt.outcome().await, Access::Read, &mut { ATTEMPTS_MAX });
            result.expect("that was the last attempt")
        }
    }
}

async fn run(
    pool: Arc<Pool>,
    mut rx: UnboundedReceiver<Job>,
    audience: Arc<Mutex<Audience>>,
    _place: Place,
) {
    let mut connection = match connect(&pool).await {
        Ok(connection) => connection,
        Err(problem) => {
            rx.close();
            while let Ok(job) = rx.try_recv() {
                job.finish(Err(Loss::Refused(problem.clone())));
            }
            return;
        }
    };
    loop {
        while let Ok(job) = rx.try_recv() {
            connection.push(job);
        }
        tokio::select! {
            biased;
            pushes = connection.pushes() => match &pushes[..] {
                [] => return,
                pushes => pushes.iter().for_each(|push| audience.lock().deliver(push)),
            },
            job = rx.recv() => match job {
                Some(job) => connection.push(job),
                None => return,
            },
        }
    }
}

async fn connect(pool: &Pool) -> Result<Connection, Problem> {
    let mut connection = pool.connect().await?;
    connection.listen(2 * SIGNAL_BYTES_MAX);
    let tracking = Request::new(Access::Read, &[Command::new("CLIENT").args(["TRACKING", "ON"])]);
    let replies =
        conclude(connection.exchange(tracking).await, Access::Read, &mut { ATTEMPTS_MAX });
    let replies = replies.expect("that was the last attempt")?;
    replies.into_iter().try_for_each(|reply| reply.into_result().map(drop))?;
    Ok(connection)
}

impl Audience {
    fn deliver(&self, push: &Reply) {
        let change = |(key, inboxes): (&Bytes, &Inboxes)| {
            inboxes.values().for_each(|inbox| inbox.add(|news| _ = news.keys.insert(key.clone())));
        };
        match push.as_array().unwrap_or_default() {
            [_, Reply::Bulk(channel), Reply::Bulk(message)] => {
                let Some((channel, inboxes)) = self.of_channels.get_key_value(&channel[..]) else {
                    return;
                };
                let message = Bytes::copy_from_slice(message);
                for inbox in inboxes.values() {
                    inbox.add(|news| news.add_message(channel, &message));
                }
            }
            [_, Reply::Array(keys)] => {
                let keys = keys.iter().filter_map(Reply::as_bytes);
                keys.filter_map(|key| self.of_keys.get_key_value(key)).for_each(change);
            }
            // A flush, or a push that was too long to be read.
            _ => self.of_keys.iter().for_each(change),
        }
    }
}

impl Inbox {
    fn add(&self, change: impl FnOnce(&mut News)) {
        change(&mut self.news.lock());
        self.bell.notify_one();
    }

    fn address(self: &Arc<Self>) -> usize {
        Arc::as_ptr(self).addr()
    }
}

impl News {
    fn add_message(&mut self, channel: &Bytes, message: &Bytes) {
        if message.len() > SIGNAL_BYTES_MAX {
            return;
        }
        self.bytes += message.len() + MESSAGE_BYTES;
        if self.bytes <= INBOX_BYTES_MAX {
            self.messages.push((channel.clone(), message.clone()));
        }
    }
}

impl Interest {
    pub(super) fn new(listener: Arc<Listener>) -> Self {
        Self { listener, inbox: Arc::default(), keys: BTreeSet::new(), channels: BTreeSet::new() }
    }

    /// Sends commands that read `key`, whose next change will then be news.
    pub async fn read(&mut self, key: &Bytes, commands: &[Command]) -> Result<Vec<Reply>, Problem> {
        if self.keys.insert(key.clone()) {
            self.enter(&mut self.listener.audience.lock().of_keys, key);
        }
        self.listener.send(commands).await
    }

    /// Makes `key` news, so that the socket reads on after it has looked at its other work.
    pub fn revisit(&self, key: &Bytes) {
        self.inbox.add(|news| _ = news.keys.insert(key.clone()));
    }

    /// Ends the news of `key`.
    pub fn forget(&mut self, key: &Bytes) {
        self.keys.remove(key);
        self.leave(&mut self.listener.audience.lock().of_keys, key);
    }

    /// Returns when every later message of `channel` will be news.
    pub async fn subscribe(&mut self, channel: &Bytes) -> Result<(), Problem> {
        self.channels.insert(channel.clone());
        self.enter(&mut self.listener.audience.lock().of_channels, channel);
        let replies = self.listener.send(&[Command::new("SUBSCRIBE").arg(channel)]).await?;
        replies.into_iter().try_for_each(|reply| reply.into_result().map(drop))
    }

    /// Ends the news of `channel`.
    pub fn unsubscribe(&mut self, channel: &Bytes) {
        self.channels.remove(channel);
        if self.leave(&mut self.listener.audience.lock().of_channels, channel) {
            tokio::spawn(self.listener.send(&[Command::new("UNSUBSCRIBE").arg(channel)]));
        }
    }

    /// The channels that it is subscribed to.
    pub fn channels(&self) -> &BTreeSet<Bytes> {
        &self.channels
    }

    /// Waits for news. To cancel it loses nothing.
    ///
    /// # Errors
    /// Some news was missed.
    pub async fn news(&self) -> Result<News, Problem> {
        tokio::select! {
            biased;
            () = self.inbox.bell.notified() => {}
            () = self.listener.tx.closed() => {
                let detail = "the node no longer tells of changes: connect again, to any node";
                return Err(Problem::new(HttpError::NodeUnavailable, detail));
            }
        }
        let news = mem::take(&mut *self.inbox.news.lock());
        match news.bytes <= INBOX_BYTES_MAX {
            true => Ok(news),
            false => {
                Err(Problem::busy(INBOX_BYTES_MAX, "bytes of messages that a client is behind"))
            }
        }
    }

    fn enter(&self, all: &mut HashMap<Bytes, Inboxes>, name: &Bytes) {
        all.entry(name.clone()).or_default().insert(self.inbox.address(), Arc::clone(&self.inbox));
    }

    /// Returns whether this was the last socket with the name.
    fn leave(&self, all: &mut HashMap<Bytes, Inboxes>, name: &Bytes) -> bool {
        let Some(inboxes) = all.get_mut(name) else { return false };
        inboxes.remove(&self.inbox.address());
        inboxes.is_empty() && all.remove(name).is_some()
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        mem::take(&mut self.keys).iter().for_each(|key| self.forget(key));
        mem::take(&mut self.channels).iter().for_each(|channel| self.unsubscribe(channel));
    }
}
