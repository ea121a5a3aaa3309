//! One client connection without its socket: turns bytes into requests, and sends the replies.

mod admit;
mod answers;
mod arrivals;
mod closing;
mod ongoing;
mod pipeline;
mod proof;
mod pushes;
mod queueing;
mod queues;
mod read_grant;
mod reader;
mod recording;
mod sender;
mod step;
mod subscriptions;
mod wait;

use std::io::{self, Write};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::{Instant, Span};
use warlock_resp::{Progress, Protocol, ProtocolError, RequestParser, RequestSpans};
use warlock_store::Fetch;
use warlock_store::limits::LOOKED_AHEAD;

pub use self::answers::Connections;
use self::arrivals::has_renewal;
use self::closing::Fault;
use self::pipeline::Pipeline;
pub use self::pipeline::scheduling::may_be_paced;
use self::step::Reason;
use super::front::registry::{Client, Mark, Usage};
use super::limits::{BUFFER_RETAINED, CONNECTIONS_SPARE, DISMISSAL_MAX, SPARE_IDLE_MAX, SPARE_MAX};
use super::state::login::{Bar, Login};
use super::state::origin::{GATEWAY_LIBRARY, Origin};
use super::worker::Turn;
use crate::api::jobs::BackgroundJob;
use crate::api::worker::ConnectionId;

/// A client that sends nothing for so long in the middle of a request is stuck.
const STUCK: Span = Span::from_millis(5_000);

/// A client connection of one worker.
#[derive(Debug)]
pub struct Connection {
    pub(super) pipeline: Pipeline,
    parser: RequestParser,
    /// Whether the parser has the limits of an authenticated client.
    parser_authenticated: bool,
    /// Bytes of an incomplete request, or of requests that are not parsed yet.
    input: Vec<u8>,
    /// The client has closed its side.
    ended: bool,
    /// Parsing stopped because the pipeline took no more requests.
    stalled: bool,
    /// A client of another user has taken its seat.
    is_displaced: bool,
    began: Instant,
    published: Option<Usage>,
}

impl Connection {
    /// A new connection of `client`. A worker never reuses an `id`.
    #[must_use]
    pub fn new(id: ConnectionId, client: Arc<Client>, turn: &Turn) -> Self {
        client.assign(turn.batcher.worker(), id);
        let login = Login::new(Origin::default(), turn.shared.store.access(), turn.now);
        client.set_seat(Some(turn.shared.counters.activity.users.connections.enter(login.user())));
        let authenticated = login.is_let_in();
        let pipeline = Pipeline::new(client, login, turn);
        Self {
            pipeline,
            parser: RequestParser::new(turn.front.limits.request(authenticated)),
            parser_authenticated: authenticated,
            input: Vec::new(),
            ended: false,
            stalled: false,
            is_displaced: false,
            began: turn.now,
            published: None,
        }
    }

    /// Records how the client has connected. Call it before the first bytes are received.
    pub fn set_origin(&mut self, origin: Origin, turn: &Turn) {
        if origin.is_gateway {
            self.client().set_seat(None);
        }
        // A shared link sends no `HELLO`, because it has no login of its own.
        if origin.is_shared {
            self.pipeline.state.protocol = Protocol::Resp3;
            self.client().rename(|names| names.library = GATEWAY_LIBRARY.to_owned());
        }
        self.pipeline.state.login = Login::new(origin, turn.shared.store.access(), turn.now);
        self.pipeline.state.publish_login();
    }

    /// Marks the connection as over the connection limit: it may run only connection commands.
    pub fn restrict(&mut self) {
        self.client().set_seat(None);
        self.pipeline.state.is_spare = true;
    }

    /// Continues with requests that had to wait. Call it before receiving anything in a turn.
    pub fn resume(&mut self, spans: &mut RequestSpans, turn: &mut Turn) {
        if self.pipeline.is_due(turn.now) {
            self.pipeline.advance(turn);
        }
        if mem::take(&mut self.stalled) && !self.input.is_empty() {
            self.parse_kept(spans, turn);
        }
    }

