//! Metrics, health checks and the status page.
//!
//! A separate thread serves them, and only reads what other threads have published. The core never
//! waits for an HTTP client.

mod arrival;
mod collector;
mod etcd;
mod exposition;
mod guard;
mod page;

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use axum::Router;
use axum::extract::{Extension, Path, Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use parking_lot::Mutex;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use tokio::sync::oneshot;
use warlock_bridge::link::Peer;
use warlock_gateway::server::{Statistics, serve_pages};
use warlock_node::Shared;
use warlock_node::status::Status;

use self::arrival::Arrival;
use self::collector::{CertificateCollector, GatewayCollector, NodeCollector};
pub(crate) use self::etcd::EtcdMetrics;
use self::exposition::Format;
pub use self::guard::SecurityHints;
use crate::metrics::{Metrics, PREFIX};
use crate::process::clock;
use crate::process::files::HTTP_MAX;
use crate::process::readiness::{RECOVERING, unready};
use crate::tls::{Certificates, PortTls};

/// The thread that serves HTTP. Dropping it stops it.
pub struct HttpServer {
    sources: Arc<Sources>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

struct Sources {
    certificates: Arc<Certificates>,
    /// Shown until there is a `node`.
    awaits_backend: AtomicBool,
    /// Set once the node has read its disk.
    node: OnceLock<(Arc<Shared>, Arc<Metrics>, SecurityHints)>,
    gateway: OnceLock<Arc<Statistics>>,
    arrival: Arrival,
    founder: Founder,
}

/// The line for `cluster.founders_file`, while the node could found a cluster.
pub type Founder = Arc<Mutex<Option<String>>>;

impl Sources {
    /// Why a node that is starting is not ready.
    fn phase(&self) -> &'static str {
        match self.awaits_backend.load(Ordering::Relaxed) {
            true => "this node waits for the Redis at backend.address",
            false => RECOVERING,
        }
    }
}

const NO_SUCH_PAGE: &str = "this port has /, /metrics, /healthz and /readyz; the HTTP API is on \
                            the port of gateway.listen\n";

const FOREIGN_HOST: &str =
    "this node does not know that host name: use its IP address, or add the name to tls.names\n";

/// Starts serving on `listener`, for a node that is still starting.
pub fn start(listener: TcpListener, certificates: Arc<Certificates>) -> io::Result<HttpServer> {
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listener = {
        let _entered = runtime.enter();
        tokio::net::TcpListener::from_std(listener)?
    };
    let encryption = Arc::new(PortTls(Arc::clone(&certificates), |current| &current.for_http));
    let (awaits_backend, node, gateway, arrival, founder) = Default::default();
    let sources =
        Arc::new(Sources { certificates, awaits_backend, node, gateway, arrival, founder });
    let router = Router::new()
        .route("/", get(status_page))
        .route("/metrics", get(metrics_text))
        .route_layer(middleware::from_fn_with_state(Arc::clone(&sources), guarded))
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .route("/readyz/peers", get(readyz_with_peers))
        .route("/can-stop/{pod}", get(can_stop))
        .route("/founder", get(founder_line))
        .fallback(|| async { (StatusCode::NOT_FOUND, NO_SUCH_PAGE) })
        .with_state(Arc::clone(&sources));
    let (stop, stopped) = oneshot::channel();
    let serve = async move {
        tokio::select! {
            () = serve_pages(listener, encryption, router, HTTP_MAX) => {}
            _ = stopped => {}
        }
    };
    let thread =
        std::thread::Builder::new().name("http".into()).spawn(move || runtime.block_on(serve))?;
    Ok(HttpServer { sources, stop: Some(stop), thread: Some(thread) })
}

impl HttpServer {
    pub fn show_backend_wait(&self, is_waiting: bool) {
        self.sources.awaits_backend.store(is_waiting, Ordering::Relaxed);
    }

    pub fn show_gateway(&self, statistics: Arc<Statistics>) {
        self.sources.gateway.get_or_init(|| statistics);
    }

    /// What `/founder` shows once the node runs.
    pub fn founder(&self) -> Founder {
        Arc::clone(&self.sources.founder)
    }

    /// Shows the running node from now on.
    pub fn show_node(&self, shared: Arc<Shared>, metrics: Arc<Metrics>, hints: SecurityHints) {
        self.sources.node.get_or_init(|| (shared, metrics, hints));
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the HTTP thread panicked");
        }
    }
}

/// Passes on the requests that the cluster's policy admits.
async fn guarded(
    State(sources): State<Arc<Sources>>,
    Extension(visitor): Extension<Peer>,
    request: Request,
    next: Next,
) -> Response {
    let (node, headers) = (sources.node.get(), request.headers());
    match node.map_or(Ok(()), |(shared, _, hints)| guard::admit(shared, hints, &visitor, headers)) {
        Ok(()) => next.run(request).await,
        Err(refusal) => refusal.into_response(),
    }
}

async fn status_page(
    State(sources): State<Arc<Sources>>,
    Extension(visitor): Extension<Peer>,
    headers: HeaderMap,
) -> Response {
    if !visitor.is_tls && names_foreign_host(&headers, &sources.certificates) {
        return (StatusCode::FORBIDDEN, FOREIGN_HOST).into_response();
    }
    let html = match sources.node.get() {
        Some((shared, ..)) => {
            let status = Arc::clone(&shared.status.lock());
            let gateway = shared.counters.activity.gateway.get().copied();
            page::render(
                &status,
                unready(shared, clock::now()).as_deref(),
                &shared.near_limits(),
                gateway,
            )
        }
        None => page::render_starting(sources.phase()),
    };
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'; style-src 'unsafe-inline'"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, html).into_response()
}

