//! Elections: a lock that carries the name of its holder, and its observers.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;
use warlock_resp::Value;

use crate::claims::Token;
use crate::client::Client;
use crate::command::Command;
use crate::error::Error;
use crate::limits::LABEL_BYTES_MAX;
use crate::lock::{Guard, Lock};
use crate::session::Session;
use crate::subscriber::Subscriber;

/// A node that hangs tells nothing, so an observer asks this often, and waits so long for a node.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// Elects one leader among candidates, in order of arrival; from [`Client::election`].
///
/// It is the lock of that name. The name of a candidate is a part of its request, so there is no
/// moment with a leader whose name is not known.
#[derive(Clone, Debug)]
pub struct Election {
    client: Client,
    name: Vec<u8>,
}

/// The leader of an election.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leader {
    /// The name that it passed to [`Election::campaign`].
    pub candidate: String,
    /// The token of its guard. A later leader has a greater one.
    pub token: Token,
}

/// Follows an election, over a connection of its own.
#[derive(Debug)]
pub struct Observer {
    election: Election,
    news: Arc<News>,
    /// What the caller was told last, if anything.
    told: Option<Option<Leader>>,
}

/// The events of an election's lock.
#[derive(Debug)]
struct News {
    channel: Vec<u8>,
    arrived: Notify,
}

impl Client {
    /// The election of this name. Nothing is sent yet.
    #[must_use]
    pub fn election(&self, name: impl AsRef<[u8]>) -> Election {
        Election { client: self.clone(), name: name.as_ref().to_vec() }
    }
}

impl Election {
    /// Waits until this candidate leads. It does so until the guard is lost, released or dropped.
    /// `candidate` is the name that observers see, such as an address.
    ///
    /// # Errors
    /// As for [`Lock::wait`]; [`Error::Usage`] unless `candidate` is printable
    /// ASCII without spaces, of at most [`LABEL_BYTES_MAX`] bytes.
    pub async fn campaign(&self, session: &Session, candidate: &str) -> Result<Guard, Error> {
        if candidate.len() > LABEL_BYTES_MAX || !candidate.bytes().all(|it| it.is_ascii_graphic()) {
            return Err(Error::Usage("a candidate has up to 200 printable characters, no spaces"));
        }
        Lock::new(session.clone(), &self.name, candidate.to_owned()).wait().await
    }

    /// The current leader.
    ///
    /// # Errors
    /// As for [`Client::query`].
    pub async fn leader(&self) -> Result<Option<Leader>, Error> {
        let holders = self.client.lock_info(&self.name).await?.holders;
        Ok(holders.first().and_then(|holder| {
            let candidate = holder.owner.rsplit_once('#').map_or(&*holder.owner, |parts| parts.0);
            Some(Leader { candidate: candidate.to_owned(), token: holder.token? })
        }))
    }

    /// Follows the election without taking part.
    #[must_use]
    pub fn observe(&self) -> Observer {
        let channel = [b"__lock__:", self.name.as_slice()].concat();
        let news = Arc::new(News { channel, arrived: Notify::new() });
        let client = self.client.with_node_timeout(ASK_EVERY).subscribing(news.clone());
        Observer { election: Self { client, name: self.name.clone() }, news, told: None }
    }
}

impl Observer {
    /// Returns the current leader on the first call, and afterwards waits until it changes. A
    /// leader that came and went between two checks is skipped. Safe to cancel.
    ///
    /// # Errors
    /// As for [`Client::query`]. It can be called again.
    pub async fn changed(&mut self) -> Result<Option<Leader>, Error> {
        loop {
            let leader = self.election.leader().await?;
            if self.told.as_ref() != Some(&leader) {
                self.told = Some(leader.clone());
                return Ok(leader);
            }
            let _either = timeout(ASK_EVERY, self.news.arrived.notified()).await;
        }
    }
}

impl Subscriber for News {
    fn command(&self) -> Command {
        Command::new("SUBSCRIBE").arg(&self.channel)
    }

    fn begin(&self, _: &Command, reply: Result<Value, Error>) -> Result<(), Error> {
        self.arrived.notify_one();
        // Without the right to the channel, the observer only polls from time to time.
        reply.map(drop).or_else(|error| if error.lacks_right() { Ok(()) } else { Err(error) })
    }

    fn push(&self, _: Vec<Value>) {
        self.arrived.notify_one();
    }

    fn end(&self) {
        self.arrived.notify_one();
    }
}
