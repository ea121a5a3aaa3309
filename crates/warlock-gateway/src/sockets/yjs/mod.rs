//! `/v1/yjs/{doc}`: a server for y-websocket clients.
//!
//! A document is a stream of updates. A socket passes on only what it has read from that stream, so
//! no client sees an update that could still be lost.

mod awareness;
mod document;
mod merge;
mod protocol;
mod worker;

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;

use self::awareness::Awareness;
use self::document::{Document, Loaded};
use self::protocol::{Incoming, Outgoing};
pub(super) use self::worker::Workers;
pub use self::worker::{WorkerCommand, work};
use super::socket::{End, Socket, Turn};
use crate::limits::UPDATE_BYTES_MAX;
use crate::link::{Interest, News};

/// Messages that are handled before their updates are stored together.
const BATCH_MAX: usize = 256;

/// An update that changes nothing, with which a client answers if it has nothing new.
const EMPTY_UPDATE: &[u8] = &[0, 0];

struct Session<'s> {
    socket: &'s mut Socket,
    interest: Interest,
    document: Document,
    awareness: &'s mut Awareness,
    /// The updates of this turn.
    unstored: Vec<Bytes>,
    /// An update was refused. The later ones depend on it, so none of them is stored either.
    is_read_only: bool,
}

pub(super) async fn serve(mut socket: Socket, key: Bytes, workers: Arc<Workers>) {
    let (mut awareness, caller) = (Awareness::new(&key), socket.caller.clone());
    let document = Document::new(key, caller.clone(), workers);
    let Err(end) = run(&mut socket, document, &mut awareness).await;
    awareness.leave();
    // Without this message, the others drop the client's state after 30 seconds.
    _ = tokio::join!(socket.close(end), awareness.publish(&caller));
}

async fn run(
    socket: &mut Socket,
    document: Document,
    awareness: &mut Awareness,
) -> Result<Infallible, End> {
    let mut interest = socket.caller.pool().interest()?;
    awareness.join(&mut interest).await?;
    let mut session = Session {
        socket,
        interest,
        document,
        awareness,
        unstored: Vec::new(),
        is_read_only: false,
    };
    loop {
        session.awareness.publish(&session.socket.caller).await?;
        match session.socket.next(&session.interest).await? {
            Turn::Message(message) => {
                let outcome = session.handle_all(message).await;
                // What came before a malformed message or a close is kept.
                session.store().await?;
                outcome?;
            }
            Turn::News(news) => session.pass_on(news).await?,
            // The client takes 30 seconds without a message for a dead connection.
            Turn::Pulse => session.send(Outgoing::Awareness(&[])).await?,
        }
    }
}

impl Session<'_> {
    async fn handle_all(&mut self, first: Bytes) -> Result<(), End> {
        let mut bytes = first.len();
        self.handle(&first).await?;
        for _ in 1..BATCH_MAX {
            let next = if bytes < UPDATE_BYTES_MAX { self.socket.arrived()? } else { None };
            let Some(message) = next else { break };
            bytes += message.len();
            self.handle(&message).await?;
        }
        Ok(())
    }

    async fn handle(&mut self, message: &Bytes) -> Result<(), End> {
        match Incoming::parse(message)? {
            Incoming::StateVector(known) => self.sync(known).await?,
            Incoming::Update(update) if update == EMPTY_UPDATE || self.is_read_only => {}
            Incoming::Update(update) => self.unstored.push(update),
            Incoming::Awareness(states) => self.awareness.announce(states),
            Incoming::QueryAwareness => self.awareness.query(),
            Incoming::Saved(number) => {
                self.store().await?;
                self.send(Outgoing::Saved { number, is_saved: !self.is_read_only }).await?;
            }
        }
        Ok(())
    }

    /// Sends what the client lacks, and asks for what the document lacks.
    async fn sync(&mut self, known: Bytes) -> Result<(), End> {
        let Loaded { earlier, last, state_vector } =
            self.document.load(&mut self.interest, known).await?;
        // In this order, a client that counts as synced has sent all that it has.
        self.send(Outgoing::StateVector(&state_vector)).await?;
        for update in &earlier {
            self.send(Outgoing::Update(update)).await?;
        }
        self.send(Outgoing::Missing(&last)).await
    }

    async fn store(&mut self) -> Result<(), End> {
        let updates = std::mem::take(&mut self.unstored);
        let Some(reason) = self.document.append(updates).await? else { return Ok(()) };
        self.is_read_only = true;
        self.send(Outgoing::Denied(&reason)).await
    }

    async fn pass_on(&mut self, news: News) -> Result<(), End> {
        if !news.keys.is_empty() {
            for update in self.document.follow(&mut self.interest).await? {
                self.send(Outgoing::Update(&update)).await?;
            }
        }
        for (_, message) in &news.messages {
            if let Some(states) = self.awareness.hear(message) {
                self.send(Outgoing::Awareness(&states)).await?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, message: Outgoing<'_>) -> Result<(), End> {
        self.socket.send(Data::Binary, message.encode()).await
    }
}
