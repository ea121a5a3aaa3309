//! The WebSocket routes: shared objects, Yjs documents, signalling, streams, rooms and sessions.
//!
//! Each socket is one task that handles one thing at a time: a message of its client, or news from
//! its `Interest`. It keeps only positions, and the node keeps the data.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::header::SEC_WEBSOCKET_KEY;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use warlock_bridge::auth::{Caller, Gateway};
use warlock_bridge::limits::SIGNAL_BYTES_MAX;
use warlock_bridge::problem::{Problem, invalid};

use crate::limits::{
    DOCUMENT_BYTES_MAX, NAME_BYTES_MAX, OBJECT_MESSAGE_BYTES_MAX, ROOM_PACKET_BYTES_MAX,
    SESSION_MESSAGE_BYTES_MAX,
};
use crate::objects;
use crate::rooms::{self, Voters};
use crate::sockets::handshake::Handshake;
use crate::sockets::{sessions, signal, streams, tail};
use crate::yjs::{self, Merger};
use warlock_gateway::feeds::SessionStream;
use warlock_gateway::parameters::{Given, Kind, Parameter, TICKET};
use warlock_gateway::routes::{Application, session_in};
use warlock_gateway::text::name_in;

const LOGIN: &[Parameter] = &[TICKET];

const FOLLOW: &[Parameter] = &[
    Parameter {
        name: "after",
        kind: Kind::Text,
        help: "The id of the entry to start after. The default is the start of the stream.",
    },
    TICKET,
];

const WATCH: &[Parameter] = &[
    Parameter {
        name: "noloop",
        kind: Kind::Flag,
        help: "Leave out the changes that a command naming the session reports in its own reply.",
    },
    TICKET,
];

warlock_gateway::routes! {
    "/v1/objects" get(share_objects) => LOGIN;
    "/v1/yjs/{*doc}" get(edit_document) => LOGIN;
    "/v1/signal" get(relay_signals) => LOGIN;
    "/v1/streams/{*key}" get(follow_stream) => FOLLOW;
    "/v1/rooms/{*channel}" get(vote_in_room) => LOGIN;
    "/v1/sessions/{id}/stream" get(watch_session) => WATCH;
}

/// The routes of all WebSockets.
#[must_use]
pub fn websockets(merger: Merger, voters: Voters) -> Application {
    let router = routes().layer(Extension(Arc::new(voters))).layer(Extension(Arc::new(merger)));
    Application { router, description: include_str!("../openapi.json"), is_for_apps: true }
}

/// Share sets and counters
#[cfg_attr(test, utoipa::path(get, path = "/v1/objects", tag = "sockets",
    responses((status = 101, description = "A WebSocket with messages in JSON"))))]
async fn share_objects(State(gateway): State<Gateway>, parts: Parts) -> Result<Response, Problem> {
    let given = Given::parse(LOGIN, &parts.uri, &[])?;
    let handshake = Handshake::new(&gateway, parts, &given).await?;
    Ok(handshake.accept(OBJECT_MESSAGE_BYTES_MAX, objects::serve))
}

/// Edit a Yjs document
#[cfg_attr(test, utoipa::path(get, path = "/v1/yjs/{*doc}", tag = "sockets",
    params(("doc" = String, Path, description = "The key of the document", min_length = 1)),
    responses((status = 101, description = "A WebSocket with the protocol of y-websocket"))))]
async fn edit_document(
    State(gateway): State<Gateway>,
    Extension(merger): Extension<Arc<Merger>>,
    parts: Parts,
) -> Result<Response, Problem> {
    // The option `params` of y-websocket adds parameters that are meant for other servers.
    let (given, key) = (Given::among_others(LOGIN, &parts.uri)?, key_in(&parts)?);
    let handshake = Handshake::new(&gateway, parts, &given).await?;
    Ok(handshake.accept(DOCUMENT_BYTES_MAX, |socket| yjs::serve(socket, key, merger)))
}

/// Introduce WebRTC peers to each other
#[cfg_attr(test, utoipa::path(get, path = "/v1/signal", tag = "sockets",
    responses((status = 101, description = "A WebSocket with the signalling of y-webrtc"))))]
async fn relay_signals(State(gateway): State<Gateway>, parts: Parts) -> Result<Response, Problem> {
    let given = Given::parse(LOGIN, &parts.uri, &[])?;
    Ok(Handshake::new(&gateway, parts, &given).await?.accept(SIGNAL_BYTES_MAX, signal::serve))
}