    /// Whether to read from the client now. If not, its stream has ended, or the connection waits
    /// until [`Self::may_resume`].
    pub fn wants_input(&mut self, turn: &Turn) -> bool {
        // Earlier input comes first. It would otherwise pile up, and be lost at the end of stream.
        if self.stalled || self.pipeline.is_stalled(turn) {
            self.stalled = true;
            return false;
        }
        if self.ended {
            self.pipeline.closing.begin();
        }
        !self.ended
    }

    /// Takes bytes from the client, cut at any point.
    pub fn receive(&mut self, bytes: &[u8], spans: &mut RequestSpans, turn: &mut Turn) {
        self.client().note_input(bytes.len(), turn.now);
        self.pipeline.arrivals.note_read(turn.now);
        turn.stats.count_input(bytes.len());
        if self.input.is_empty() {
            // The common case: whole requests, parsed in the buffer that they were read into.
            let consumed = self.parse(bytes, spans, turn);
            self.input.extend_from_slice(&bytes[consumed..]);
        } else {
            self.input.extend_from_slice(bytes);
            self.parse_kept(spans, turn);
        }
    }

    /// Records that the client has closed its side, possibly behind bytes that are still unread.
    /// Call it before any connection of the turn receives its bytes.
    pub fn note_hang_up(&mut self, turn: &mut Turn) {
        self.pipeline.arrivals.note_hang_up();
        self.pipeline.withdraw_wait(turn);
    }

    /// Handles the end of the client's stream. Its requests are still answered, except those that
    /// wait for a master or for the end of a pause: the client may have given up on them.
    pub fn end(&mut self, turn: &mut Turn) {
        self.ended = true;
        if self.pipeline.hang_up(turn) {
            self.input.clear();
        }
    }

    /// Cancels a blocked command, because the node is stopping.
    pub fn stop(&mut self, turn: &mut Turn) {
        if self.is_parked() {
            self.pipeline.with_pushes(|it| it.cancel(turn));
        }
    }

    /// Runs deferred requests. Call it after all answers of the turn: a read may need the last.
    pub fn advance(&mut self, turn: &mut Turn) {
        self.pipeline.advance(turn);
    }

    /// Assigns the waiting reads to `ticket`, which is about to be requested. Returns whether there
    /// are any.
    pub fn cover(&mut self, ticket: u64) -> bool {
        self.pipeline.read_grant.cover(ticket, self.pipeline.deferred.as_deref())
    }

    /// Withdraws the requests of a closed connection, and removes it from the list of clients.
    pub fn abandon(&mut self, turn: &mut Turn) {
        self.pipeline.abandon(turn);
        turn.front.registry.close(self.client());
    }

    /// Sends what `stream` takes in one call. A broken connection is an error; a full one is not.
    pub fn flush(&mut self, stream: &mut impl Write, turn: &mut Turn) -> io::Result<()> {
        if self.pipeline.closing.is_cut() {
            return self.pipeline.output.flush(&mut io::sink(), turn.now).map(drop);
        }
        let sent = match self.pipeline.output.flush(stream, turn.now) {
            Err(_) if self.outlives_stream() => {
                self.pipeline.output.flush(&mut io::sink(), turn.now)
            }
            result => result,
        }?;
        if self.pipeline.output.is_oversized() {
            self.pipeline.output.shrink(self.may_resume(turn));
        }
        self.pipeline.resume_if_drained(turn);
        turn.stats.count_output(sent);
        self.client().note_output(sent);
        Ok(())
    }

    /// Whether it must stay open if its stream breaks, so that its postponed writes are executed.
    #[must_use]
    pub fn outlives_stream(&self) -> bool {
        self.pipeline.outlives_stream()
    }

    /// Tells the gateway, if it is true, that nothing was executed but what was answered. It can
    /// then send the rest again (G2). Call it when nothing more will be executed or sent.
    pub fn say_farewell(&self, stream: &mut impl Write) {
        if self.pipeline.state.login.origin().is_gateway && self.pipeline.is_quiet() {
            // Without it the gateway reports the outcome as unknown.
            _ = stream.write_all(b">1\r\n+farewell\r\n");
        }
    }

    /// What the owner has to do for the connection now. Call it after each [flush](Self::flush).
    #[inline]
    pub fn take_job(&mut self) -> Option<BackgroundJob> {
        self.pipeline.take_job()
    }