/// Whether a web page may have made its own name resolve to this node (DNS rebinding). That needs
/// a name with a domain.
fn names_foreign_host(headers: &HeaderMap, certificates: &Certificates) -> bool {
    let named = headers.get(header::HOST).and_then(|it| Authority::try_from(it.as_bytes()).ok());
    named.is_some_and(|authority| {
        let host = authority.host().trim_end_matches('.');
        let is_address = host.starts_with('[') || host.parse::<Ipv4Addr>().is_ok();
        host.contains('.') && !is_address && !certificates.is_own_name(host)
    })
}

async fn metrics_text(State(sources): State<Arc<Sources>>, headers: HeaderMap) -> Response {
    let format = Format::wanted(&headers);
    let (node, mut registry) = (sources.node.get(), Registry::with_prefix(PREFIX));
    registry.register_collector(Box::new(NodeCollector(node.map(|it| Arc::clone(&it.0)))));
    let left = sources.certificates.seconds_left();
    if node.is_some() && !left.is_empty() {
        registry.register_collector(Box::new(CertificateCollector(left)));
    }
    if let Some(statistics) = node.and(sources.gateway.get()) {
        registry.register_collector(Box::new(GatewayCollector(Arc::clone(statistics))));
    }
    let mut starting = String::new();
    let encoded = match node {
        Some((_, metrics, _)) => metrics.encode(&registry),
        None => text::encode(&mut starting, &registry).map(|()| starting),
    };
    match encoded {
        Ok(text) => {
            let headers = [(header::CONTENT_TYPE, format.content_type()), (header::VARY, "Accept")];
            (headers, format.render(text)).into_response()
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// 200 with the line of a node that waits for `cluster.founders_file`, or 409 from any other.
async fn founder_line(State(sources): State<Arc<Sources>>) -> (StatusCode, String) {
    match (sources.node.get(), sources.founder.lock().clone()) {
        (None, _) => (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", sources.phase())),
        (Some(_), Some(line)) => (StatusCode::OK, line),
        (Some(_), None) => (StatusCode::CONFLICT, "this node founds no cluster\n".to_owned()),
    }
}

/// Responds with 200 if this node is ready, and sees that the cluster can spare the member whose
/// peer address begins with the DNS label `pod`, or any member if none does. The route needs no
/// login, so the response gives no reason.
async fn can_stop(
    State(sources): State<Arc<Sources>>,
    Path(pod): Path<String>,
) -> (StatusCode, &'static str) {
    let agrees = sources.node.get().is_some_and(|(shared, ..)| {
        let status = Arc::clone(&shared.status.lock());
        let member = status.nodes.iter().find(|it| it.peer.split(['.', ':']).next() == Some(&pod));
        unready(shared, clock::now()).is_none()
            && !shared.membership.lock().is_transitional()
            && status.can_spare(member)
    });
    if agrees { (StatusCode::OK, "yes\n") } else { (StatusCode::SERVICE_UNAVAILABLE, "no\n") }
}

async fn readyz(
    State(sources): State<Arc<Sources>>,
    Extension(visitor): Extension<Peer>,
    headers: HeaderMap,
) -> Response {
    readiness(&sources, &visitor, &headers, |_| None)
}

async fn readyz_with_peers(
    State(sources): State<Arc<Sources>>,
    Extension(visitor): Extension<Peer>,
    headers: HeaderMap,
) -> Response {
    readiness(&sources, &visitor, &headers, |status| sources.arrival.obstacle(status, clock::now()))
}

/// 200 with the master and any unhealthy members if this node is ready, or 503 with the reason.
/// Whoever may not see the status page learns only which of the two it is.
fn readiness(
    sources: &Sources,
    visitor: &Peer,
    headers: &HeaderMap,
    further_obstacle: impl FnOnce(&Status) -> Option<String>,
) -> Response {
    let refuse = |reason: &str| {
        (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")).into_response()
    };
    let Some((shared, _, hints)) = sources.node.get() else { return refuse(sources.phase()) };
    let status = Arc::clone(&shared.status.lock());
    let obstacle = unready(shared, clock::now()).or_else(|| further_obstacle(&status));
    match (obstacle, guard::admit(shared, hints, visitor, headers)) {
        (None, Ok(())) => {}
        (None, Err(_)) => return "ready\n".into_response(),
        (Some(reason), Ok(())) => return refuse(&reason),
        (Some(_), Err(_)) => {
            return (StatusCode::SERVICE_UNAVAILABLE, "not ready\n").into_response();
        }
    }
    let master = status.master.unwrap_or_default();
    let mut text = format!("ready\nmaster n{master} {}\n", status.ballot);
    for node in &status.nodes {
        if node.disk_full {
            text.push_str(&format!("n{}: disk full\n", node.id));
        }
        if node.memory_full {
            text.push_str(&format!("n{}: memory full (backend.memory_max)\n", node.id));
        }
        if let Some(trouble) = &node.trouble {
            text.push_str(&format!("n{}: {trouble}\n", node.id));
        }
    }
    text.into_response()
}

#[cfg(test)]
mod tests;
