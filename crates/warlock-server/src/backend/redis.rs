//! The side server of the back end `redis`: finding or starting it, setting it up, and what the
//! node does when it fails. What it is told to do is the business of the store.

mod link;
mod own;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use std::{fs, thread};

use tokio::sync::Notify;
use warlock_store::{RedisBackend, RedisFault};
use warlock_wal::IDENTITY_FILE;

use self::link::{Link, Target};
use self::own::OwnServer;
use crate::settings::{BackendKind, Settings};

/// In the data directory of a node of the kind `redis`, and of no other.
const DIRECTORY: &str = "side";
/// In that: the address of the server that this node has emptied last.
const ADDRESS_FILE: &str = "address";

/// There too, if the side server has failed soon after the last start.
const PAUSE_FILE: &str = "pause";
/// For so long the next start waits then. Peers see that the node is down, and do not count on it.
const PAUSE: Duration = Duration::from_secs(2);

/// How often an idle side server is looked at.
const INSPECTION: Duration = Duration::from_millis(200);
/// How often one that is not there is tried, and after how many tries the log says that again.
const RETRY: Duration = Duration::from_millis(250);
const RETRIES_UNSAID: u32 = 40;
/// For how long a node may take to end in order, once its side server has failed.
const END_PATIENCE: Duration = Duration::from_secs(30);

/// The first thing that has gone wrong with the side server of this process.
static FAULT: OnceLock<RedisFault> = OnceLock::new();
static FAULTED: Notify = Notify::const_new();

/// Returns when the side server that the settings name answers, if they name one. Nothing has been
/// begun yet, so any signal may end the wait.
pub(crate) fn await_server(settings: &Settings) {
    if fs::remove_file(settings.data_dir.join(DIRECTORY).join(PAUSE_FILE)).is_ok() {
        thread::sleep(PAUSE);
    }
    let backend = &settings.backend;
    let Some(address) = backend.address.as_ref().filter(|_| backend.kind == BackendKind::Redis)
    else {
        return;
    };
    for tries in (0..RETRIES_UNSAID).cycle() {
        let Err(error) = Target::of(address).probe() else { return };
        if tries == 0 {
            tracing::warn!(%error, %address, "waiting for the side server (backend.address)");
        }
        thread::sleep(RETRY);
    }
}

/// Has the next start wait a moment, if this one has lasted hardly longer.
pub(crate) fn pace(settings: &Settings, lasted: Duration) {
    if lasted < PAUSE {
        // Without the file it only starts sooner.
        let _ = fs::write(settings.data_dir.join(DIRECTORY).join(PAUSE_FILE), "");
    }
}

/// The side server, if the node is of that kind. It is watched for as long as it is used.
///
/// # Errors
/// What is wrong with it or with the data directory, and what to do.
pub(crate) fn open(settings: &Settings) -> Result<Option<Arc<RedisBackend>>, String> {
    let directory = settings.data_dir.join(DIRECTORY);
    let is_wanted = settings.backend.kind == BackendKind::Redis;
    if settings.data_dir.join(IDENTITY_FILE).exists() && directory.exists() != is_wanted {
        let was = if is_wanted { "another back end" } else { "the back end redis" };
        return Err(format!(
            "it belongs to a cluster with {was}. All nodes use redis or none: set backend.kind to \
             what it was, or move this directory aside to join or begin a cluster with an empty one"
        ));
    }
    if !is_wanted {
        // A first start has left it that came to nothing.
        let _ = fs::remove_dir_all(&directory);
        return Ok(None);
    }
    let side = connect(settings).and_then(|link| RedisBackend::open(Box::new(link), give_up));
    let side = Arc::new(side.map_err(|error| format!("{}: {error}", called(settings)))?);
    let watched = Arc::downgrade(&side);
    let watchdog = thread::Builder::new().name("side-watchdog".to_owned());
    watchdog.spawn(move || watch(&watched)).map_err(|error| error.to_string())?;
    Ok(Some(side))
}

/// The same for a data directory of the first release, which may take any back end.
///
/// # Errors
/// As [`open`].
pub(crate) fn open_for_migration(settings: &Settings) -> Result<Option<Arc<RedisBackend>>, String> {
    if settings.backend.kind == BackendKind::Redis {
        make_directory(&settings.data_dir).map_err(|error| error.to_string())?;
    } else {
        // An interrupted migration to the back end redis may have left it.
        let _ = fs::remove_dir_all(settings.data_dir.join(DIRECTORY));
    }
    open(settings)
}

/// Has a data directory be one of the kind `redis`.
pub(crate) fn make_directory(data_dir: &Path) -> io::Result<PathBuf> {
    let directory = data_dir.join(DIRECTORY);
    fs::create_dir_all(&directory)?;
    fs::File::open(data_dir)?.sync_all()?;
    Ok(directory)
}

/// Returns when the side server has failed.
pub(crate) async fn fault() -> RedisFault {
    FAULTED.notified().await;
    FAULT.get().expect("it was set before").clone()
}

/// How messages name the side server.
pub(crate) fn called(settings: &Settings) -> String {
    match &settings.backend.address {
        Some(address) => format!("its side server at backend.address = {address}"),
        None => format!("its side server, backend.program = {}", settings.backend.program),
    }
}

fn connect(settings: &Settings) -> io::Result<Link> {
    let directory = make_directory(&settings.data_dir)?;
    let Some(address) = &settings.backend.address else {
        let (server, target) = OwnServer::start(&settings.backend.program, &directory)?;
        let mut link = Link::open(target, Some(server))?;
        return link.set_up().map(|()| link);
    };
    let mut target = Target::of(address);
    if let Some(path) = &settings.backend.password_file {
        let unread = |error| io::Error::other(format!("backend.password_file: {error}"));
        target.password = Some(fs::read_to_string(path).map_err(unread)?.trim().to_owned());
    }
    let (mut link, record) = (Link::open(target, None)?, directory.join(ADDRESS_FILE));
    link.claim(&format!("{}@{}", settings.cluster.name, settings.peer.advertise))?;
    if !fs::read_to_string(&record).is_ok_and(|known| known == *address) {
        link.refuse_data_of_others()?;
    }
    link.set_up()?;
    fs::write(record, address).map(|()| link)
}

fn watch(side: &Weak<RedisBackend>) {
    loop {
        thread::sleep(INSPECTION);
        let Some(side) = side.upgrade() else { return };
        side.inspect();
    }
}

/// Has the node end, and keeps this thread from going on meanwhile.
fn give_up(fault: RedisFault) -> ! {
    let (RedisFault::Lost(reason) | RedisFault::Unfit(reason)) = FAULT.get_or_init(|| fault);
    FAULTED.notify_one();
    thread::sleep(END_PATIENCE);
    let _ = writeln!(io::stderr(), "warlockd: the side server has failed: {reason}");
    std::process::exit(1)
}

#[cfg(test)]
mod tests;
