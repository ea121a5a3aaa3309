//! One client connection without its socket: unparsed bytes, commands in order, unsent replies.

pub(crate) mod deferred;
pub(crate) mod flow;
pub(crate) mod in_flight;
pub(crate) mod output;
pub(crate) mod state;
pub(crate) mod tracking;
pub(crate) mod transaction;

use std::io::{self, Write};
use std::mem;
use std::sync::Arc;

use warlock_paxos::{Instant, Span};
use warlock_resp::{Progress, ProtocolError, RequestParser, RequestSpans};
use warlock_store::Fetch;
use warlock_store::limits::LOOKED_AHEAD;

use crate::api::worker::ConnectionId;

use crate::client::connection::flow::{Flow, Waiting};
use crate::client::limits::{BUFFER_RETAINED, DISMISSAL_MAX, SENDS_FIRST_MIN, SPARE_MAX};
use crate::client::worker::Turn;
use crate::client::worker::registry::{Client, Usage};

/// After so long without a byte a client has stopped in the middle of its request.
const STUCK: Span = Span::from_millis(5_000);

/// Fewer bytes are few commands.
const LOOKED_AHEAD_MIN: usize = 4 * "*2\r\n$3\r\nGET\r\n$4\r\n1234\r\n".len();

/// A client connection of one worker.
#[derive(Debug)]
pub struct Connection {
    id: ConnectionId,
    pub(crate) flow: Flow,
    client: Arc<Client>,
    parser: RequestParser,
    /// Whether the parser has the limits of an authenticated client.
    parser_authenticated: bool,
    /// Bytes of an incomplete request, or of requests that must wait.
    input: Vec<u8>,
    /// All bytes of the client have been received.
    ended: bool,
    /// Receiving stopped because the flow was blocked.
    stalled: bool,
    began: Instant,
    /// When the client last took a byte, or had none to take.
    progress: Instant,
    published: Option<Usage>,
}

impl Connection {
    /// A new connection of `client`; `id` is never used twice by a worker.
    #[must_use]
    pub fn new(id: ConnectionId, client: Arc<Client>, turn: &Turn) -> Self {
        client.assign(id);
        let flow = Flow::new(id, Arc::clone(&client), turn.now);
        let authenticated = flow.session.authenticated;
        Self {
            id,
            flow,
            client,
            parser: RequestParser::new(turn.front.limits.request(authenticated)),
            parser_authenticated: authenticated,
            input: Vec::new(),
            ended: false,
            stalled: false,
            began: turn.now,
            progress: turn.now,
            published: None,
        }
    }

    /// The connection is beyond the limit: it takes nothing but what operators ask.
    pub const fn restrict(&mut self) {
        self.flow.is_spare = true;
    }

    /// Whether the connection is beyond the limit.
    #[must_use]
    pub const fn is_spare(&self) -> bool {
        self.flow.is_spare
    }

    /// Names the connection in chunks and answers.
    #[must_use]
    pub const fn id(&self) -> ConnectionId {
        self.id
    }

    /// What others may see of the connection.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Bytes of replies that have not been sent.
    #[must_use]
    pub fn unsent(&self) -> usize {
        self.flow.output.pending()
    }

