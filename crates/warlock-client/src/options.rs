//! The options of a client.

use std::fmt;
use std::time::Duration;

use warlock_resp::ReplyLimits;

use crate::login::address::Address;

/// How a [`Client`](crate::Client) finds nodes and how long it tries.
#[derive(Clone)]
pub struct Options {
    /// Nodes as `host:port`, tried in this order and then from the start again. One is enough to
    /// reach the cluster and to [learn the others](crate::Client::with_discovery); list all of them
    /// so that the client can start while any one is down.
    ///
    /// An address may be a URL: `redis://[USER[:PASSWORD]@]HOST[:PORT][/DB]`, `rediss://` for
    /// TLS, or `unix:///PATH`, for which the path alone will do. User and password are
    /// percent-encoded. A login, TLS or a database in one address holds for all.
    pub addresses: Vec<String>,
    /// Name of the connection, without spaces. It appears in `CLIENT LIST` and in lock owners.
    pub name: Option<String>,
    /// Database that every command works on, from 0 to 15, unless an address names another.
    pub database: u8,
    /// How long one node has to accept the connection and to answer the greeting, before the next
    /// one is tried as well. The first to answer is used. A login gets 1.5 seconds more, because
    /// nodes delay it after many wrong passwords.
    pub connect_timeout: Duration,
    /// Deadline of a call, including retries, unless the call has its own.
    pub call_timeout: Duration,
    /// Wait before the second attempt, doubled for each further one, up to
    /// [`backoff_max`](Self::backoff_max). Jitter shortens it by up to half.
    pub backoff_min: Duration,
    /// Longest wait between two attempts.
    pub backoff_max: Duration,
    /// Size limits for one reply.
    pub reply_limits: ReplyLimits,
}

impl Options {
    /// Options for the nodes at `addresses`, each as `host:port` or as a URL, with the defaults.
    #[must_use]
    pub fn new<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Self {
        Self {
            addresses: addresses.into_iter().map(Into::into).collect(),
            name: None,
            database: 0,
            connect_timeout: Duration::from_secs(1),
            call_timeout: Duration::from_secs(5),
            backoff_min: Duration::from_millis(20),
            backoff_max: Duration::from_millis(500),
            reply_limits: ReplyLimits::DEFAULT,
        }
    }
}

/// Addresses are shown without their passwords.
impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses = self.addresses.iter().map(|text| {
            Address::parse(text).unwrap_or(Address { node: "?".to_owned(), ..Address::default() })
        });
        f.debug_struct("Options")
            .field("addresses", &Vec::from_iter(addresses))
            .field("name", &self.name)
            .field("database", &self.database)
            .field("connect_timeout", &self.connect_timeout)
            .field("call_timeout", &self.call_timeout)
            .field("backoff_min", &self.backoff_min)
            .field("backoff_max", &self.backoff_max)
            .field("reply_limits", &self.reply_limits)
            .finish()
    }
}
