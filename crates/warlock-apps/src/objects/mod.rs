//! `/v1/objects`: shared sets and counters. The node merges; this only translates.

mod incoming;
mod outgoing;

use std::collections::BTreeMap;
use std::convert::Infallible;

use axum::http::StatusCode;
use bytes::Bytes;
use warlock_bridge::link::{Access, Command, Interest, IntoResult as _, Reply};
use warlock_bridge::problem::Problem;
use warlock_errors::{ErrorCode, expected_serial};

use self::incoming::{Batch, Incoming};
use self::outgoing::Outgoing;
use crate::limits::{NAME_BYTES_MAX, NAMES_MAX};
use crate::sockets::{End, Socket, Turn, malformed, parse};

/// How often a set is tagged and read, if other commands keep replacing it.
const READ_ATTEMPTS: usize = 8;

struct Session<'s> {
    socket: &'s mut Socket,
    interest: Interest,
    /// Whose operations a batch has, unless it says otherwise.
    client: Option<String>,
    /// The objects that the client follows, each with the position that it has.
    positions: BTreeMap<String, Option<String>>,
}

pub(crate) async fn serve(mut socket: Socket) {
    let Err(end) = run(&mut socket).await;
    socket.close_with_error(end).await;
}

async fn run(socket: &mut Socket) -> Result<Infallible, End> {
    let greeting = socket.caller.read(Command::new("SHARED.HELLO")).await?;
    let is_app = socket.caller.is_app();
    let welcome = Outgoing::welcome(&greeting, is_app);
    socket.send_json(&welcome.ok_or_else(|| Problem::unexpected("SHARED.HELLO"))?).await?;
    let interest = socket.caller.pool().interest()?;
    let mut session = Session { socket, interest, client: None, positions: BTreeMap::new() };
    loop {
        match session.socket.next(&session.interest).await? {
            Turn::Message(message) => session.handle(parse(&message)?).await?,
            Turn::News(news) => {
                for object in news.keys.iter().filter_map(|key| str::from_utf8(key).ok()) {
                    session.update(object).await?;
                }
            }
            Turn::Pulse => {}
        }
    }
}

impl Session<'_> {
    async fn handle(&mut self, message: Incoming) -> Result<(), End> {
        match message {
            Incoming::Hello { client, since } => {
                self.client = client.or(self.client.take());
                for (object, position) in since {
                    self.follow(&object, position).await?;
                }
            }
            Incoming::Ops(batch) => self.submit(&batch).await?,
            Incoming::Leave { object } => self.leave(&object),
            Incoming::Ping => self.socket.send_json(&Outgoing::Pong).await?,
        }
        Ok(())
    }

    async fn follow(&mut self, object: &str, position: Option<String>) -> Result<(), End> {
        self.positions.insert(object.to_owned(), position);
        if self.positions.len() > NAMES_MAX || object.len() > NAME_BYTES_MAX {
            let rule = format!("{NAMES_MAX} objects, with names of at most {NAME_BYTES_MAX} bytes");
            return Err(malformed(format!("a client follows at most {rule}")).into());
        }
        self.update(object).await?;
        match self.positions.get(object) {
            Some(Some(position)) => {
                self.socket.send_json(&Outgoing::Synced { object, position }).await
            }
            Some(None) | None => Ok(()),
        }
    }

    fn leave(&mut self, object: &str) {
        self.positions.remove(object);
        self.interest.forget(&key_of(object));
    }

    /// Sends what has changed since the client's position.
    async fn update(&mut self, object: &str) -> Result<(), End> {
        let Some(since) = self.positions.get(object).cloned() else { return Ok(()) };
        let reply = match self.read(object, since.as_deref()).await {
            Ok(reply) => reply,
            Err(problem) => {
                self.leave(object);
                return self.refuse(object, None, problem).await;
            }
        };
        let messages = Outgoing::changes(object, since.as_deref().unwrap_or_default(), &reply);
        for message in messages.ok_or_else(|| Problem::unexpected("SHARED.READ"))? {
            self.socket.send_json(&message).await?;
            self.positions.insert(object.to_owned(), message.position().map(str::to_owned));
        }
        Ok(())
    }

    async fn read(&mut self, object: &str, since: Option<&str>) -> Result<Reply, Problem> {
        let read = [Command::new("SHARED.READ").arg(object).args(since)];
        for _ in 0..READ_ATTEMPTS {
            match self.interest.read(&key_of(object), &read).await?.pop() {
                Some(Reply::Null) | None => {}
                Some(reply) => return reply.into_result(),
            }
            self.socket.caller.write(Command::new("SHARED.TAG").arg(object)).await?;
        }
        Err(Problem::new(ErrorCode::TryAgain, "other commands keep replacing the set"))
    }

    async fn submit(&mut self, batch: &Batch) -> Result<(), End> {
        let client = batch.client.as_ref().or(self.client.as_ref()).cloned();
        let client = &client.ok_or_else(|| malformed("name the client in hello or in ops"))?;
        let (object, command) = (&batch.object, batch.command(client)?);
        let reply = self.socket.caller.pipeline(Access::Write, vec![command]).await?.pop();
        let text = match reply {
            Some(Reply::Integer(through)) => {
                return self.socket.send_json(&Outgoing::Ack { object, client, through }).await;
            }
            Some(Reply::Error(text)) => text,
            Some(_) | None => return Err(Problem::unexpected("SHARED.APPLY").into()),
        };
        let problem = Problem::from_reply(&text);
        let Some(number) = expected_serial(&text) else {
            return self.refuse(object, Some(client), problem).await;
        };
        self.socket.send_json(&Outgoing::Expected { object, client, number }).await?;
        Err(problem.into())
    }

    /// Tells of a refusal that concerns one object. Any other ends the socket.
    async fn refuse(
        &mut self,
        object: &str,
        client: Option<&str>,
        problem: Problem,
    ) -> Result<(), End> {
        let (status, code, detail) = (problem.status(), problem.code(), problem.detail());
        let is_of_node = status.is_server_error() && !problem.is(ErrorCode::OutOfMemory);
        if is_of_node || status == StatusCode::UNAUTHORIZED {
            return Err(problem.into());
        }
        let status = status.as_u16();
        self.socket.send_json(&Outgoing::Refused { object, client, status, code, detail }).await
    }
}

fn key_of(object: &str) -> Bytes {
    Bytes::copy_from_slice(object.as_bytes())
}
