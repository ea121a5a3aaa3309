//! Serves HTTP connections, and guards the routes against foreign pages (G4) and against requests
//! that are too many, too large or too slow (G5).
//!
//! Everything here runs on one thread. A connection is one task, which `table` admits and
//! `connection` drives. Each request passes `front`, the only middleware.

mod body;
mod connection;
mod front;
mod limits;
mod pages;
mod refusal;
mod sites;
mod statistics;
mod stream;
mod table;
mod wording;

#[cfg(test)]
mod tests;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::sync::watch;
use warlock_bridge::auth::Gateway;
use warlock_bridge::link::{App, AppPort};
use warlock_bridge::listener::{Encryption, Stage};

use self::connection::Responder;
use self::front::Front;
pub use self::limits::Limits;
pub use self::pages::serve_pages;
use self::sites::Sites;
pub use self::statistics::{Statistics, Times};
use self::table::ConnectionTable;
pub use self::wording::Wording;
use crate::routes::Application;
use crate::{feeds, logins, routes};

/// How long to wait after an error that the next `accept` would meet again.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// What the node does for the connections of its gateway.
pub trait Site: Send + Sync + 'static {
    /// Whether the node takes a request now that comes with or without TLS.
    fn standing(&self, is_tls: bool) -> Standing;

    /// Whether the command with these words may renew a lease, and does not wait for a lock.
    fn may_renew(_words: &[impl AsRef<[u8]>]) -> bool {
        false
    }

    /// Tells the node that a renewal has arrived, and is on its way until the result is dropped.
    fn announce_renewal(&self) -> impl Send {}

    /// The id of the node's cluster, once it has one.
    fn cluster(&self) -> Option<String> {
        None
    }

    /// The app that has this host name.
    fn app(&self, _host: &str) -> Option<Arc<App>> {
        None
    }

    /// Whether an app had this host name, and is offline or removed.
    fn is_of_former_app(&self, _host: &str) -> bool {
        false
    }

    /// Whether the node announces this name as its own.
    fn is_announced(&self, _host: &str) -> bool {
        false
    }
}

/// Whether a node takes a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It does.
    Open,
    /// It is still reading its disk.
    Starting,
    /// The replicated setting of this name requires TLS.
    NeedsTls(&'static str),
}

/// The settings of [`serve`].
#[derive(Debug)]
pub struct Options {
    /// The id of the node, which every response names.
    pub node: u16,
    /// The names allowed in `Host`, besides IP addresses and `localhost`. `*` stands for any name,
    /// and `*.example.com` for any below that domain.
    pub hosts: Vec<String>,
    /// The other origins whose pages may send requests, with the same wildcards.
    pub origins: Vec<String>,
    /// The applications that have their own format for errors.
    pub wordings: Vec<Wording>,
    /// The limits on connections and requests.
    pub limits: Limits,
    /// Where it counts, and its budget of memory.
    pub statistics: Arc<Statistics>,
}

/// The routes for each kind of request.
#[derive(Debug, Default)]
pub struct Routers {
    /// For requests that have nothing to do with an app.
    pub own: Router,
    /// For requests to the host of an app: the API and its files.
    pub of_apps: Router,
    /// For requests that a page of an app sends to another name of the gateway: only the API, so
    /// that no stored file is served from the origin of the console (G4).
    pub of_app_pages: Router,
}

/// The gateway's own routes, those of `applications`, and the `files` under the host of an app.
pub fn routers(
    gateway: Gateway,
    applications: Vec<Application>,
    files: Router<Gateway>,
) -> Routers {
    let core = routes::router().merge(feeds::router());
    let for_apps = applications.iter().filter(|it| it.is_for_apps);
    let api = for_apps.fold(core.clone(), |all, it| all.merge(it.router.clone()));
    let own = routes::with_description(core.merge(logins::routes()), applications);
    Routers {
        own: own.with_state(gateway.clone()).merge(crate::console::router()),
        of_apps: api.clone().merge(files).with_state(gateway.clone()),
        of_app_pages: api.with_state(gateway),
    }
}

/// Serves `routers` until the gateway has stopped. It needs a runtime with a single thread.
pub async fn serve<S: Site>(
    listener: TcpListener,
    of_app: Option<(TcpListener, AppPort)>,
    site: Arc<S>,
    encryption: Arc<dyn Encryption>,
    routers: Routers,
    options: Options,
    mut stage: watch::Receiver<Stage>,
) {
    let Options { node, hosts, origins, wordings, limits, statistics } = options;
    let table = ConnectionTable::new(limits, statistics);
    let front = Arc::new(Front::new(node, site, routers, Sites::new(hosts, origins), wordings));
    let accept_for_app = async {
        let Some((listener, port)) = of_app else { return pending().await };
        accept(listener, Some(port), &table, &front, &encryption).await;
    };
    tokio::select! {
        () = accept(listener, None, &table, &front, &encryption) => {}
        () = accept_for_app => {}
        _ = stage.wait_for(|stage| *stage != Stage::Serving) => {}
    }
    table.stop();
    tokio::select! {
        () = table.emptied() => {}
        _ = stage.wait_for(|stage| *stage == Stage::Stopped) => {}
    }
}

/// Never returns: no error of one connection, and no lack of files, ends the server.
async fn accept<R: Responder>(
    listener: TcpListener,
    port: Option<AppPort>,
    table: &Arc<ConnectionTable>,
    front: &Arc<R>,
    encryption: &Arc<dyn Encryption>,
) {
    // Accepted sockets inherit it. Without it, slow downloads only give way sooner.
    _ = SockRef::from(&listener).set_tcp_notsent_lowat(limits::UNSENT_BYTES);
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                let (port, front) = (port.clone(), Arc::clone(front));
                let made_room = table.admit(address.ip(), |seat| {
                    connection::run(stream, address, port, seat, front, Arc::clone(encryption))
                });
                if made_room {
                    // The connection that gave way closes its socket when its task runs.
                    tokio::task::yield_now().await;
                }
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept an HTTP connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