    /// Whether a renewal waits behind other requests of this connection, and not by the client's
    /// own choice. `unreceived` has been read from the socket, but not passed on yet.
    #[must_use]
    pub fn holds_renewal(&self, unreceived: &[u8], spans: &mut RequestSpans) -> bool {
        let Pipeline { deferred, wait, .. } = &self.pipeline;
        let deferred = deferred.as_ref().map_or(&[][..], |deferred| deferred.encoded());
        !wait.is_waiting()
            && !matches!(self.pipeline.reason(), Some(Reason::Pause | Reason::Permit))
            && [deferred, &self.input, unreceived].into_iter().any(|it| has_renewal(it, spans))
    }

    /// Checks whether the client reads its replies. Call it periodically.
    pub fn check_progress(&mut self, turn: &Turn) {
        self.pipeline.output.check_progress(turn.now);
    }

    /// Frees the memory that the connection's unsent replies do not need.
    pub fn release_memory(&mut self) {
        self.pipeline.output.release_memory();
    }

    /// Answers overdue commands with `-UNKNOWN`, and returns whether there were any. Call it
    /// periodically while commands await the log.
    pub fn give_up(&mut self, turn: &mut Turn) -> bool {
        self.pipeline.give_up(turn)
    }

    /// Publishes what `CLIENT LIST` shows of the connection.
    pub fn publish(&mut self) {
        let mut summary = self.pipeline.state.summary(self.is_parked());
        let is_paused = matches!(self.pipeline.reason(), Some(Reason::Pause));
        summary.marks = summary.marks.with(Mark::Paused, is_paused);
        let usage = Usage {
            summary,
            input: self.input.len() + self.pipeline.buffered_bytes() + self.pipeline.output.held(),
            output: self.unsent(),
            waiting: self.pipeline.unanswered(),
        };
        if self.published != Some(usage) {
            self.client().publish(usage);
            self.published = Some(usage);
        }
    }

    /// The same, but only if it is still shown as blocked.
    #[inline]
    pub fn publish_unblocked(&mut self) {
        if self.published.is_some_and(|usage| usage.summary.is_blocked) {
            self.publish();
        }
    }

    /// What the commands in `bytes` must read from a storage engine, if anything. Run it before
    /// [receiving](Self::receive) them, or other clients wait for the disk too.
    #[must_use]
    pub fn fetch(&self, bytes: &[u8], spans: &mut RequestSpans, turn: &Turn) -> Option<Fetch> {
        let (store, state) = (&turn.shared.store, &self.pipeline.state);
        // A long request is not parsed again for each of its pieces.
        let is_worth = state.login.is_let_in() && self.input.len() <= BUFFER_RETAINED;
        let mut fetch = store.fetch().filter(|_| is_worth)?;
        if state.transaction.is_open() {
            fetch.note_transaction();
        }
        let input = [&self.input, bytes].concat();
        let (mut parser, mut rest) = (RequestParser::new(turn.front.limits.request), &input[..]);
        while let Ok(Progress::Complete { consumed }) = parser.parse(rest, spans) {
            fetch.add(store, state.database, &spans.request(rest));
            rest = &rest[consumed..];
        }
        Some(fetch).filter(|fetch| fetch.count() > 0)
    }

    /// Asserts that a request which waits will be tried again. Call it at the end of a turn.
    pub fn assert_reason(&self, turn: &Turn) {
        self.pipeline.assert_reason(turn);
    }

    /// The id of the connection in chunks and answers.
    #[must_use]
    pub const fn id(&self) -> ConnectionId {
        self.pipeline.state.id
    }

