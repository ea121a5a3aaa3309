//! What the gateway and the etcd API both need: a thread, and connections to the I/O workers.

use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::thread::JoinHandle;

use tokio::runtime::Runtime;
use tokio::sync::watch;
use warlock_bridge::listener::Stage;
use warlock_gateway::Peer;
use warlock_node::Shared;
use warlock_node::client::{Origin, user_without_password};

use crate::process::clock;
use crate::resp::{BACKLOG, Relay};
use crate::tls::certificate_of;

/// The thread of an API. Dropping it closes all connections.
pub struct ApiThread {
    stage: watch::Sender<Stage>,
    thread: Option<JoinHandle<()>>,
}

impl ApiThread {
    pub(super) fn start<F: Future<Output = ()> + Send + 'static>(
        name: &str,
        runtime: Runtime,
        serve: impl FnOnce(watch::Receiver<Stage>) -> F,
    ) -> io::Result<Self> {
        let (stage, stages) = watch::channel(Stage::Serving);
        let (thread, serve) = (std::thread::Builder::new().name(name.into()), serve(stages));
        Ok(Self { stage, thread: Some(thread.spawn(move || runtime.block_on(serve))?) })
    }

    /// Closes the port and the idle connections, and ends streams. Running requests go on.
    pub fn stop(&self) {
        self.stage.send_replace(Stage::Stopping);
    }

    /// After [`Self::stop`], whether a request still runs.
    pub fn is_running(&self) -> bool {
        !self.stage.is_closed()
    }
}

impl Drop for ApiThread {
    fn drop(&mut self) {
        self.stage.send_replace(Stage::Stopped);
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread of the gateway or the etcd API panicked");
        }
    }
}

pub(super) fn adopt(
    listener: TcpListener,
    runtime: &Runtime,
) -> io::Result<tokio::net::TcpListener> {
    listener.set_nonblocking(true)?;
    rustix::net::listen(&listener, BACKLOG)?;
    let _entered = runtime.enter();
    tokio::net::TcpListener::from_std(listener)
}

/// A connection to the node on behalf of a client.
pub(super) fn connect(relay: &Relay, peer: &Peer) -> io::Result<UnixStream> {
    relay.connect(peer.address, origin_of(peer))
}

/// The user of a client that shows no password or token.
pub(super) fn user_of(shared: &Shared, peer: &Peer) -> String {
    user_without_password(origin_of(peer), &shared.store, clock::now())
}

fn origin_of(peer: &Peer) -> Origin {
    let app_user = peer.app.as_ref().map(|app| app.user.clone());
    Origin {
        is_local: peer.is_local,
        is_tls: peer.is_tls,
        certificate: certificate_of(peer),
        app_user,
        ..Origin::default()
    }
}
