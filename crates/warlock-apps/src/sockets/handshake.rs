//! Turns a request into a WebSocket (RFC 6455), and logs its client in.
//!
//! A browser can send no `Authorization` here. It offers its credentials as a subprotocol instead,
//! which keeps them out of the URL (G3).

use axum::http::header::{
    AUTHORIZATION, CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::upgrade::OnUpgrade;
use sha1::{Digest as _, Sha1};
use warlock_bridge::auth::{Caller, Gateway};
use warlock_bridge::places::Place;
use warlock_bridge::problem::{Problem, invalid};

use super::Socket;
use warlock_gateway::parameters::{Given, TICKET};

/// What RFC 6455 appends to the key of a client.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// A subprotocol without a meaning. A client offers it so that its secret need not be sent back.
const PLAIN: &str = "warlock";

const NO_UPGRADE: &str = "this route is a WebSocket: connect with ws:// or wss://, and let a proxy \
                          pass the headers Upgrade and Connection";

/// A request that may become a WebSocket.
pub(crate) struct Handshake {
    upgrade: OnUpgrade,
    headers: HeaderMap,
    caller: Caller,
    place: Place,
}

impl Handshake {
    pub(crate) async fn new(
        gateway: &Gateway,
        mut parts: Parts,
        given: &Given,
    ) -> Result<Self, Problem> {
        let has = |name, word: &[u8]| {
            parts.headers.get(name).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(word))
        };
        let is_upgrade = has(UPGRADE, b"websocket") && has(SEC_WEBSOCKET_VERSION, b"13");
        let key = parts.headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_upgrade);
        let (key, upgrade) =
            key.zip(parts.extensions.remove()).ok_or_else(|| invalid(NO_UPGRADE))?;
        let digest = Sha1::new_with_prefix(key).chain_update(KEY_SUFFIX).finalize();
        let mut headers = HeaderMap::from_iter([
            (CONNECTION, HeaderValue::from_static("upgrade")),
            (UPGRADE, HeaderValue::from_static("websocket")),
            (SEC_WEBSOCKET_ACCEPT, header(&STANDARD.encode(digest))),
        ]);
        let offers = parts.headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter();
        let offers = offers.filter_map(|it| it.to_str().ok()).flat_map(|it| it.split(','));
        let offers = Vec::from_iter(offers.map(|it| it.trim().to_owned()));
        for offer in &offers {
            if let Some(credentials) = credentials(offer) {
                parts.headers.append(AUTHORIZATION, header(&credentials));
                headers.entry(SEC_WEBSOCKET_PROTOCOL).or_insert_with(|| header(offer));
            } else if offer == PLAIN {
                headers.insert(SEC_WEBSOCKET_PROTOCOL, header(PLAIN));
            }
        }
        let caller = Caller::of_stream(gateway, &mut parts, given.text(TICKET.name)).await?;
        Ok(Self { upgrade, headers, place: caller.stream_place()?, caller })
    }

    /// Runs `serve` on the socket, whose client may send messages of up to `bytes_max`.
    pub(crate) fn accept<F>(
        self,
        bytes_max: usize,
        serve: impl FnOnce(Socket) -> F + Send + 'static,
    ) -> Response
    where
        F: Future<Output = ()> + Send,
    {
        let Self { upgrade, headers, caller, place } = self;
        tokio::spawn(async move {
            if let Ok(stream) = upgrade.await {
                serve(Socket::new(stream, caller, bytes_max).await).await;
            }
            drop(place);
        });
        (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
    }
}

/// The `Authorization` that a subprotocol stands for. It cannot have the `/` of base64.
fn credentials(offer: &str) -> Option<String> {
    match offer.strip_prefix("warlock.")?.split_once('.')? {
        ("basic", pair) => Some(format!("Basic {}", pair.replace('-', "+").replace('_', "/"))),
        (scheme, secret) => Some(format!("{scheme} {secret}")),
    }
}

fn header(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).expect("it is base64, or has come in a header")
}
