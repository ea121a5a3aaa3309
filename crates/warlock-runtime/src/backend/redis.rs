//! The backing Redis of the `redis` backend: finds or starts it, configures it, and stops the node
//! when it fails. The store decides which commands it gets.

mod child;
mod error;
mod link;
mod loading;

use std::io::{self, Write as _};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use std::{fs, thread};

use tokio::sync::Notify;
use warlock_client::text_file;
use warlock_resp::text::escape;
use warlock_store::{RedisBackend, RedisFault};
use warlock_wal::{AnchoredPath, IDENTITY_FILE};

use self::child::ChildServer;
pub use self::error::{LinkError, OpenError};
use warlock_settings::{BackendKind, Settings};

use self::link::{Link, Target};
use crate::process::{fatal_entry, log};

/// Exists in the data directory if and only if the node uses the `redis` backend.
const DIRECTORY: &str = "side";
/// In that directory: the address of the last server that this node has emptied.
const ADDRESS_FILE: &str = "address";

/// Also there, if the backing Redis failed soon after the last start.
const PAUSE_FILE: &str = "pause";
/// The next start then waits this long, so that peers see the node as down and do not rely on it.
const PAUSE: Duration = Duration::from_secs(2);

/// Time between two checks of an idle backing Redis.
const INSPECTION: Duration = Duration::from_millis(200);
/// Time between attempts to reach a server that is down, and attempts between two warnings.
const RETRY: Duration = Duration::from_millis(250);
const RETRIES_PER_WARNING: u32 = 40;
/// Time for an orderly shutdown of the node after its backing Redis has failed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// The first fault of this process's backing Redis.
static FAULT: OnceLock<RedisFault> = OnceLock::new();
static FAULTED: Notify = Notify::const_new();

/// Waits until the server at `backend.address` answers, if that is set. Nothing has been started
/// yet, so any signal may end the wait.
pub fn await_server(settings: &Settings, data_dir: Option<&AnchoredPath>) {
    if data_dir.is_some_and(|it| fs::remove_file(path(it).join(PAUSE_FILE)).is_ok()) {
        thread::sleep(PAUSE);
    }
    let backend = &settings.backend;
    let Some(address) = backend.address.as_ref().filter(|_| backend.kind == BackendKind::Redis)
    else {
        return;
    };
    for tries in (0..RETRIES_PER_WARNING).cycle() {
        let Err(error) = Target::of(address).probe() else { return };
        if tries == 0 {
            tracing::warn!(%error, %address, "waiting for the backing Redis (backend.address)");
        }
        thread::sleep(RETRY);
    }
}

/// Delays the next start if this one failed quickly.
pub fn pace(data_dir: &AnchoredPath, lasted: Duration) {
    if lasted < PAUSE {
        // Without the file it only starts sooner.
        let _ = fs::write(data_dir.join(DIRECTORY).join(PAUSE_FILE), "");
    }
}

/// Opens the backing Redis if the node uses one, and monitors it for as long as it is in use.
///
/// # Errors
/// The server is unusable, or the data directory was created for another backend.
pub fn open(
    settings: &Settings,
    data_dir: &AnchoredPath,
) -> Result<Option<Arc<RedisBackend>>, OpenError> {
    let directory = data_dir.join(DIRECTORY);
    let is_wanted = settings.backend.kind == BackendKind::Redis;
    if data_dir.join(IDENTITY_FILE).exists() && directory.exists() != is_wanted {
        return Err(OpenError::OtherBackend { used_redis: !is_wanted });
    }
    if !is_wanted {
        // An unsuccessful first start may have left it.
        let _ = fs::remove_dir_all(&directory);
        return Ok(None);
    }
    let redis = connect(settings, data_dir)
        .and_then(|link| Ok(RedisBackend::open(Box::new(link), give_up)?));
    let redis = redis.map_err(|source| OpenError::Server { server: called(settings), source })?;
    let redis = Arc::new(redis);
    let watched = Arc::downgrade(&redis);
    thread::Builder::new().name("side-watchdog".to_owned()).spawn(move || watch(&watched))?;
    Ok(Some(redis))
}

