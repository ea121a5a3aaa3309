//! The stream of a session: its requests for locks, and then each change of them.
//!
//! `warlock-apps` has the route, because the stream is also served as a WebSocket.

use std::convert::Infallible;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use tokio::time::timeout;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Command, Delivery, IntoResult as _, Reply, Subscription};
use warlock_bridge::places::Place;
use warlock_bridge::problem::Problem;
use warlock_errors::{ErrorCode, HttpError};

use super::event::{data, farewell};
use super::event_stream;
use super::follower::{KEEP_ALIVE, OPENING};
use crate::limits::{FEED_KEEP_ALIVE, SESSION_RENEWALS_PENDING_MAX};
use crate::text::Text;

/// The last event of a session.
const OVER: &str = "over";

/// An open stream, on a connection of its own that also carries the renewals.
pub struct SessionStream {
    session: u64,
    subscription: Subscription,
    is_over: bool,
    /// A stream counts as a wait, so that streams leave connections for short requests.
    _place: Place,
}

/// A message of the stream. Members that do not apply to its kind are left out.
#[derive(Debug, Default, Serialize)]
pub struct SessionEvent {
    /// `snapshot`, `renewed`, or the name of a change.
    kind: String,
    /// The log time of a snapshot, a grant or a renewal, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_token: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    requests: Option<Vec<LockRequest>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<Text>,
    /// The keys that come with a grant, each followed by its value.
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<Option<Text>>>,
}

/// A request in a snapshot. The token and the time of the grant are null while the request waits.
#[derive(Debug, Serialize)]
struct LockRequest {
    owner: Text,
    token: Option<i64>,
    time: Option<i64>,
}

impl SessionStream {
    /// Opens the stream, and returns its snapshot too. `noloop` is that of `SESSION.WATCH`.
    ///
    /// # Errors
    /// The session is over or is another user's, or the node cannot serve the stream.
    pub async fn open(
        caller: &Caller,
        session: u64,
        noloop: bool,
    ) -> Result<(Self, SessionEvent), Problem> {
        let watch = Command::new("SESSION.WATCH").number(session).args(noloop.then_some("NOLOOP"));
        let place = caller.pool().waiting_place()?;
        let (subscription, reply) = caller.subscribe(watch).await?;
        let snapshot = SessionEvent::of_snapshot(&reply);
        let snapshot = snapshot.ok_or_else(|| Problem::unexpected("SESSION.WATCH"))?;
        Ok((Self { session, subscription, is_over: false, _place: place }, snapshot))
    }

    /// Whether the stream takes another renewal before [`Self::next`] has answered one.
    #[must_use]
    pub fn can_renew(&self) -> bool {
        self.subscription.pending() < SESSION_RENEWALS_PENDING_MAX
    }

    /// Queues a renewal. `lowest` is the lowest serial for which the client still waits.
    pub fn renew(&mut self, lowest: Option<u64>) {
        let mut renewal = Command::new("SESSION.RENEW").number(self.session);
        if let Some(lowest) = lowest {
            renewal = renewal.arg("LOWEST").number(lowest);
        }
        self.subscription.send(renewal.arg("WITHTIME"));
    }

    /// Waits for the next event. Cancelling the wait loses nothing.
    ///
    /// # Errors
    /// The session is over, a renewal has failed, or the stream cannot continue without a gap.
    pub async fn next(&mut self) -> Result<SessionEvent, Problem> {
        while !self.is_over {
            match self.subscription.next().await? {
                Delivery::Reply(reply) => return SessionEvent::of_renewal(reply),
                Delivery::Push(push) if is_of_other_kind(&push) => {}
                Delivery::Push(push) => {
                    let event = SessionEvent::of_change(&push).ok_or_else(|| {
                        let detail = "a change is too long for the stream: connect again";
                        Problem::new(HttpError::NodeUnavailable, detail)
                    })?;
                    self.is_over = event.kind == OVER;
                    return Ok(event);
                }
            }
        }
        Err(Problem::new(ErrorCode::NoSession, "the session is over"))
    }

