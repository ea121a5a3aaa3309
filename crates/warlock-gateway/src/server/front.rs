//! What every request passes before and after its route.

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::DefaultBodyLimit;
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, TRANSFER_ENCODING,
    VARY, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};
use axum::response::IntoResponse as _;
use hyper::body::{Body as _, Incoming};
use tokio::time::Instant;
use tower::Service as _;
use warlock_bridge::link::Peer;

use super::body::{self, Outgoing};
use super::connection::Responder;
use super::limits::SMALL_BODY;
use super::refusal::Refusal;
use super::sites::{Sites, Visitor};
use super::statistics::Route;
use super::table::{Phase, Seat};
use super::{Routers, Site, Standing, Wording};
use crate::feeds;
use crate::routes::{may_renew, refuse_unheeded_headers};

/// The header fields that a page of another origin may read. `*` is for those of applications.
const EXPOSED: &str = "ETag, Location, Retry-After, WWW-Authenticate, *";

const NODE: HeaderName = HeaderName::from_static("warlock-node");

/// A client repeats it from a response, so that no other cluster executes its requests.
const CLUSTER: HeaderName = HeaderName::from_static("warlock-cluster");

/// A page sends it if it has a login form of its own. A Basic challenge would open the browser's.
const REQUESTED_WITH: HeaderName = HeaderName::from_static("x-requested-with");

pub(super) struct Front<S> {
    node: HeaderValue,
    cluster: OnceLock<HeaderValue>,
    site: Arc<S>,
    routers: Routers,
    sites: Sites,
    wordings: Vec<Wording>,
}

impl<S: Site> Front<S> {
    pub(super) fn new(
        node: u16,
        site: Arc<S>,
        Routers { own, of_apps, of_app_pages }: Routers,
        sites: Sites,
        wordings: Vec<Wording>,
    ) -> Self {
        let [own, of_apps, of_app_pages] = [own, of_apps, of_app_pages].map(|router| {
            router
                .fallback(async |uri: Uri| Refusal::NoRoute(uri))
                .method_not_allowed_fallback(async |method: Method| Refusal::WrongMethod(method))
        });
        Self {
            node: node.into(),
            cluster: OnceLock::new(),
            site,
            routers: Routers { own, of_apps, of_app_pages },
            sites,
            wordings,
        }
    }

    fn cluster(&self) -> Option<&HeaderValue> {
        self.cluster.get().or_else(|| {
            let id = HeaderValue::try_from(self.site.cluster()?).ok()?;
            Some(self.cluster.get_or_init(|| id))
        })
    }

    /// An error is a refusal that may have left a part of the body unread.
    async fn route(
        &self,
        router: &Router,
        request: Request<Incoming>,
        peer: Peer,
        seat: &Seat,
    ) -> Result<Response<Body>, Refusal> {
        seat.refusal().filter(|_| !seat.may_displace()).map_or(Ok(()), Err)?;
        if let Some(meant) = request.headers().get(CLUSTER)
            && meant != self.cluster().ok_or(Refusal::Starting)?
        {
            return Err(Refusal::OtherCluster);
        }
        match self.site.standing(peer.is_tls) {
            Standing::Open => {}
            Standing::Starting => return Err(Refusal::Starting),
            Standing::NeedsTls(setting) => return Err(Refusal::NeedsTls(setting)),
        }
        let (head, incoming) = request.into_parts();
        let mut request = Request::from_parts(head, Body::empty());
        let mut bytes = Bytes::new();
        if !incoming.is_end_stream() {
            // Hyper undoes only the last coding.
            let mut codings = request.headers().get_all(TRANSFER_ENCODING).iter();
            let is_chunked = |it: &HeaderValue| it.as_bytes().eq_ignore_ascii_case(b"chunked");
            if !codings.next().is_none_or(is_chunked) || codings.next().is_some() {
                return Err(Refusal::Coding);
            }
            bytes = body::read(incoming, seat).await?;
            seat.activity().phase = Phase::Running;
            DefaultBodyLimit::disable().apply(&mut request);
        }
        let is_renewal =
            may_renew(request.method(), request.uri(), &bytes, |words| S::may_renew(words));
        let _renewal = is_renewal.then(|| self.site.announce_renewal());
        let length = bytes.len();
        if length > 0 {
            *request.body_mut() = bytes.into();
        }
        request.extensions_mut().insert(peer);
        let Ok(response) = match refuse_unheeded_headers(&request) {
            Ok(()) => router.clone().call(request).await,
            Err(problem) => Ok(problem.into_response()),
        };
        if length > SMALL_BODY {
            seat.release();
        }
        Ok(if is_rejection(&response) { Refusal::of_rejection(response).await } else { response })
    }
}

