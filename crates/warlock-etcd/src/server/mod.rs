//! Accepts connections. One port serves HTTP/1 and HTTP/2, plain and with TLS.

mod authority;
mod condition;
mod connection;
mod input;
mod long_range;
mod metrics;
mod output;
mod routes;
#[cfg(test)]
mod tests;
mod threads;
mod wire;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use warlock_bridge::auth::Gateway;
use warlock_bridge::budget::Budget;
use warlock_bridge::listener::{Encryption, Stage};

use self::condition::Conditions;
pub use self::threads::Threads;
use crate::host::Host;
use crate::limits::{REPLY_BYTES_MAX, START_TIME_MAX};
use crate::seats::Seats;
use crate::services::Api;
use crate::services::cluster::learn_members;
use crate::watches::Reader;

/// How often a starting or stopping server looks again, and how long it waits after a failed
/// accept.
const PAUSE: Duration = Duration::from_millis(10);

/// The resources of the API.
#[derive(Debug)]
pub struct Options {
    /// Connections of clients.
    pub connections: usize,
    /// Connections to the node.
    pub links: usize,
    /// Bytes for large requests and replies.
    pub memory: usize,
    /// They take turns with the thread that calls [`serve`].
    pub threads: Threads,
}

/// Serves the API. From [`Stage::Stopping`] on it ends its streams, and returns when no request is
/// left. It needs a runtime with one thread.
pub async fn serve<H: Host>(
    listener: TcpListener,
    host: Arc<H>,
    tls: Arc<dyn Encryption>,
    options: Options,
    stage: watch::Receiver<Stage>,
) {
    // A decoded reply takes more than its bytes.
    let budget = Budget::for_replies(options.memory, 2 * REPLY_BYTES_MAX);
    host.share_memory(&budget);
    let gateway =
        Gateway::of_protocol(Arc::<H>::clone(&host), options.links, budget, "warlock-etcd-");
    let reader = Reader::new(gateway.clone(), Arc::<H>::clone(&host));
    let api = Api { gateway, cluster: Arc::<H>::clone(&host), reader };
    let seats = Seats::new(options.connections, options.memory);
    host.share_memory(&seats.budget());
    let [links, ..] = api.gateway.tables();
    host.show(vec![seats.users(), links, Arc::clone(&api.reader.watches)]);
    boxed_run(listener, Arc::new(api), tls, seats, options.threads, stage).await;
}

/// A future is compiled in the crate that polls it. The box keeps the whole server in this crate.
#[inline(never)]
fn boxed_run(
    listener: TcpListener,
    api: Arc<Api>,
    tls: Arc<dyn Encryption>,
    seats: Seats,
    threads: Threads,
    stage: watch::Receiver<Stage>,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(run(listener, api, tls, seats, threads, stage))
}

async fn run(
    listener: TcpListener,
    api: Arc<Api>,
    tls: Arc<dyn Encryption>,
    seats: Seats,
    mut threads: Threads,
    mut stage: watch::Receiver<Stage>,
) {
    let conditions = Conditions::new();
    tokio::select! {
        never = accept(listener, &api, &tls, &seats, &mut threads, &conditions) => match never {},
        never = conditions.follow(&*api.cluster) => match never {},
        never = learn_members(&*api.cluster) => match never {},
        never = metrics::sample_peers(&*api.cluster) => match never {},
        _ = stage.wait_for(|stage| *stage != Stage::Serving) => {}
    }
    conditions.stop();
    let mut had_calls = true;
    while had_calls && *stage.borrow() != Stage::Stopped {
        had_calls = seats.calls() > 0;
        sleep(PAUSE).await;
    }
}

async fn accept(
    listener: TcpListener,
    api: &Arc<Api>,
    tls: &Arc<dyn Encryption>,
    seats: &Seats,
    threads: &mut Threads,
    conditions: &Conditions,
) -> Infallible {
    // Clients spread their requests over all nodes that answer, and do not repeat a refused write.
    let readiness = async {
        while !api.cluster.facts().is_ready {
            sleep(PAUSE).await;
        }
    };
    _ = timeout(START_TIME_MAX, readiness).await;
    loop {
        // The thread of the connection registers the socket anew.
        let accepted = listener.accept().await.and_then(|(it, from)| Ok((it.into_std()?, from)));
        let accepted =
            accepted.inspect_err(|error| tracing::debug!(%error, "cannot accept an etcd client"));
        let Ok(socket) = accepted else {
            sleep(PAUSE).await;
            continue;
        };
        let has_users = api.cluster.has_users();
        let (api, tls, address) = (Arc::clone(api), Arc::clone(tls), socket.1.ip());
        if seats.admit(address, has_users, &threads.next_runtime(), |seat| {
            connection::run(socket, api, tls, seat, conditions.clone())
        }) {
            tokio::task::yield_now().await;
        }
    }
}
