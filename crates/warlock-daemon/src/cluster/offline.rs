//! What `restore`, `recover` and `migrate` share. They work on the directory of a stopped node.

use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

use warlock_paxos::NodeId;
use warlock_runtime::backend::{lsm, redis};
use warlock_runtime::keyring::Keyring;
use warlock_runtime::peer::{self, Callers, Chains, Credentials};
use warlock_runtime::process::clock;
use warlock_runtime::tls::Current;
use warlock_runtime::tls::files::FileError;
use warlock_settings::{ClusterStart, Settings};
use warlock_wal::{AnchoredPath, Claim, ClusterKey, Rivals};

use super::directory::DirectoryError;

/// What the nodes need that join a cluster which was made from a secured one.
pub(super) const NEW_TOKENS: &str = "Earlier join tokens are void. If the cluster is protected or \
                                     secured, each node that joins needs one from `warlock-admin \
                                     token create` in its cluster.token_file.\n";

/// Why a command did not finish. `R` has the reasons for which the command refuses to act.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OfflineError<R> {
    #[error("{0}")]
    Refused(R),
    #[error("data_dir = {}: {}", .0.display(), .1)]
    Directory(PathBuf, DirectoryError),
    #[error("cannot listen on peer.listen = {}: {}; {}", .0, .1, listen_remedy(.1))]
    Listen(SocketAddr, io::Error),
    #[error(transparent)]
    Certificate(#[from] FileError),
    #[error("cannot start a runtime: {0}")]
    Runtime(io::Error),
}

fn listen_remedy(error: &io::Error) -> &'static str {
    let is_taken = error.kind() == io::ErrorKind::AddrInUse;
    if is_taken { "stop whatever runs there" } else { "run this where the node runs" }
}

/// Attributes an error to the data directory.
pub(super) trait InDirectory<T> {
    fn in_directory<R>(self, settings: &Settings) -> Result<T, OfflineError<R>>;
}

impl<T, E: Into<DirectoryError>> InDirectory<T> for Result<T, E> {
    fn in_directory<R>(self, settings: &Settings) -> Result<T, OfflineError<R>> {
        self.map_err(|error| OfflineError::Directory(settings.data_dir.clone(), error.into()))
    }
}

pub(super) fn block_on<T, R>(future: impl Future<Output = T>) -> Result<T, OfflineError<R>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    Ok(runtime.map_err(OfflineError::Runtime)?.block_on(future))
}

/// The credentials of the stopped node, whose identity file has `key`.
pub(super) fn credentials<R>(
    settings: &Settings,
    data_dir: &AnchoredPath,
    key: Option<&ClusterKey>,
) -> Result<Credentials, OfflineError<R>> {
    let keyring = Keyring::open(data_dir, key.map(|it| it.id)).in_directory(settings)?;
    let chains = Chains::of(&Current::of_files(&settings.tls)?);
    Ok(Credentials::new(keyring, move || chains.clone()))
}

/// Listens at the node's peer address for running nodes that dial it.
pub(super) async fn await_callers<R>(
    settings: &Settings,
    data_dir: &AnchoredPath,
    key: Option<&ClusterKey>,
) -> Result<Callers, OfflineError<R>> {
    let address = settings.peer.listen;
    let listener = tokio::net::TcpListener::bind(address).await;
    let listener = listener.map_err(|error| OfflineError::Listen(address, error))?;
    Ok(peer::await_callers(&listener, &credentials(settings, data_dir, key)?, key, None).await)
}

/// The claim of a cluster that starts now from the state of another one.
pub(super) fn claim_against(rivals: Rivals) -> Claim {
    Claim { rivals, since_micros: clock::wall().date_micros() }
}

/// Tells the operator how to grow the new one-node cluster. It names the data directory, because a
/// systemd unit may pass the node another one than its settings file has.
pub(super) fn next_steps(settings: &Settings, node: NodeId) -> String {
    let (address, name) = (&settings.peer.advertise, &settings.cluster.name);
    let mut text = format!(
        "{node} is a new cluster of one node, named {name:?}. Its data is in {}.\nThe node must \
         run with this data_dir.\nStart it before any other node; its settings may \
         stay as they are.\nThen have the others join, each with an EMPTY data directory:\n  \
         warlockd --config FILE --join {address}\n",
        settings.data_dir.display()
    );
    if matches!(settings.cluster.start, ClusterStart::Join { address: None, .. }) {
        text += "or, if `warlock-admin init` or `join` has set up this machine, run `sudo \
                 warlock-admin init` here. It starts the node, and prints the command for the \
                 others.\n";
    }
    if !settings.cluster.initial_members.is_empty() {
        text += &format!(
            "or with cluster.start = \"join\" and cluster.join = {address:?} instead of \
             cluster.initial_members, which would bootstrap another cluster.\n"
        );
    }
    text
}

/// Gives the files to the owner of the directory, since the command may run as root and the node
/// does not. If this fails, the node reports at its start what it cannot read.
pub(super) fn give_to_owner(directory: &Path) {
    let Ok(owner) = fs::metadata(directory).map(|it| (it.uid(), it.gid())) else { return };
    let Ok(files) = fs::read_dir(directory) else { return };
    for file in files.flatten() {
        let _ = lchown(file.path(), Some(owner.0), Some(owner.1));
        if file.file_type().is_ok_and(|kind| kind.is_dir()) && file.file_name() != "lost+found" {
            give_to_owner(&file.path());
        }
    }
}

/// Gives the files of the backend in a data directory to their owner when it is dropped. Opening a
/// backend creates files, even for a command that changes no data.
#[derive(Debug)]
pub(super) struct BackendOwnership(pub(super) AnchoredPath);

impl Drop for BackendOwnership {
    fn drop(&mut self) {
        give_to_owner(&lsm::path(&self.0));
        give_to_owner(&redis::path(&self.0));
    }
}

/// A number of keys, with its noun.
pub(super) fn keys(count: u64) -> String {
    format!("{count} key{}", if count == 1 { "" } else { "s" })
}