impl<S: Site> Responder for Front<S> {
    async fn answer(
        &self,
        request: Request<Incoming>,
        peer: Peer,
        seat: Arc<Seat>,
    ) -> Response<Outgoing> {
        let (began, mut route) = (Instant::now(), Route::of(request.uri().path()));
        let has_body = !request.body().is_end_stream();
        let is_of_event_source = feeds::is_of_event_source(&request);
        let is_of_script = request.headers().contains_key(REQUESTED_WITH);
        let mut wording = self.wordings.iter().find(|it| it.covers(request.uri().path()));
        let (origin, answer) = match self.sites.judge(&request, peer.is_tls, &*self.site) {
            Ok((Some(origin), _)) if is_preflight(&request) && seat.refusal().is_none() => {
                (Some(origin), Ok(preflight(request.headers())))
            }
            Ok((origin, visitor)) => {
                let (router, app) = match visitor {
                    Visitor::Other => (&self.routers.own, None),
                    Visitor::OfApp(app) => (&self.routers.of_apps, Some(app)),
                    Visitor::FromApp(app) => (&self.routers.of_app_pages, Some(app)),
                };
                wording.take_if(|_| app.is_some());
                if app.is_some() && !request.uri().path().starts_with("/v1/") {
                    route = Route::APPS;
                }
                (origin, self.route(router, request, Peer { app, ..peer }, &seat).await)
            }
            // A node that is starting does not know the hosts of the apps yet.
            Err(_) if self.site.standing(true) == Standing::Starting => {
                (None, Err(Refusal::Starting))
            }
            Err(refusal) => (None, Err(refusal)),
        };
        let mut response = answer.unwrap_or_else(|refusal| {
            let mut response = refusal.into_response();
            if has_body {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                seat.activity().has_unread_input = true;
                seat.release();
            }
            response
        });
        if seat.refusal().is_some() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        } else if is_of_event_source {
            feeds::keep_reconnecting(&mut response);
        }
        if let Some(wording) = wording {
            wording.apply(&mut response);
        }
        let headers = response.headers_mut();
        if let Some(challenge) = headers.get_mut(WWW_AUTHENTICATE).filter(|_| is_of_script) {
            *challenge = HeaderValue::from_static(r#"Bearer realm="warlock""#);
        }
        headers.insert(NODE, self.node.clone());
        headers.extend(self.cluster().map(|id| (CLUSTER, id.clone())));
        finish(headers, origin);
        let status = response.status();
        seat.statistics().count(status.as_u16());
        seat.statistics().time(route, began.elapsed());
        response.map(|body| Outgoing::new(body, seat, status == StatusCode::SWITCHING_PROTOCOLS))
    }
}

fn is_preflight<B>(request: &Request<B>) -> bool {
    request.method() == Method::OPTIONS
        && request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD)
}

/// An allowed origin may send whatever any client may.
fn preflight(asked: &HeaderMap) -> Response<Body> {
    let methods = [(ACCESS_CONTROL_ALLOW_METHODS, "GET, HEAD, POST, PUT, PATCH, DELETE")];
    let mut response =
        (StatusCode::NO_CONTENT, methods, [(ACCESS_CONTROL_MAX_AGE, "600")]).into_response();
    for names in asked.get_all(ACCESS_CONTROL_REQUEST_HEADERS) {
        response.headers_mut().append(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    response
}

/// Whether one of axum's extractors has refused the request, which they do in plain text.
fn is_rejection(response: &Response<Body>) -> bool {
    let is_text = |it: &HeaderValue| it.as_bytes().starts_with(b"text/plain");
    response.status().is_client_error() && response.headers().get(CONTENT_TYPE).is_some_and(is_text)
}

/// Adds what every response has, and what a page of another `origin` needs to read it.
fn finish(headers: &mut HeaderMap, origin: Option<HeaderValue>) {
    headers.insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
    headers.entry(CACHE_CONTROL).or_insert(const { HeaderValue::from_static("no-store") });
    if let Some(origin) = origin {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED));
        headers.append(VARY, HeaderValue::from_static("Origin"));
    }
}
