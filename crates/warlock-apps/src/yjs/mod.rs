//! `/v1/yjs/{doc}`: a server for y-websocket clients.
//!
//! A document is a stream of updates. A socket passes on only what it has read from that stream, so
//! no client sees an update that could still be lost.

mod awareness;
mod block;
mod delivery;
mod document;
mod encoding;
mod merge;
mod protocol;
mod update;
mod worker;

use std::convert::Infallible;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;
use warlock_bridge::budget::{Purpose, Reservation};
use warlock_bridge::link::{Interest, News};
use warlock_bridge::problem::Problem;

use self::awareness::Awareness;
use self::delivery::Delivery;
use self::document::{Added, Document, Loaded, Refusal};
use self::protocol::{Incoming, Outgoing};
use self::update::{StateVector, Summary};
pub use self::worker::{FLAG, Merger, work};
use crate::limits::DOCUMENT_BYTES_MAX;
use crate::sockets::{End, Socket, Turn, malformed};

/// Messages that are handled before their updates are stored together, and their bytes.
const BATCH_MAX: usize = 256;
const BATCH_BYTES: usize = 1 << 20;

/// An update that changes nothing, with which a client answers if it has nothing new.
const EMPTY_UPDATE: &[u8] = &[0, 0];

/// The memory of a state vector for each client, in bytes.
const AUTHOR_BYTES: usize = 32;

struct Session<'s> {
    socket: &'s mut Socket,
    interest: Interest,
    merger: Arc<Merger>,
    document: Document,
    awareness: &'s mut Awareness,
    /// The updates of this turn.
    unstored: Vec<Upload>,
    /// The stored document shows at least these changes.
    shown: StateVector,
    shown_memory: Reservation,
    delivery: Delivery,
}

struct Upload {
    update: Bytes,
    summary: Summary,
    /// It answers a state vector.
    is_answer: bool,
}

pub(crate) async fn serve(mut socket: Socket, key: Bytes, merger: Arc<Merger>) {
    let (mut awareness, caller) = (Awareness::new(&key), socket.caller.clone());
    let Err(end) = run(&mut socket, key, merger, &mut awareness).await;
    awareness.leave();
    // Without this message, the others drop the client's state after 30 seconds.
    _ = tokio::join!(socket.close(end), awareness.publish(&caller));
}

async fn run(
    socket: &mut Socket,
    key: Bytes,
    merger: Arc<Merger>,
    awareness: &mut Awareness,
) -> Result<Infallible, End> {
    let mut interest = socket.caller.pool().interest()?;
    awareness.join(&mut interest).await?;
    let mut session = Session {
        document: Document::new(key, socket.caller.clone(), Arc::clone(&merger)),
        shown_memory: socket.caller.pool().budget().reservation(),
        socket,
        interest,
        merger,
        awareness,
        unstored: Vec::new(),
        shown: StateVector::default(),
        delivery: Delivery::default(),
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
            Turn::Pulse => {
                session.delivery.note_pulse();
                // The client takes 30 seconds without a message for a dead connection.
                session.send(Outgoing::Awareness(&[])).await?;
            }
        }
        session.settle().await?;
    }
}