    /// What the connection holds, in bytes: requests that are not complete or wait, and replies.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.input.capacity() + self.parser.memory() + self.flow.held_bytes() + self.unsent()
    }

    /// Whether the client has sent nothing for a while, and part of a request before that.
    #[must_use]
    pub fn is_stuck(&self, turn: &Turn) -> bool {
        !self.stalled && !self.input.is_empty() && turn.now.since(self.client.seen()) > STUCK
    }

    /// Goes on with bytes that were received and had to wait. To be called before anything is
    /// received in a turn.
    pub fn resume(&mut self, spans: &mut RequestSpans, turn: &mut Turn) {
        if self.flow.is_interrupted {
            self.flow.advance(turn);
        }
        if mem::take(&mut self.stalled) && !self.input.is_empty() {
            self.parse_kept(spans, turn);
        }
    }

    /// Whether bytes of the client are to be received now. If not, then because there will be none,
    /// or until [`Self::may_resume`].
    pub fn wants_input(&mut self, turn: &Turn) -> bool {
        // What came before has its turn first: else it would be forgotten at the end, and pile up.
        if self.stalled || self.flow.blocked(turn) {
            self.stalled = true;
            return false;
        }
        if self.ended {
            self.flow.close();
        }
        !self.ended
    }

    /// What the commands in `bytes` need of an engine, if anything. Unless that is run before they
    /// are [received](Self::receive), other clients wait for the disk too.
    #[must_use]
    pub fn fetch(&self, bytes: &[u8], spans: &mut RequestSpans, turn: &Turn) -> Option<Fetch> {
        let (store, session) = (&turn.shared.store, &self.flow.session);
        // A long request is not looked at again with each piece.
        let is_worth = session.authenticated && self.input.len() <= BUFFER_RETAINED;
        let mut fetch = store.fetch().filter(|_| is_worth)?;
        if session.has_transaction() {
            fetch.note_transaction();
        }
        let input = [&self.input, bytes].concat();
        let (mut parser, mut rest) = (RequestParser::new(turn.front.limits.request), &input[..]);
        while let Ok(Progress::Complete { consumed }) = parser.parse(rest, spans) {
            fetch.add(store, session.database, &spans.request(rest));
            rest = &rest[consumed..];
        }
        Some(fetch).filter(|fetch| fetch.count() > 0)
    }

    /// Takes bytes of the client, of any number and wherever they were cut.
    pub fn receive(&mut self, bytes: &[u8], spans: &mut RequestSpans, turn: &mut Turn) {
        self.client.touch(turn.now);
        turn.count_input(bytes.len());
        self.take(bytes, spans, turn);
    }

    /// The client will send nothing more; what it has sent is still answered, unless that has to
    /// wait for the end of a pause or for a master: then it may have given up.
    pub fn end(&mut self, turn: &mut Turn) {
        self.ended = true;
        if self.flow.end(turn) {
            self.input.clear();
        }
    }

    /// Whether a command waits in the state. Its client is not waited for once it has hung up.
    #[must_use]
    pub const fn is_parked(&self) -> bool {
        self.flow.is_parked()
    }

    /// The node stops: a command that is parked waits no longer.
    pub fn stop(&mut self, turn: &mut Turn) {
        self.flow.stop_waiting(turn);
    }

    /// Runs commands whose turn has come. To be called when all answers of the turn are in: a held
    /// read may need the last of them.
    pub fn advance(&mut self, turn: &mut Turn) {
        self.flow.advance(turn);
    }

    /// Tells that `ticket` is about to be asked for; answers whether a read here waits for it.
    pub fn cover(&mut self, ticket: u64) -> bool {
        self.flow.cover(ticket)
    }

    /// Ends the connection: whatever was asked for it is for nobody, and it is listed no more.
    pub fn abandon(&mut self, turn: &mut Turn) {
        self.flow.abandon(turn);
        turn.front.leave(&self.client);
    }

    /// Whether serving stopped for a reason that is gone.
    #[must_use]
    pub fn may_resume(&self, turn: &Turn) -> bool {
        self.flow.may_go_on(turn) || (self.stalled && !self.flow.blocked(turn))
    }

    /// Sends what `stream` takes in one call.
    ///
    /// # Errors
    /// The connection is broken. A full socket is no error: it takes nothing.
    pub fn flush(&mut self, stream: &mut impl Write, turn: &mut Turn) -> io::Result<()> {
        if self.flow.output.pending() == 0 {
            self.progress = turn.now;
            self.flow.newest_reply = 0;
            return Ok(());
        }
        let sent = self.flow.output.flush(stream)?;
        turn.count_output(sent);
        if sent > 0 {
            self.progress = turn.now;
            self.flow.sends_first = false;
        }
        Ok(())
    }

    /// Whether the client may go on sending after its last reply, which it would not get if the
    /// connection were closed while there are bytes that nobody has read.
    #[must_use]
    pub const fn was_at_fault(&self) -> bool {
        self.flow.was_at_fault && !self.ended
    }

    /// Whether the connection has nothing left to do.
    #[must_use]
    pub fn is_done(&self, turn: &Turn) -> bool {
        if self.ended && (self.flow.waiting() == Waiting::ForEver || self.is_parked()) {
            return true;
        }
        self.flow.is_finished() || (turn.stopping && self.flow.is_quiet())
    }

    /// Why the connection should be closed although it is not done, if it should.
    #[must_use]
    pub fn excess(&self, turn: &Turn) -> Option<&'static str> {
        let limits = &turn.front.limits;
        if self.flow.output.pending() > limits.output_hard + self.flow.newest_reply {
            return Some("its unsent replies are past client.output_bytes_max");
        }
        let stalled = turn.now.since(self.progress);
        if self.flow.over_soft_limit(turn) && stalled > limits.output_stall {
            return Some("it does not read its replies");
        }
        if self.flow.is_dismissed() && self.unsent() > 0 && stalled > DISMISSAL_MAX {
            return Some("it has missed messages, and does not read why");
        }
        if self.flow.is_spare && turn.now.since(self.began) > SPARE_MAX && self.flow.is_quiet() {
            return Some("it is beyond the limit, and others have to get in");
        }
        let idle = turn.now.since(self.client.seen());
        let listens = self.flow.session.is_subscribed() || self.flow.session.is_monitor;
        if limits.idle.is_some_and(|limit| idle > limit) && self.flow.is_quiet() && !listens {
            return Some("it is idle");
        }
        None
    }

    /// Looks whether the client takes its replies. To be called from time to time.
    pub fn check_progress(&mut self, turn: &Turn) {
        self.flow.sends_first = turn.now.since(self.progress) > SENDS_FIRST_MIN;
    }

    /// Answers commands to which the log has said nothing for too long, and says whether there were
    /// any. To be called from time to time.
    pub fn give_up(&mut self, turn: &mut Turn) -> bool {
        self.flow.give_up(turn)
    }

    /// Whether commands are on their way through the log.
    #[must_use]
    pub fn awaits_log(&self) -> bool {
        self.flow.awaits_log()
    }

    /// Publishes what others may see of the connection.
    pub fn publish(&mut self) {
        let usage = Usage {
            standing: self.flow.session.standing(self.is_parked()),
            input: self.input.len() + self.flow.held_bytes(),
            output: self.flow.output.pending(),
            waiting: self.flow.unanswered(),
        };
        if self.published != Some(usage) {
            self.client.publish(usage);
            self.published = Some(usage);
        }
    }

    /// Parses `bytes`, which follow what is kept, and keeps what is incomplete.
    fn take(&mut self, bytes: &[u8], spans: &mut RequestSpans, turn: &mut Turn) {
        if self.input.is_empty() {
            // The common case: whole requests, parsed where they were read.
            let consumed = self.parse(bytes, spans, turn);
            self.input.extend_from_slice(&bytes[consumed..]);
        } else {
            self.input.extend_from_slice(bytes);
            self.parse_kept(spans, turn);
        }
    }

    fn parse_kept(&mut self, spans: &mut RequestSpans, turn: &mut Turn) {
        let mut input = mem::take(&mut self.input);
        let consumed = self.parse(&input, spans, turn);
        input.drain(..consumed);
        if input.capacity() / 4 > input.len() {
            input.shrink_to(input.len().max(BUFFER_RETAINED));
        }
        self.input = input;
    }

    /// Hands all complete requests of `input` to the flow, and says how many bytes they were.
    fn parse(&mut self, input: &[u8], spans: &mut RequestSpans, turn: &mut Turn) -> usize {
        let began = turn.front.now();
        let (mut start, mut commands) = (0, 0);
        while start < input.len() {
            if self.flow.blocked(turn) || (commands > 0 && turn.is_spent()) {
                self.stalled = true;
                break;
            }
            let rest = &input[start..];
            if commands % LOOKED_AHEAD == 0 && rest.len() >= LOOKED_AHEAD_MIN {
                self.flow.look_ahead(rest, turn);
            }
            match self.parser.parse(rest, spans) {
                Ok(Progress::Complete { consumed }) => {
                    self.flow.accept(spans.request(rest), spans.is_inline(), turn);
                    self.follow_authentication(turn);
                    (start, commands) = (start + consumed, commands + 1);
                }
                Ok(Progress::Empty { consumed }) => start += consumed,
                Ok(Progress::Incomplete) => break,
                Err(error) => {
                    self.flow.fail(self.complaint(error, turn));
                    start = input.len();
                }
            }
        }
        turn.tally.took(turn.front.now().since(began));
        start
    }

    /// What the client is told of its bytes; if they are too many, the log has it too.
    fn complaint(&self, error: ProtocolError, turn: &mut Turn) -> String {
        let limits = turn.front.limits.request;
        let most = if error == ProtocolError::RequestTooLong {
            limits.request_length
        } else if error == ProtocolError::ArgumentTooLong {
            limits.argument_length
        } else {
            return format!("ERR {error}");
        };
        let text =
            format!("ERR {error}: at most {most} bytes are allowed (client.request_bytes_max)");
        turn.report_oversized(self.client.id(), &text);
        text
    }

    /// Limits depend on who the client is; the next request may follow in the same bytes.
    fn follow_authentication(&mut self, turn: &Turn) {
        let authenticated = self.flow.session.authenticated;
        if authenticated != self.parser_authenticated {
            self.parser.set_limits(turn.front.limits.request(authenticated));
            self.parser_authenticated = authenticated;
        }
    }
}
