//! The requests that a measurement makes besides its load. An error reply fails the measurement.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use warlock_resp::Value;
use warlock_support::client::{self, text};

use crate::link::{Access, Link};
use crate::{Context as _, Error, Result};

/// One connection that waits for its replies.
#[derive(Debug)]
pub struct Client(client::Client<Link<TcpStream>>);

impl Client {
    /// Connects to `address`. Connecting and each reply may take `timeout`.
    pub fn connect(address: SocketAddr, timeout: Duration) -> Result<Self> {
        Self::connect_with(address, timeout, &Access::default())
    }

    /// The same with TLS or a login.
    pub fn connect_with(address: SocketAddr, timeout: Duration, access: &Access) -> Result<Self> {
        let stream = TcpStream::connect_timeout(&address, timeout)
            .context(format_args!("cannot connect to {address}"))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let mut client = Self(client::Client::over(Link::open(stream, address, access)?));
        if let Some((user, password)) = &access.login {
            client.request(&[b"AUTH", user.as_bytes(), password.as_bytes()])?;
        }
        Ok(client)
    }

    pub(crate) fn into_link(self) -> Link<TcpStream> {
        self.0.into_stream()
    }

    /// Sends one request, and returns its reply as text. A null reply is `None`.
    pub fn request(&mut self, arguments: &[&[u8]]) -> Result<Option<String>> {
        self.0.queue_bytes(arguments);
        self.0.flush().context("request")?;
        self.receive()
    }

    /// The same for a few requests that are sent together.
    pub fn pipeline(&mut self, requests: &[Vec<&[u8]>]) -> Result<Vec<Option<String>>> {
        requests.iter().for_each(|arguments| self.0.queue_bytes(arguments));
        self.0.flush().context("request")?;
        requests.iter().map(|_| self.receive()).collect()
    }

    fn receive(&mut self) -> Result<Option<String>> {
        let reply = self.0.receive().context("reply")?;
        if let Value::Error(text) = reply {
            return Err(Error::new(text));
        }
        Ok((reply != Value::Null).then(|| text(&reply)))
    }
}
