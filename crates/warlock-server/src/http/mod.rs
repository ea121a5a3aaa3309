//! Metrics, health and the status page, for operators and their tools.
//!
//! Served by a thread of its own, which only reads what others published: whatever a client of this
//! port does, the core does not wait for it.

mod facts;
mod limited;
mod page;
mod starting;

use std::borrow::Cow;
use std::io;
use std::net::TcpListener;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use tokio::sync::oneshot;
use warlock_paxos::Span;

use crate::metrics::{Metrics, PREFIX};

pub(crate) use facts::Facts;
#[cfg(test)]
pub(crate) use facts::Totals;

use facts::FactsCollector;
pub(crate) use limited::CONNECTIONS_MAX;
use limited::LimitedListener;
pub(crate) use starting::Phase;

/// Age from which on the status says nothing about now.
const STATUS_AGE_MAX: Span = Span::from_millis(1000);

/// The thread that serves HTTP. Dropping it stops it.
pub(crate) struct HttpServer {
    sources: Arc<Sources>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// What the handlers look at.
#[derive(Default)]
struct Sources {
    /// Shown until there is a `node`.
    phase: Mutex<Phase>,
    node: OnceLock<NodeSources>,
}

/// What a node publishes once it has read its disk.
struct NodeSources {
    facts: Arc<dyn Facts>,
    metrics: Arc<Metrics>,
    /// Has the collector of `facts`.
    registry: Registry,
}

/// Starts serving on `listener`, for a node that is still starting.
///
/// # Errors
/// If the system refuses a thread or a runtime.
pub(crate) fn start(listener: TcpListener) -> io::Result<HttpServer> {
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listener = {
        let _entered = runtime.enter();
        LimitedListener::new(tokio::net::TcpListener::from_std(listener)?)
    };
    let sources = Arc::new(Sources::default());
    let router = router(Arc::clone(&sources));
    let (stop, stopped) = oneshot::channel();
    let serve = async move {
        tokio::select! {
            ended = async { axum::serve(listener, router).await } => {
                tracing::error!(?ended, "HTTP ended by itself");
            }
            _ = stopped => {}
        }
    };
    let thread =
        std::thread::Builder::new().name("http".into()).spawn(move || runtime.block_on(serve))?;
    Ok(HttpServer { sources, stop: Some(stop), thread: Some(thread) })
}

impl HttpServer {
    /// Shows what the start is doing.
    pub(crate) fn show_phase(&self, phase: Phase) {
        *self.sources.phase.lock() = phase;
    }

    /// Shows the running node from now on.
    pub(crate) fn show_node(&self, facts: Arc<impl Facts>, metrics: Arc<Metrics>) {
        let facts: Arc<dyn Facts> = facts;
        let mut registry = Registry::with_prefix(PREFIX);
        registry.register_collector(Box::new(FactsCollector(Arc::clone(&facts))));
        self.sources.node.get_or_init(|| NodeSources { facts, metrics, registry });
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

fn router(sources: Arc<Sources>) -> Router {
    Router::new()
        .route("/", get(status_page))
        .route("/metrics", get(metrics_text))
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .with_state(sources)
}

async fn status_page(State(sources): State<Arc<Sources>>) -> Response {
    let html = match sources.node.get() {
        Some(node) => page::render(&node.facts.status(), unready(&*node.facts).as_deref()),
        None => page::render_starting(sources.phase.lock().reason()),
    };
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'; style-src 'unsafe-inline'"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, html).into_response()
}

async fn metrics_text(State(sources): State<Arc<Sources>>) -> Response {
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    let encoded = match sources.node.get() {
        Some(node) => node.metrics.encode(&node.registry),
        None => starting::metrics(),
    };
    match encoded {
        Ok(text) => ([(header::CONTENT_TYPE, kind)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// The process runs and answers.
async fn healthz() -> &'static str {
    "ok\n"
}

/// 200 if linearizable requests can be served and this node is well, with the master and the
/// members that are not; else 503 with the reason.
async fn readyz(State(sources): State<Arc<Sources>>) -> Response {
    let refuse = |reason: &str| {
        (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")).into_response()
    };
    let Some(NodeSources { facts, .. }) = sources.node.get() else {
        return refuse(sources.phase.lock().reason());
    };
    if let Some(reason) = unready(&**facts) {
        return refuse(&reason);
    }
    let status = facts.status();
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

/// Why linearizable requests cannot be served, or the cluster cannot count on this node, if so.
pub(crate) fn unready(facts: &dyn Facts) -> Option<Cow<'static, str>> {
    let status = facts.status();
    // The core renews it many times in this span, unless it hangs.
    let hangs = facts.now().since(status.at) > STATUS_AGE_MAX;
    let reason = if facts.stopping() {
        "this node is stopping"
    } else if !facts.recovered() && status.own_trouble().is_none() {
        Phase::Recovering.reason()
    } else if hangs {
        "the core of this node does not answer"
    } else {
        return status.unready.clone().map(Cow::Owned);
    };
    Some(reason.into())
}

#[cfg(test)]
mod tests;
