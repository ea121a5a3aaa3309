//! Feeds, live changes and the streams of sessions as server-sent events.

mod cursor;
mod event;
mod follower;
mod position;
mod reader;
mod session;
mod watch;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderName, Request};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use percent_encoding::percent_decode_str;
use warlock_bridge::auth::{Caller, Gateway};
use warlock_bridge::problem::{Problem, invalid};

use self::event::Bookmarks;
use self::follower::{Follower, OPENING, Wishes};
use self::position::Position;
use self::reader::Readers;
pub use self::session::{SessionEvent, SessionStream};
use crate::limits::FEED_FILTER_NAMES_MAX;
use crate::parameters::{Given, Kind, Parameter, TICKET};

const PATH: &str = "/v1/feeds/";

const FOLLOW: &[Parameter] = &[
    Parameter {
        name: "after",
        kind: Kind::Text,
        help: "The position to start after, or 0 for the oldest. The default is now.",
    },
    Parameter {
        name: "events",
        kind: Kind::Text,
        help: "The events to send, with commas between them. The default is all.",
    },
    Parameter {
        name: "position",
        kind: Kind::Flag,
        help: "Also send the event `position` while `events` lets no change pass.",
    },
    Parameter {
        name: "commits",
        kind: Kind::Flag,
        help: "Send the event `commit` after the last change of a transaction or script.",
    },
    TICKET,
];

/// Events, each with the names that other systems have for it. No event has one of those.
const MISNOMERS: &[(&str, &[&str])] = &[
    ("del", &["delete", "deleted", "remove", "removed", "unlink"]),
    ("set", &["put", "create", "created", "update", "updated", "change", "changed", "write"]),
    ("expired", &["expiry", "expires", "expiration"]),
    ("evicted", &["evict", "eviction"]),
];

routes! {
    "/v1/feeds/{stream}" get(follow_feed) => FOLLOW;
    "/v1/watch" get(watch::watch) => watch::WATCH;
}

/// The data of events, which no response names.
#[cfg(test)]
#[derive(utoipa::OpenApi)]
#[openapi(components(schemas(event::Change, watch::LiveChange)))]
pub(crate) struct Events;

/// The routes `/v1/feeds/{stream}` and `/v1/watch`.
pub fn router() -> Router<Gateway> {
    let routes = routes().route("/v1/feeds/{stream}/{*rest}", get(follow_feed));
    routes.layer(Extension(Arc::new(Readers::new())))
}

/// Follow a feed
///
/// Each change is a server-sent event with its position as `id` and a `Change` as `data`. The event
/// `reset` says that changes were missed or the database was flushed: read the keys again. A stream
/// from now on begins with the event `position`.
#[cfg_attr(test, utoipa::path(get, path = "/v1/feeds/{stream}", tag = "feeds",
    params(
        ("stream" = String, Path, description = "The name given to FEED.CREATE"),
        ("Last-Event-ID" = Option<String>, Header, nullable = false, example = "0",
            description = "The position to resume after. It takes precedence over `after`.")),
    responses((status = OK, description = "An endless stream of events", body = String,
        content_type = "text/event-stream"))))]
async fn follow_feed(
    State(gateway): State<Gateway>,
    Extension(readers): Extension<Arc<Readers>>,
    mut parts: Parts,
) -> Result<Response, Problem> {
    let given = Given::parse(FOLLOW, &parts.uri, &[])?;
    let text = |name| given.text(name).map(String::from_utf8_lossy);
    let name = percent_decode_str(parts.uri.path().strip_prefix(PATH).unwrap_or_default());
    let name = name.collect::<Vec<u8>>().into();
    let resumed = parts.headers.get("last-event-id").filter(|it| !it.is_empty());
    let resumed = resumed.map(|it| String::from_utf8_lossy(it.as_bytes()));
    let start = resumed.or_else(|| text("after")).as_deref().map_or(Ok(None), parse_start)?;
    let names = text("events").as_deref().map(parse_names).transpose()?;
    let caller = Caller::of_stream(&gateway, &mut parts, given.text(TICKET.name)).await?;
    let bookmarks = if given.flag("position") { Bookmarks::Events } else { Bookmarks::Silent };
    // The web package reads silent bookmarks, and takes each message with data for a change.
    let is_of_package = parts.headers.get("x-requested-with").is_some_and(|it| it == "warlock-web");
    let first = if is_of_package { bookmarks } else { Bookmarks::Events };
    let wishes = Wishes { names, start: first, bookmarks, has_commits: given.flag("commits") };
    Ok(event_stream(Follower::open((caller, readers), name, start, wishes).await?))
}

/// Whether a request for a stream may be that of an `EventSource`.
pub(crate) fn is_of_event_source<B>(request: &Request<B>) -> bool {
    let path = request.uri().path();
    let is_of_session = path.starts_with("/v1/sessions/") && path.ends_with("/stream");
    (path.starts_with(PATH) || path == "/v1/watch" || is_of_session)
        && request.headers().get(ACCEPT).is_some_and(|it| it == "text/event-stream")
}

/// Replaces an error that will pass by a stream that ends. An `EventSource` reconnects after that,
/// and gives up for good after any status but 200.
pub(crate) fn keep_reconnecting(response: &mut Response) {
    let problem = response.extensions().get::<Problem>();
    if let Some(problem) = problem.filter(|_| response.status().is_server_error()) {
        *response = event_stream([OPENING, &event::farewell(problem)].concat().into());
    }
}

fn event_stream(body: Body) -> Response {
    // Without the second header, nginx holds events back until its buffer is full.
    let unbuffered = (HeaderName::from_static("x-accel-buffering"), "no");
    ([(CONTENT_TYPE, "text/event-stream"), unbuffered], body).into_response()
}

/// `None` is the end of the feed.
fn parse_start(text: &str) -> Result<Option<Position>, Problem> {
    match text {
        "$" | "now" => Ok(None),
        "0" | "-" => Ok(Some(Position::OLDEST)),
        _ => Position::parse(text).map(Some).ok_or_else(|| {
            invalid("Last-Event-ID and after must be the id of an event, or 0 for the oldest one")
        }),
    }
}

fn parse_names(text: &str) -> Result<Vec<String>, Problem> {
    let names: Vec<_> = text.split(',').map(|it| it.trim().to_ascii_lowercase()).collect();
    let is_letter = |it: u8| it.is_ascii_alphanumeric() || b"-_.".contains(&it);
    let is_name = |it: &String| !it.is_empty() && it.bytes().all(is_letter);
    if names.len() > FEED_FILTER_NAMES_MAX || !names.iter().all(is_name) {
        let most = FEED_FILTER_NAMES_MAX;
        return Err(invalid(format!("events must be up to {most} names, as in set,del,expired")));
    }
    for (event, others) in MISNOMERS {
        if let Some(name) = names.iter().find(|it| others.contains(&it.as_str())) {
            let rule = "events have the names of keyspace notifications";
            return Err(invalid(format!("there is no event {name}: {rule}, such as {event}")));
        }
    }
    Ok(names)
}