    /// What other connections can see of this one.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.pipeline.state.client
    }

    /// Whether the connection is over the connection limit.
    #[must_use]
    pub const fn is_spare(&self) -> bool {
        self.pipeline.state.is_spare
    }

    /// Whether a command is blocked in the state machine.
    #[must_use]
    pub const fn is_parked(&self) -> bool {
        self.pipeline.wait.is_blocked()
    }

    /// Whether the client is blocked or about to be, and has to be cancelled when it hangs up.
    #[inline]
    #[must_use]
    pub fn is_waiter(&self) -> bool {
        self.pipeline.is_waiter()
    }

    /// Whether commands wait for their replies from the log.
    #[must_use]
    pub fn awaits_log(&self) -> bool {
        self.pipeline.awaits_log()
    }

    /// Whether the client has to log in, or waits for a verdict on its password. The owner must
    /// then check [`Self::excess`] and [`Self::may_resume`] periodically.
    #[must_use]
    pub const fn awaits_login(&self) -> bool {
        !self.pipeline.state.login.is_let_in() || self.is_throttled()
    }

    const fn is_throttled(&self) -> bool {
        matches!(self.pipeline.reason(), Some(Reason::Login(_)))
    }

    /// Whether a reply waits for memory. The owner then checks [`Self::may_resume`] periodically.
    #[must_use]
    pub const fn awaits_room(&self) -> bool {
        matches!(self.pipeline.reason(), Some(Reason::Memory(_)))
    }

    /// Bytes of unsent replies.
    #[must_use]
    pub fn unsent(&self) -> usize {
        self.pipeline.output.pending()
    }

    /// Allocated bytes of incomplete and waiting requests, and of unfinished and unsent replies.
    #[must_use]
    pub fn memory(&self) -> usize {
        let requests = self.input.capacity() + self.pipeline.buffered_bytes();
        let replies = self.pipeline.ongoing.memory().1 + self.pipeline.output.memory();
        requests + self.parser.memory() + replies
    }

    /// The part of that memory which holds replies of the log that the client is reading.
    #[must_use]
    pub fn draining(&self, turn: &Turn) -> usize {
        let output = &self.pipeline.output;
        if output.is_draining(turn.now) { output.memory() } else { 0 }
    }

    /// Whether the connection is a link of the gateway or the etcd API.
    #[must_use]
    pub const fn is_link(&self) -> bool {
        self.pipeline.state.login.origin().is_gateway
    }

    /// Whether the client stopped sending in the middle of a request.
    #[must_use]
    pub fn is_stuck(&self, turn: &Turn) -> bool {
        !self.stalled && !self.input.is_empty() && turn.now.since(self.client().seen()) > STUCK
    }

    /// Whether the reason for which the connection stopped is gone.
    #[must_use]
    pub fn may_resume(&self, turn: &Turn) -> bool {
        (self.pipeline.is_due(turn.now)
            && !self.pipeline.output.is_full(&self.pipeline.state.login, turn))
            || (self.stalled && !self.pipeline.is_stalled(turn))
    }

    /// Whether the node has ended the connection and the client may still be sending. Closing a
    /// socket with unread input would discard the last replies. That risk is taken for a spare
    /// connection whose place another user may need.
    #[must_use]
    pub fn was_at_fault(&self) -> bool {
        self.pipeline.closing.was_at_fault() && !self.ended && !self.is_spare_among_users()
    }

    fn is_spare_among_users(&self) -> bool {
        self.is_spare() && self.pipeline.state.login.access().has_users()
    }

    /// Whether the connection has nothing left to do.
    #[must_use]
    pub fn is_done(&self, turn: &Turn) -> bool {
        // Guesses that were left behind must not use up the verdicts of their address.
        let has_left = self.ended || self.pipeline.arrivals.has_hung_up();
        self.is_displaced
            || self.pipeline.closing.is_cut()
            || (self.ended && self.pipeline.wait.is_unbounded())
            || (has_left && self.is_throttled())
            || ((self.pipeline.closing.has_begun() || turn.stopping) && self.pipeline.is_quiet())
    }

    /// The limit that the connection has exceeded, if it must be closed for one.
    #[must_use]
    pub fn excess(&self, turn: &Turn) -> Option<&'static str> {
        let (limits, pipeline) = (&turn.front.limits, &self.pipeline);
        if pipeline.output.exceeds(limits.output_hard, turn.now) {
            return Some("its unsent replies are past client.output_bytes_max");
        }
        let stalled = pipeline.output.stalled_for(turn.now);
        // A client that still sends will read when its pipeline has ended.
        if pipeline.output.is_over_soft_limit(&pipeline.state.login, turn)
            && stalled.min(turn.now.since(self.client().seen())) > limits.output_stall
        {
            return Some("it does not read its replies");
        }
        if pipeline.subscriptions.is_dismissed() && self.unsent() > 0 && stalled > DISMISSAL_MAX {
            return Some("it has missed messages, and does not read its last replies");
        }
        if self.is_spare() && turn.now.since(self.began) > SPARE_MAX && pipeline.is_quiet() {
            return Some("it is over client.connections_max, and its time is up");
        }
        let is_held = pipeline.reason() == Some(Reason::Node);
        if !is_held && pipeline.state.login.is_overdue(turn.now, self.is_throttled()) {
            return Some("it has not logged in within 10 seconds");
        }
        let idle = turn.now.since(self.client().seen().max(pipeline.output.last_sent()));
        let crowd = (turn.front.tuning.connections_max() + CONNECTIONS_SPARE / 2) as u64;
        if self.is_spare_among_users()
            && idle > SPARE_IDLE_MAX
            && pipeline.is_quiet()
            && turn.shared.connections.load(Ordering::Relaxed) > crowd
        {
            return Some("it is over client.connections_max, and others need its place");
        }
        let is_idle = turn.front.tuning.idle_max().is_some_and(|limit| idle > limit);
        let state = &pipeline.state;
        let gets_pushes = state.is_subscribed() || state.is_monitor || state.is_watching();
        if is_idle && pipeline.is_quiet() && !gets_pushes {
            return Some("it is idle");
        }
        None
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

    /// Hands the complete requests of `input` to the pipeline, and returns their length in bytes.
    fn parse(&mut self, input: &[u8], spans: &mut RequestSpans, turn: &mut Turn) -> usize {
        turn.stats.begin_lap(turn.front.now());
        let (mut start, mut commands) = (0, 0);
        self.pipeline.follow_users(turn);
        self.follow_authentication(turn);
        while start < input.len() {
            let must_yield =
                || commands > 0 && turn.time_slice.is_spent(self.id(), turn.now, &turn.front);
            if self.pipeline.is_stalled(turn) || must_yield() {
                self.stalled = true;
                break;
            }
            let rest = &input[start..];
            if commands % LOOKED_AHEAD == 0 && self.pipeline.unanswered() == 0 {
                reader::look_ahead(&self.pipeline.state, &self.pipeline.read_grant, rest, turn);
            }
            match self.parser.parse(rest, spans) {
                Ok(Progress::Complete { consumed }) => {
                    self.pipeline.accept(spans.request(rest), spans.is_inline(), turn);
                    self.follow_authentication(turn);
                    (start, commands) = (start + consumed, commands + 1);
                }
                Ok(Progress::Empty { consumed }) => start += consumed,
                Ok(Progress::Incomplete) => break,
                Err(error) => {
                    let text = self.protocol_error(error, turn);
                    turn.stats.rejected(None, text.as_bytes());
                    self.pipeline.fail(Fault::Told(text));
                    start = input.len();
                }
            }
        }
        turn.hashed.clear();
        self.client().note_commands(commands);
        turn.stats.end_lap(turn.front.now());
        start
    }

    /// The reply to malformed input. An oversized request is also logged.
    fn protocol_error(&self, error: ProtocolError, turn: &mut Turn) -> String {
        let limits = turn.front.limits.request;
        if let Some(bar @ (Bar::Protected | Bar::NoTls)) = self.pipeline.state.login.bar() {
            return bar.text().to_owned();
        }
        let most = if error == ProtocolError::RequestTooLong {
            limits.request_length
        } else if error == ProtocolError::ArgumentTooLong {
            limits.argument_length
        } else {
            return format!("ERR {error}");
        };
        let text =
            format!("ERR {error}: at most {most} bytes are allowed (client.request_bytes_max)");
        if turn.oversized.lasts(turn.now) {
            tracing::warn!(client = self.client().id(), "closing a client connection: {text}");
        }
        text
    }

    /// Limits depend on who the client is, and its next request may be in the same input.
    fn follow_authentication(&mut self, turn: &Turn) {
        let authenticated = self.pipeline.state.login.is_let_in();
        if authenticated != self.parser_authenticated {
            self.parser.set_limits(turn.front.limits.request(authenticated));
            self.parser_authenticated = authenticated;
        }
    }
}
