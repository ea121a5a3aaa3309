//! Sends responses and errors. The client's pace decides when a stream makes its next response.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::StreamExt;
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{HeaderMap, Response, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Value, json};

use super::metrics::Handled;
use super::wire::Wire;
use crate::seats::Held;
use crate::services::Messages;
use crate::status::Status;

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// The body of a response.
#[derive(Default)]
pub(super) struct Output {
    pub(super) first: Option<Bytes>,
    pub(super) rest: Option<Messages<Bytes>>,
    owes_trailers: bool,
    /// Counts the call until its response is sent.
    pub(super) call: Option<Held>,
    /// Takes the outcome of a stream.
    pub(super) handled: Option<Handled>,
}

/// Bytes that count for their connection until they are sent.
struct Counted(Vec<u8>, #[expect(dead_code, reason = "it is a guard")] Held);

impl Output {
    pub(super) fn of(wire: Wire, first: Option<Bytes>, rest: Option<Messages<Bytes>>) -> Self {
        Self { first, rest, owes_trailers: wire == Wire::Grpc, call: None, handled: None }
    }

    pub(super) fn into_response(self, wire: Wire) -> Response<Self> {
        let kind = match wire {
            Wire::Grpc => const { HeaderValue::from_static("application/grpc") },
            Wire::Json => const { HeaderValue::from_static("application/json") },
        };
        let mut response = Response::new(self);
        response.headers_mut().insert(CONTENT_TYPE, kind);
        response
    }

    /// The last frame of a stream that has ended with this error, or without one.
    fn end(&mut self, status: Option<Status>) -> Option<Frame<Bytes>> {
        self.rest = None;
        if let Some(handled) = self.handled.take() {
            handled.end(status.as_ref().map(|it| it.code));
        }
        if std::mem::take(&mut self.owes_trailers) {
            return Some(Frame::trailers(trailers(status.as_ref())));
        }
        let Status { code, text } = status?;
        let error = json!({ "error": {
            "grpc_code": code as u16,
            "http_code": code.http().as_u16(),
            "message": text,
            "http_status": code.http().canonical_reason(),
        }});
        Some(Frame::data(format!("{error}\n").into()))
    }
}

impl Body for Output {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match (self.first.take(), &mut self.rest) {
            (None, Some(rest)) => ready!(rest.poll_next_unpin(context)),
            (first, _) => first.map(Ok),
        };
        Poll::Ready(match next.transpose() {
            Ok(Some(bytes)) => Some(Ok(Frame::data(bytes))),
            last => self.end(last.err()).map(Ok),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.rest.is_none() && !self.owes_trailers
    }

    fn size_hint(&self) -> SizeHint {
        let whole = self.first.as_ref().filter(|_| self.rest.is_none() && !self.owes_trailers);
        whole.map_or_else(SizeHint::new, |bytes| SizeHint::with_exact(bytes.len() as u64))
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

pub(super) fn counted(bytes: Vec<u8>, memory: Option<Held>) -> Bytes {
    match memory {
        Some(memory) => Bytes::from_owner(Counted(bytes, memory)),
        None => bytes.into(),
    }
}

pub(super) fn refusal(wire: Wire, status: &Status) -> Response<Output> {
    if wire == Wire::Json {
        let Status { code, text } = status;
        return page(code.http(), &json!({ "error": text, "code": *code as u16, "message": text }));
    }
    let mut response = Output::default().into_response(wire);
    response.headers_mut().extend(trailers(Some(status)));
    response
}

pub(super) fn page(status: StatusCode, body: &Value) -> Response<Output> {
    let output = Output::of(Wire::Json, Some(body.to_string().into()), None);
    let mut response = output.into_response(Wire::Json);
    *response.status_mut() = status;
    response
}

fn trailers(status: Option<&Status>) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    let code = status.map_or(const { HeaderValue::from_static("0") }, |it| (it.code as u16).into());
    trailers.insert(GRPC_STATUS, code);
    if let Some(status) = status {
        let text = HeaderValue::try_from(utf8_percent_encode(&status.text, ESCAPED).to_string());
        trailers.insert(GRPC_MESSAGE, text.expect("it has only visible characters"));
    }
    trailers
}