/// Follow a stream
#[cfg_attr(test, utoipa::path(get, path = "/v1/streams/{*key}", tag = "sockets",
    params(("key" = String, Path, description = "The key of the stream", min_length = 1)),
    responses((status = 101, description = "A WebSocket with the entries in JSON"))))]
async fn follow_stream(State(gateway): State<Gateway>, parts: Parts) -> Result<Response, Problem> {
    let (given, key) = (Given::parse(FOLLOW, &parts.uri, &[])?, key_in(&parts)?);
    let tail = tail::Tail::new(key, given.text("after").map(Bytes::copy_from_slice));
    let handshake = Handshake::new(&gateway, parts, &given).await?;
    Ok(handshake.accept(NAME_BYTES_MAX, |socket| streams::serve(socket, tail)))
}

/// Link a tab to the voter of its room
#[cfg_attr(test, utoipa::path(get, path = "/v1/rooms/{*channel}", tag = "sockets",
    params(("channel" = String, Path, description = "The channel of the room", min_length = 1)),
    responses((status = 101, description = "A WebSocket with the packets of the room"))))]
async fn vote_in_room(
    State(gateway): State<Gateway>,
    Extension(voters): Extension<Arc<Voters>>,
    parts: Parts,
) -> Result<Response, Problem> {
    let (given, channel) = (Given::parse(LOGIN, &parts.uri, &[])?, key_in(&parts)?);
    let handshake = Handshake::new(&gateway, parts, &given).await?;
    Ok(handshake.accept(ROOM_PACKET_BYTES_MAX, |socket| rooms::serve(socket, channel, voters)))
}

/// Follow the locks of a session
///
/// Each message is a JSON object with a `kind`. The first is a `snapshot` with `time`, `last_token`
/// and `requests`. The kinds `granted`, `withdrawn`, `ended` and `over` follow without a gap, with
/// `owner`, `token`, `time`, `cause`, `by` and `reason` where they apply. On a WebSocket, the
/// client renews the session with `{"kind": "renew"}`, and gets `renewed` with the `time`.
#[cfg_attr(test, utoipa::path(get, path = "/v1/sessions/{id}/stream", tag = "sockets",
    params(("id" = i64, Path, description = "The `id` of the session", minimum = 1)),
    responses(
        (status = 101, description = "A WebSocket with the messages in JSON"),
        (status = 200, description = "Without an upgrade, the messages as server-sent events",
            body = String, content_type = "text/event-stream"),
        (status = 404, description = "The session has ended."),
    )))]
async fn watch_session(
    State(gateway): State<Gateway>,
    mut parts: Parts,
) -> Result<Response, Problem> {
    let (given, session) = (Given::parse(WATCH, &parts.uri, &[])?, session_in(&parts.uri)?);
    let noloop = given.flag("noloop");
    // A proxy that drops the header `Upgrade` passes the key on, and the handshake explains that.
    if !parts.headers.contains_key(SEC_WEBSOCKET_KEY) {
        let caller = Caller::of_stream(&gateway, &mut parts, given.text(TICKET.name)).await?;
        return SessionStream::serve_events(caller, session, noloop).await;
    }
    let handshake = Handshake::new(&gateway, parts, &given).await?;
    let serve = move |socket| sessions::serve(socket, session, noloop);
    Ok(handshake.accept(SESSION_MESSAGE_BYTES_MAX, serve))
}

fn key_in(parts: &Parts) -> Result<Bytes, Problem> {
    let key = name_in(&parts.uri)?;
    match key.len() <= NAME_BYTES_MAX {
        true => Ok(key.into_owned().into()),
        false => Err(invalid(format!("the name in the path has at most {NAME_BYTES_MAX} bytes"))),
    }
}

#[test]
fn the_file_describes_the_handlers() {
    let mut api = description().into_openapi();
    api.info = utoipa::openapi::Info::new("WebSockets", "");
    crate::description::complete_paths(&mut api.paths);
    api.components.get_or_insert_default();
    let json = api.to_pretty_json().unwrap() + "\n";
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json"), json).unwrap();
    }
    let stored = include_str!("../openapi.json");
    assert!(json == stored, "openapi.json is out of date: regenerate it with UPDATE=1");
}
