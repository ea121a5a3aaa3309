//! A blocking client for the few requests that a measurement makes besides its load.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::link::{Access, Link};
use crate::reply::{ReplyKind, reply_text, scan_reply};
use crate::{Context as _, Error, Result};

/// One connection that waits for its replies.
#[derive(Debug)]
pub struct Client {
    stream: Link<TcpStream>,
    input: Vec<u8>,
}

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
        let mut client = Self { stream: Link::open(stream, address, access)?, input: Vec::new() };
        if let Some((user, password)) = &access.login {
            client.request(&[b"AUTH", user.as_bytes(), password.as_bytes()])?;
        }
        Ok(client)
    }

    pub(crate) fn into_link(self) -> Link<TcpStream> {
        self.stream
    }

    /// Sends one request; `None` if there is nothing, an error if the server says so.
    pub fn request(&mut self, arguments: &[&[u8]]) -> Result<Option<String>> {
        self.stream.write_all(&encode(arguments))?;
        self.receive()
    }

    /// The same for a few requests that are sent together.
    pub fn pipeline(&mut self, requests: &[Vec<&[u8]>]) -> Result<Vec<Option<String>>> {
        let output: Vec<Vec<u8>> = requests.iter().map(|arguments| encode(arguments)).collect();
        self.stream.write_all(&output.concat())?;
        requests.iter().map(|_| self.receive()).collect()
    }

    fn receive(&mut self) -> Result<Option<String>> {
        let mut chunk = [0; 4_096];
        loop {
            if let Some(reply) = scan_reply(&self.input)? {
                let bytes: Vec<u8> = self.input.drain(..reply.length).collect();
                let text = reply_text(&bytes);
                return match reply.kind {
                    ReplyKind::Value => Ok(Some(text)),
                    ReplyKind::Null => Ok(None),
                    ReplyKind::Error => Err(Error::new(text)),
                };
            }
            let count = self.stream.read(&mut chunk)?;
            if count == 0 {
                return Err(Error::new("the server closed the connection"));
            }
            self.input.extend_from_slice(&chunk[..count]);
        }
    }
}

fn encode(arguments: &[&[u8]]) -> Vec<u8> {
    let mut output = format!("*{}\r\n", arguments.len()).into_bytes();
    for argument in arguments {
        output.extend_from_slice(format!("${}\r\n", argument.len()).as_bytes());
        output.extend_from_slice(argument);
        output.extend_from_slice(b"\r\n");
    }
    output
}
