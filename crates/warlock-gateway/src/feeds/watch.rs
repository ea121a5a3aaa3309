//! `GET /v1/watch`: the changes that `WARLOCK WATCH` pushes, as server-sent events.
//!
//! Nothing is stored, so a stream cannot be resumed. It ends where it would miss a change.

use std::convert::Infallible;
use std::iter;

use axum::body::Body;
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde_json::json;
use tokio::time::timeout;
use warlock_bridge::auth::{Caller, Gateway};
use warlock_bridge::link::{Command, Delivery, Reply, Subscription};
use warlock_bridge::problem::Problem;

use super::event_stream;
use super::follower::{KEEP_ALIVE, OPENING};
use crate::limits::FEED_KEEP_ALIVE;
use crate::parameters::{Given, Kind, Parameter, TICKET};
use crate::text::Text;

pub(super) const WATCH: &[Parameter] = &[
    Parameter {
        name: "match",
        kind: Kind::Text,
        help: "Only keys and locks whose names match this glob pattern. The default is all.",
    },
    TICKET,
];

const CLOSED: &str = "the node has ended the stream, so later changes are missing";
const TOO_LONG: &str = "a change is missing, because its name is too long";

/// The data of an event of `GET /v1/watch`.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(super) struct LiveChange<'a> {
    /// The log slot of the change.
    slot: i64,
    /// `key`, `lock` or `database`.
    kind: &'a str,
    /// The name of the keyspace notification or lock event, or `flushdb` or `swapdb`.
    event: &'a str,
    /// The key or lock. It is empty for a database.
    name: Text,
    /// The number of the database. A lock has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    database: Option<i64>,
    /// The owner of the request for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<&'a str>,
    /// Its token, if it was granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<i64>,
}

/// Watch keys and locks
///
/// Each change is a server-sent event with a `LiveChange` as `data`, in the order of the log. The
/// event `gap` says that changes are missing. A stream cannot be resumed: use a feed for that.
#[cfg_attr(test, utoipa::path(get, path = "/v1/watch", tag = "feeds",
    responses((status = OK, description = "An endless stream of events", body = String,
        content_type = "text/event-stream"))))]
pub(super) async fn watch(
    State(gateway): State<Gateway>,
    mut parts: Parts,
) -> Result<Response, Problem> {
    let given = Given::parse(WATCH, &parts.uri, &[])?;
    let caller = Caller::of_stream(&gateway, &mut parts, given.text(TICKET.name)).await?;
    let pattern = given.text("match").unwrap_or(b"*");
    let (link, _) = caller.subscribe(Command::new("WARLOCK").arg("WATCH").arg(pattern)).await?;
    let rest = stream::unfold(Some((link, caller)), |state| async {
        let (mut link, caller) = state?;
        Some(match next(&mut link, &caller).await {
            Some(text) => (text, Some((link, caller))),
            None => (gap(CLOSED).into(), None),
        })
    });
    let events = stream::iter([Bytes::from_static(OPENING)]).chain(rest);
    Ok(event_stream(Body::from_stream(events.map(Ok::<_, Infallible>))))
}

/// The next text of the stream, or `None` at its end.
async fn next(link: &mut Subscription, caller: &Caller) -> Option<Bytes> {
    let delivery = tokio::select! {
        biased;
        _ = caller.dismissed() => return None,
        delivery = timeout(FEED_KEEP_ALIVE, link.next()) => delivery,
    };
    let Ok(delivery) = delivery else { return Some(Bytes::from_static(KEEP_ALIVE)) };
    let Ok(Delivery::Push(first)) = delivery else { return None };
    let pushes = iter::once(first).chain(link.arrived());
    Some(String::from_iter(pushes.map(|it| encode(&it).unwrap_or_else(|| gap(TOO_LONG)))).into())
}

fn encode(push: &Reply) -> Option<String> {
    let [_, slot, kind, event, name, rest @ ..] = push.as_array()? else { return None };
    let change = LiveChange {
        slot: slot.as_integer()?,
        kind: kind.as_str()?,
        event: event.as_str()?,
        name: Text::new(name.as_bytes()?),
        database: rest.first().and_then(Reply::as_integer),
        owner: rest.first().and_then(Reply::as_str),
        token: rest.get(1).and_then(Reply::as_integer),
    };
    Some(format!("data: {}\n\n", super::event::data(&change)))
}

fn gap(reason: &str) -> String {
    format!("event: gap\ndata: {}\n\n", json!({ "reason": reason }))
}
