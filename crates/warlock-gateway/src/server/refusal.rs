//! Why a request does not reach a handler.

use std::time::Duration;

use axum::body::to_bytes;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use warlock_bridge::budget::Shortage;
use warlock_bridge::problem::{MEDIA_TYPE, Problem};
use warlock_errors::{ErrorCode, HttpError};

use super::limits::{HEADERS_MAX, Limits, SMALL_BODY};

/// Each has the limit that was passed, or what the client has sent.
#[derive(Clone, Debug)]
pub(super) enum Refusal {
    Crowded(usize),
    Greedy(usize),
    NoMemory(Shortage),
    Starting,
    /// With the setting that says so.
    NeedsTls(&'static str),
    Http2,
    /// With hyper's reason.
    BadHead(String),
    LargeHead(usize),
    SlowHead(Duration),
    BadHost,
    ForeignHost(String),
    FormerApp(String),
    ForeignOrigin(String),
    OtherCluster,
    Coding,
    BrokenBody,
    LargeBody(usize),
    /// With the time for all of it, and for a pause.
    SlowBody(Duration, Duration),
    NoRoute(Uri),
    WrongMethod(Method),
}

impl Refusal {
    /// For a head that hyper does not take.
    pub(super) fn of_head(error: &hyper::Error, limits: &Limits) -> Self {
        if error.is_parse_version_h2() {
            Self::Http2
        } else if error.is_parse_too_large() {
            Self::LargeHead(limits.head_bytes)
        } else {
            Self::BadHead(error.to_string())
        }
    }

    /// The problem in place of the text with which an extractor has refused a request.
    pub(super) async fn of_rejection(response: Response) -> Response {
        let status = response.status();
        let text = to_bytes(response.into_body(), SMALL_BODY).await.unwrap_or_default();
        let problem = Problem::new(HttpError::InvalidRequest, String::from_utf8_lossy(&text));
        let is_about_type = status == StatusCode::UNSUPPORTED_MEDIA_TYPE;
        if is_about_type { problem.with_status(status) } else { problem }.into_response()
    }

    /// The status and the bytes of the last response on a connection that hyper has given up.
    pub(super) fn encode(self) -> (u16, String) {
        let problem = self.problem();
        let (status, body) = (problem.status(), problem.to_json() + "\n");
        let response = format!(
            "HTTP/1.1 {status}\r\ncontent-type: {MEDIA_TYPE}\r\ncontent-length: {}\r\n\
             x-content-type-options: nosniff\r\ncache-control: no-store\r\n\
             connection: close\r\n\r\n{body}",
            body.len()
        );
        (status.as_u16(), response)
    }

    pub(super) fn problem(self) -> Problem {
        let detail = self.detail();
        let error = match self {
            Self::Starting => return Problem::new(ErrorCode::Loading, detail),
            Self::NeedsTls(_) => HttpError::TlsRequired,
            Self::Crowded(_) | Self::NoMemory(_) => HttpError::GatewayBusy,
            Self::Greedy(_) => HttpError::TooManyConnections,
            Self::Http2 | Self::BadHead(_) | Self::BadHost | Self::Coding | Self::BrokenBody => {
                HttpError::InvalidRequest
            }
            Self::LargeHead(_) => HttpError::HeadTooLarge,
            Self::SlowHead(_) | Self::SlowBody(..) => HttpError::RequestTooSlow,
            Self::ForeignHost(_) | Self::FormerApp(_) => HttpError::UnknownHost,
            Self::ForeignOrigin(_) => HttpError::ForeignOrigin,
            Self::OtherCluster => HttpError::OtherCluster,
            Self::LargeBody(_) => HttpError::BodyTooLarge,
            Self::NoRoute(_) => HttpError::NoRoute,
            Self::WrongMethod(_) => HttpError::MethodNotAllowed,
        };
        Problem::new(error, detail)
    }

    fn detail(&self) -> String {
        match self {
            Self::Crowded(most) => format!("all {most} connections are in use: try another node"),
            Self::Greedy(own) => format!("this address has {own} connections in use: close some"),
            Self::NoMemory(shortage) => Problem::no_memory(*shortage).detail().to_owned(),
            Self::Starting => "this node is starting: try again, or use another node".to_owned(),
            Self::NeedsTls(setting) => {
                format!("{setting} is required in this cluster: use https:// on the same port")
            }
            Self::Http2 => "the gateway does not speak HTTP/2: use HTTP/1.1".to_owned(),
            Self::BadHead(reason) => {
                format!("this is no HTTP/1.1 request ({reason}); Redis clients use client.listen")
            }
            Self::LargeHead(most) => format!(
                "the request line and the headers may have {most} bytes and {HEADERS_MAX} fields"
            ),
            Self::SlowHead(time) => format!("the request's headers did not come within {time:?}"),
            Self::BadHost => "a request needs one Host header, with a host and a port".to_owned(),
            Self::ForeignHost(host) => {
                format!(
                    "the gateway does not answer as {host:?}: add that name to gateway.hosts, or \
                     deploy an app under it"
                )
            }
            Self::FormerApp(host) => format!("the app at {host:?} is offline, or was removed"),
            Self::ForeignOrigin(origin) => {
                format!("pages of {origin:?} may not use the gateway: add it to gateway.origins")
            }
            Self::OtherCluster => "this node belongs to another cluster than the client".to_owned(),
            Self::Coding => "the only Transfer-Encoding is chunked".to_owned(),
            Self::BrokenBody => "the body is cut off, or its chunks are malformed".to_owned(),
            Self::LargeBody(most) => format!("a body may have {most} bytes"),
            Self::SlowBody(time, pause) => {
                format!("a body must come within {time:?}, without a pause of {pause:?}")
            }
            Self::NoRoute(uri) if uri.path() == "/" => {
                "there is no route /: the console is at /ui/, and /openapi.json describes the API"
                    .to_owned()
            }
            Self::NoRoute(uri) => format!("there is no route {}: see /openapi.json", uri.path()),
            Self::WrongMethod(method) => {
                format!("this route has no {method}: see the header Allow")
            }
        }
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        self.problem().into_response()
    }
}