impl Session<'_> {
    async fn handle_all(&mut self, first: Bytes) -> Result<(), End> {
        let mut bytes = first.len();
        self.handle(&first).await?;
        for _ in 1..BATCH_MAX {
            let next = if bytes < BATCH_BYTES { self.socket.arrived()? } else { None };
            let Some(message) = next else { break };
            bytes += message.len();
            self.handle(&message).await?;
        }
        Ok(())
    }

    async fn handle(&mut self, message: &Bytes) -> Result<(), End> {
        let refusal = |fault| malformed(format!("this is no message of y-websocket: {fault}"));
        match Incoming::parse(message).map_err(refusal)? {
            Incoming::StateVector(known) => self.sync(&known).await?,
            Incoming::Update(update) => self.receive(update, false).await?,
            Incoming::Missing(update) => {
                self.receive(update, true).await?;
                // It may lift a refusal, which decides about the updates behind it.
                self.store().await?;
            }
            Incoming::Awareness(states) => self.awareness.announce(states),
            Incoming::QueryAwareness => self.awareness.query(),
            Incoming::Saved(number) => {
                self.store().await?;
                self.delivery.note_question(number);
                self.settle().await?;
            }
            Incoming::Other => {}
        }
        Ok(())
    }

    /// Sends what the client lacks, and asks for what the document lacks.
    async fn sync(&mut self, known: &[u8]) -> Result<(), End> {
        let Loaded { earlier, last, state_vector } =
            self.document.load(&mut self.interest, known).await?;
        self.learn(&state_vector)?;
        // In this order, a client that counts as synced has sent all that it has.
        self.delivery.note_asked();
        self.send(Outgoing::StateVector(&state_vector)).await?;
        for update in &earlier {
            self.send(Outgoing::Update(update)).await?;
        }
        self.send(Outgoing::Missing(&last)).await
    }

    async fn receive(&mut self, update: Bytes, is_answer: bool) -> Result<(), Problem> {
        let summary = self.merger.summarize(&update).await;
        let summary = summary.map_err(|it| malformed(format!("the update is malformed: {it}")))?;
        match self.delivery.admits(is_answer) {
            true => self.unstored.push(Upload { update, summary, is_answer }),
            false => self.delivery.note_dropped(is_answer, summary.has_deletions),
        }
        Ok(())
    }

    async fn store(&mut self) -> Result<(), End> {
        let uploads = mem::take(&mut self.unstored);
        let updates = uploads.iter().map(|it| it.update.clone()).filter(|it| it != EMPTY_UPDATE);
        let have_blocks = uploads.iter().any(|it| it.summary.has_blocks());
        let reason = match self.document.append(&Vec::from_iter(updates), have_blocks).await? {
            None => return Ok(self.note_stored(uploads).await?),
            Some(Refusal::Full) => {
                self.delivery.note_full();
                format!("a document has at most {DOCUMENT_BYTES_MAX} bytes")
            }
            Some(Refusal::Denied(_))
                if change_nothing(&uploads, &self.document, &self.shown).await? =>
            {
                return Ok(self.note_stored(uploads).await?);
            }
            Some(Refusal::Denied(reason)) => {
                self.delivery.note_denied();
                reason
            }
        };
        for Upload { summary, is_answer, .. } in uploads {
            self.delivery.note_dropped(is_answer, summary.has_deletions);
        }
        self.send(Outgoing::Denied(&reason)).await
    }

    async fn note_stored(&mut self, uploads: Vec<Upload>) -> Result<(), Problem> {
        for Upload { summary, is_answer, .. } in uploads {
            let is_shown = self.shown.advance(&summary);
            self.delivery.note_stored(is_answer, is_shown);
            // An answer also has the updates of others that the client itself cannot show yet.
            if is_answer
                && !is_shown
                && let Some([_, shown]) = self.document.try_merge(&self.shown.encode(), &[]).await?
            {
                self.learn(&shown)?;
            }
        }
        Ok(())
    }

    fn learn(&mut self, state_vector: &[u8]) -> Result<(), Problem> {
        self.shown = StateVector::parse(state_vector).unwrap_or_default();
        self.count_shown()
    }

    fn count_shown(&mut self) -> Result<(), Problem> {
        let bytes = self.shown.0.len() * AUTHOR_BYTES;
        self.shown_memory.grow_to(bytes, Purpose::Read).map_err(Problem::no_memory)
    }

    /// Asks the client for missing changes, and replies to its requests to confirm.
    async fn settle(&mut self) -> Result<(), End> {
        self.count_shown()?;
        if self.delivery.should_ask() {
            self.delivery.note_asked();
            self.send(Outgoing::StateVector(&self.shown.encode())).await?;
        }
        let (numbers, is_saved) = self.delivery.take_replies();
        for number in numbers {
            self.send(Outgoing::Saved { number, is_saved }).await?;
        }
        Ok(())
    }

    async fn pass_on(&mut self, news: News) -> Result<(), End> {
        if !news.keys.is_empty() {
            for Added { update, is_merged } in self.document.follow(&mut self.interest).await? {
                self.send(Outgoing::Update(&update)).await?;
                self.delivery.note_change_of_other();
                if !is_merged && let Ok(summary) = self.merger.summarize(&update).await {
                    self.shown.advance(&summary);
                }
            }
        }
        let states = news.messages.iter().flat_map(|(_, message)| self.awareness.hear(message));
        match &Vec::from_iter(states)[..] {
            [] => Ok(()),
            states => self.send(Outgoing::Awareness(states)).await,
        }
    }

    async fn send(&mut self, message: Outgoing<'_>) -> Result<(), End> {
        self.socket.send(Data::Binary, message.encode()).await
    }
}

/// An answer to a state vector repeats all deletions, also that of a user who only reads.
async fn change_nothing(
    uploads: &[Upload],
    document: &Document,
    shown: &StateVector,
) -> Result<bool, Problem> {
    match uploads {
        [Upload { update, summary, is_answer: true }] if !summary.has_blocks() => {
            document.has_deletions_of(&shown.encode(), update).await
        }
        _ => Ok(false),
    }
}