    /// Serves the stream of a session as server-sent events.
    ///
    /// # Errors
    /// See [`Self::open`]. The node may also be at its limit of streams.
    pub async fn serve_events(
        caller: Caller,
        session: u64,
        noloop: bool,
    ) -> Result<Response, Problem> {
        let place = caller.stream_place()?;
        let (stream, snapshot) = Self::open(&caller, session, noloop).await?;
        let rest = stream::unfold(Some((stream, caller, place)), |state| async {
            let (mut stream, caller, place) = state?;
            Some(match stream.next_text(&caller).await {
                Ok(text) => (text, Some((stream, caller, place))),
                Err(problem) => (farewell(&problem), None),
            })
        });
        let events = stream::iter([Bytes::from_static(OPENING), snapshot.to_text()]).chain(rest);
        Ok(event_stream(Body::from_stream(events.map(Ok::<_, Infallible>))))
    }

    async fn next_text(&mut self, caller: &Caller) -> Result<Bytes, Problem> {
        tokio::select! {
            biased;
            problem = caller.dismissed() => Err(problem),
            event = timeout(FEED_KEEP_ALIVE, self.next()) => match event {
                Ok(event) => Ok(event?.to_text()),
                Err(_) => Ok(Bytes::from_static(KEEP_ALIVE)),
            },
        }
    }
}

impl SessionEvent {
    fn of_snapshot(reply: &Reply) -> Option<Self> {
        let requests = reply.field("requests")?.as_array()?.iter().map(LockRequest::of);
        Some(Self {
            kind: "snapshot".to_owned(),
            time: Some(reply.field("time")?.as_integer()?),
            last_token: Some(reply.field("last-token")?.as_integer()?),
            requests: Some(requests.collect::<Option<_>>()?),
            ..Self::default()
        })
    }

    fn of_change(push: &Reply) -> Option<Self> {
        let [_, _, kind, owner, token, time, cause, by, reason, rest @ ..] = push.as_array()?
        else {
            return None;
        };
        let text = |reply: &Reply| reply.as_bytes().filter(|it| !it.is_empty()).map(Text::new);
        Some(Self {
            kind: kind.as_str()?.to_owned(),
            time: nonzero(time),
            owner: text(owner),
            token: nonzero(token),
            cause: text(cause),
            by: text(by),
            reason: text(reason),
            values: (rest.first().and_then(Reply::as_array))
                .map(|values| values.iter().map(|it| it.as_bytes().map(Text::new)).collect()),
            ..Self::default()
        })
    }

    fn of_renewal(reply: Reply) -> Result<Self, Problem> {
        let time = reply.into_result()?.as_integer();
        let time = time.ok_or_else(|| Problem::unexpected("SESSION.RENEW"))?;
        Ok(Self { kind: "renewed".to_owned(), time: Some(time), ..Self::default() })
    }

    /// The event as a server-sent event.
    fn to_text(&self) -> Bytes {
        format!("event: {}\ndata: {}\n\n", self.kind, data(self)).into()
    }
}

impl LockRequest {
    fn of(reply: &Reply) -> Option<Self> {
        let [owner, token, time, ..] = reply.as_array()? else { return None };
        Some(Self {
            owner: Text::new(owner.as_bytes()?),
            token: nonzero(token),
            time: nonzero(time),
        })
    }
}

/// Whether a push is not about a session. A push that was too long to read may be about one.
fn is_of_other_kind(push: &Reply) -> bool {
    push.as_array().and_then(<[_]>::first).is_some_and(|it| it.as_str() != Some("session"))
}

/// The number in a reply, unless it is 0. The node sends 0 for an absent number.
fn nonzero(reply: &Reply) -> Option<i64> {
    reply.as_integer().filter(|it| *it != 0)
}