/// Starts `program` in `directory`, as the backing Redis of a state outside of any node.
///
/// # Errors
/// The server does not start, or is unusable.
pub fn start(program: &str, directory: &AnchoredPath) -> Result<Arc<RedisBackend>, LinkError> {
    Ok(Arc::new(RedisBackend::open(Box::new(connect_child(program, directory)?), give_up)?))
}

/// Like [`open`], for a data directory of the first release, which may move to any backend.
///
/// # Errors
/// As [`open`].
pub fn open_for_migration(
    settings: &Settings,
    data_dir: &AnchoredPath,
) -> Result<Option<Arc<RedisBackend>>, OpenError> {
    if settings.backend.kind == BackendKind::Redis {
        make_directory(data_dir)?;
    } else {
        // An interrupted migration to the back end redis may have left it.
        let _ = fs::remove_dir_all(data_dir.join(DIRECTORY));
    }
    open(settings, data_dir)
}

/// The working directory of the backing Redis.
pub fn path(data_dir: &AnchoredPath) -> AnchoredPath {
    data_dir.join(DIRECTORY)
}

/// Marks a data directory as using the `redis` backend.
pub fn make_directory(data_dir: &AnchoredPath) -> io::Result<AnchoredPath> {
    let directory = data_dir.join(DIRECTORY);
    fs::create_dir_all(&directory)?;
    fs::File::open(data_dir)?.sync_all()?;
    Ok(directory)
}

/// Returns when the backing Redis has failed.
pub async fn fault() -> RedisFault {
    FAULTED.notified().await;
    FAULT.get().expect("it was set before").clone()
}

/// The name of the backing Redis in messages.
pub fn called(settings: &Settings) -> String {
    match &settings.backend.address {
        Some(address) => format!("its backing Redis at backend.address = {address}"),
        None => format!("its backing Redis, backend.program = {}", settings.backend.program),
    }
}

fn connect(settings: &Settings, data_dir: &AnchoredPath) -> Result<Link, LinkError> {
    let directory = make_directory(data_dir)?;
    let Some(address) = &settings.backend.address else {
        return connect_child(&settings.backend.program, &directory);
    };
    let mut target = Target::of(address);
    if let Some(path) = &settings.backend.password_file {
        let password = text_file::read_string(path, warlock_settings::FILE_LENGTH_MAX);
        let password = password.map_err(LinkError::PasswordFile)?;
        target.password = Some(password.trim().to_owned());
    }
    let (mut link, record) = (Link::open(target, None, &directory)?, directory.join(ADDRESS_FILE));
    link.claim(&format!("{}@{}", settings.cluster.name, settings.peer.advertise))?;
    if !fs::read_to_string(&record).is_ok_and(|known| known == *address) {
        link.require_empty()?;
    }
    link.set_up()?;
    fs::write(record, address)?;
    Ok(link)
}

fn connect_child(program: &str, directory: &AnchoredPath) -> Result<Link, LinkError> {
    let (server, target) = ChildServer::start(program, directory)?;
    let mut link = Link::open(target, Some(server), directory)?;
    link.set_up().map(|()| link)
}

fn watch(redis: &Weak<RedisBackend>) {
    loop {
        thread::sleep(INSPECTION);
        let Some(redis) = redis.upgrade() else { return };
        redis.inspect();
    }
}

/// Makes the node shut down, and blocks the calling thread until the process exits.
fn give_up(fault: RedisFault) -> ! {
    let (RedisFault::Lost(reason) | RedisFault::Unfit(reason)) = FAULT.get_or_init(|| fault);
    fatal_entry::report();
    // An offline command has no node to shut down.
    if log::is_started() {
        FAULTED.notify_one();
        thread::sleep(SHUTDOWN_TIMEOUT);
    }
    let _ = writeln!(io::stderr(), "warlockd: the backing Redis has failed: {}", escape(reason));
    std::process::exit(1)
}
