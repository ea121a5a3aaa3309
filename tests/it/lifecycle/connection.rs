//! A RESP3 connection for binary commands that retries while the cluster is unavailable.

use std::net::SocketAddr;
use std::time::Duration;

use warlock_resp::{Value, encode_request};
use warlock_store::conformance::Words;
use warlock_tests::{Client, PATIENCE, within};

/// Deadline of a request with its retries.
const RETRY_LIMIT: Duration = PATIENCE.saturating_mul(3);

/// The words of a line without quoting.
pub(super) fn words(line: &str) -> Words {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

/// The words of a line, and more that may contain any bytes.
pub(super) fn words_with(line: &str, more: &[&[u8]]) -> Words {
    words(line).into_iter().chain(more.iter().map(|word| word.to_vec())).collect()
}

/// The start of a command, for messages.
pub(super) fn abridged(command: &Words) -> String {
    command.join(&b' ').escape_ascii().take(200).map(char::from).collect()
}

/// A connection to one node.
pub(super) struct Connection {
    address: SocketAddr,
    db: usize,
    /// The name and password of its user.
    login: Option<&'static str>,
    client: Option<Client>,
    /// Whether the last request was sent more than once, and so may have been executed twice.
    pub(super) was_retried: bool,
}

impl Connection {
    /// Connects on first use.
    pub(super) const fn new(address: SocketAddr) -> Self {
        Self { address, db: 0, login: None, client: None, was_retried: false }
    }

    /// Another connection to the same node, of the user with this name and password.
    pub(super) fn logged_in(&self, login: &'static str) -> Self {
        Self { login: Some(login), ..Self::new(self.address) }
    }

    pub(super) fn select(&mut self, db: usize) {
        self.db = db;
        self.call(&format!("SELECT {db}"));
    }

    /// Sends a command that must not fail.
    #[track_caller]
    pub(super) fn call(&mut self, line: &str) -> Value {
        let reply = self.pipeline(&[words(line)]).remove(0);
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
        reply
    }

    /// Sends all commands until none of them fails because the cluster is unavailable.
    #[track_caller]
    pub(super) fn pipeline(&mut self, commands: &[Words]) -> Vec<Value> {
        let mut attempts = 0;
        let replies = within(RETRY_LIMIT, "the node serves a request", || {
            attempts += 1;
            self.attempt(commands)
        });
        self.was_retried = attempts > 1;
        replies
    }

    /// Sends all commands once.
    pub(super) fn attempt(&mut self, commands: &[Words]) -> Result<Vec<Value>, String> {
        let mut client = self.client.take().map_or_else(|| self.connect(), Ok)?;
        let replies = exchange(&mut client, commands)?;
        self.client = Some(client);
        Ok(replies)
    }

    fn connect(&self) -> Result<Client, String> {
        let mut client = Client::connect(self.address).map_err(|error| error.to_string())?;
        client.set_timeout(PATIENCE);
        let hello = self.login.map_or("HELLO 3".to_owned(), |it| format!("HELLO 3 AUTH {it}"));
        exchange(&mut client, &[words(&hello), words(&format!("SELECT {}", self.db))])?;
        Ok(client)
    }
}

/// Sends commands and does not wait for replies.
pub(super) fn send(client: &mut Client, commands: &[Words]) -> Result<(), String> {
    let mut bytes = Vec::new();
    commands.iter().for_each(|it| encode_request(it.iter().map(Vec::as_slice), &mut bytes));
    client.send_raw(&bytes).map_err(|error| error.to_string())
}

fn exchange(client: &mut Client, commands: &[Words]) -> Result<Vec<Value>, String> {
    const UNAVAILABLE: [&str; 4] = ["CLUSTERDOWN ", "LOADING ", "TRYAGAIN ", "UNKNOWN "];
    send(client, commands)?;
    let receive = |command| {
        let reply = client.receive().map_err(|lost| lost.to_string())?;
        if let Value::Error(error) = &reply
            && UNAVAILABLE.iter().any(|prefix| error.starts_with(prefix))
        {
            return Err(format!("{}: {error}", abridged(command)));
        }
        Ok(reply)
    };
    commands.iter().map(receive).collect()
}
