//! Connects to a host name, for clients, nodes and tools.
//!
//! The look-up does not count towards the time for a connection, and the addresses are tried side
//! by side. A name keeps its last addresses while look-ups are slow or fail, because the error does
//! not tell a name that is gone from name servers that are down.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, thread};

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::connection::Alarm;
use crate::limits::MEMBERS_MAX;
use crate::login::address::is_socket_path;

/// How long an address is tried before the next one is tried as well, and how long a look-up may
/// take before the last addresses are used.
const HEAD_START_MAX: Duration = Duration::from_millis(250);

/// The names that a process remembers.
const NAMES_MAX: usize = 1024;

static NAMES: Mutex<BTreeMap<String, Name>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Name {
    /// The result of the last successful look-up.
    addresses: Vec<SocketAddr>,
    /// The one of them that has last accepted a connection.
    favourite: Option<SocketAddr>,
    /// The latest look-up.
    look_up: Option<LookUp>,
}

#[derive(Clone)]
struct LookUp {
    began: Instant,
    /// The error of the look-up. The channel is open while the look-up runs.
    error: watch::Receiver<Option<String>>,
}

fn names() -> MutexGuard<'static, BTreeMap<String, Name>> {
    NAMES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The addresses of `HOST:PORT`. Callers share one look-up, which `resolve` does on a thread.
async fn addresses(
    name: &str,
    resolve: fn(&str) -> io::Result<Vec<SocketAddr>>,
) -> io::Result<Vec<SocketAddr>> {
    let (look_up, is_known) = look_up(name, resolve);
    let mut why = None;
    match look_up {
        Ok(LookUp { began, mut error }) => {
            tokio::select! {
                _ended = error.wait_for(|_| false) => {}
                () = sleep_until(began + HEAD_START_MAX), if is_known => {}
            }
            why.clone_from(&error.borrow());
        }
        Err(error) => why = Some(error.to_string()),
    }
    let known = names().get(name).map(|it| it.addresses.clone()).filter(|it| !it.is_empty());
    known.ok_or_else(|| io::Error::other(why.as_deref().unwrap_or("its name has no address")))
}

/// Looks a name up in the background unless it is known, so that it has addresses when its name
/// servers are down later.
pub(crate) fn prefetch(node: &str) {
    let is_known = names().get(node).is_some_and(|it| !it.addresses.is_empty());
    if !is_known && !is_socket_path(node) && node.parse::<SocketAddr>().is_err() {
        let _in_the_background = look_up(node, ask_system);
    }
}

/// The look-up that runs, or a new one, and whether the name has addresses already.
fn look_up(
    name: &str,
    resolve: fn(&str) -> io::Result<Vec<SocketAddr>>,
) -> (io::Result<LookUp>, bool) {
    let mut all = names();
    if all.len() >= NAMES_MAX && !all.contains_key(name) {
        all.pop_first();
    }
    let entry = all.entry(name.to_owned()).or_default();
    let running = entry.look_up.take().filter(|it| it.error.has_changed().is_ok());
    let look_up = running.map_or_else(|| begin(name.to_owned(), resolve), Ok);
    entry.look_up = look_up.as_ref().ok().cloned();
    (look_up, !entry.addresses.is_empty())
}

fn begin(name: String, resolve: fn(&str) -> io::Result<Vec<SocketAddr>>) -> io::Result<LookUp> {
    let (error, receiver) = watch::channel(None);
    thread::Builder::new().name("look-up".to_owned()).spawn(move || match resolve(&name) {
        Ok(found) => names().entry(name).or_default().addresses = found,
        Err(failure) => _ = error.send_replace(Some(failure.to_string())),
    })?;
    Ok(LookUp { began: Instant::now(), error: receiver })
}

fn ask_system(name: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(name.to_socket_addrs()?.take(MEMBERS_MAX).collect())
}

/// Connects to `HOST:PORT`. Each of its addresses has `patience`.
///
/// # Errors
/// If no address accepts. The kind is `TimedOut` if one of them is silent.
pub async fn connect(name: &str, patience: Duration) -> io::Result<TcpStream> {
    let open = |address: SocketAddr| async move {
        let connected = timeout(patience, TcpStream::connect(address)).await;
        connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    };
    if let Ok(address) = name.parse() {
        return open(address).await;
    }
    let mut addresses = addresses(name, ask_system).await?;
    let favourite = names().get(name).and_then(|it| it.favourite);
    addresses.sort_by_key(|it| Some(*it) != favourite);
    let stream = first_success(addresses, patience, open).await.map_err(|errors| {
        let worst = errors.into_iter().max_by_key(|it| it.kind() == io::ErrorKind::TimedOut);
        worst.unwrap_or_else(|| io::ErrorKind::Interrupted.into())
    })?;
    names().entry(name.to_owned()).and_modify(|it| it.favourite = stream.peer_addr().ok());
    Ok(stream)
}

/// The first success of `open` at an address of `node`, which may name several nodes. One that
/// hangs still accepts connections, so `open` includes the greeting. Each `turn` begins at another
/// address, so that a client can leave a node that greets but does not serve.
pub(crate) async fn open_any<T, F>(
    node: &str,
    turn: u64,
    (alarm, patience): (&Alarm, Duration),
    open: impl Fn(Option<SocketAddr>) -> F,
) -> Result<T, String>
where
    T: Send + 'static,
    F: Future<Output = Result<T, String>> + Send + 'static,
{
    if is_socket_path(node) || node.parse::<SocketAddr>().is_ok() {
        return open(None).await;
    }
    let silence = format!("no answer within {patience:?}");
    let found = alarm.watch(Instant::now() + patience, addresses(node, ask_system), &silence);
    let mut addresses = found.await?.map_err(|it| it.to_string())?;
    let first = usize::try_from(turn).unwrap_or(0) % addresses.len();
    addresses.rotate_left(first);
    first_success(addresses, patience, |it| open(Some(it))).await.map_err(|reasons| {
        // What a node has said tells more than an address at which nothing listens.
        let reason = reasons.into_iter().min_by_key(|it| it.contains("(os error "));
        reason.unwrap_or_else(|| "the attempt was cancelled".to_owned())
    })
}

async fn first_success<T, E, F>(
    addresses: Vec<SocketAddr>,
    patience: Duration,
    open: impl Fn(SocketAddr) -> F,
) -> Result<T, Vec<E>>
where
    T: Send + 'static,
    E: Send + 'static,
    F: Future<Output = Result<T, E>> + Send + 'static,
{
    let (mut untried, mut attempts) = (addresses.into_iter(), JoinSet::new());
    let mut errors = Vec::new();
    loop {
        if let Some(address) = untried.next() {
            attempts.spawn(open(address));
        }
        tokio::select! {
            ended = attempts.join_next() => match ended {
                Some(Ok(Ok(opened))) => return Ok(opened),
                Some(failed) => errors.extend(failed.ok().and_then(Result::err)),
                None => return Err(errors),
            },
            () = sleep(HEAD_START_MAX.min(patience / 2)), if untried.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn a_name_keeps_its_addresses_while_its_servers_fail_or_hang() {
        static ANSWER: Barrier = Barrier::new(2);
        const OLD: ([u8; 4], u16) = ([192, 0, 2, 1], 1);
        const NEW: ([u8; 4], u16) = ([192, 0, 2, 2], 1);
        let (name, fails) = ("kept.test:1", |_: &str| Err(io::Error::other("Try again")));
        assert_eq!(addresses(name, fails).await.unwrap_err().to_string(), "Try again");
        assert_eq!(addresses(name, |_| Ok(vec![OLD.into()])).await.unwrap(), [OLD.into()]);
        assert_eq!(addresses(name, fails).await.unwrap(), [OLD.into()]);
        let mut look_up = names()[name].look_up.clone().unwrap().error;
        look_up.wait_for(|_| false).await.unwrap_err();
        let hangs = |_: &str| {
            ANSWER.wait();
            Ok(vec![NEW.into()])
        };
        for _ in 0..2 {
            assert_eq!(addresses(name, hangs).await.unwrap(), [OLD.into()]);
        }
        let mut look_up = names()[name].look_up.clone().unwrap().error;
        ANSWER.wait();
        look_up.wait_for(|_| false).await.unwrap_err();
        assert_eq!(addresses(name, fails).await.unwrap(), [NEW.into()]);
        let mut look_up = names()[name].look_up.clone().unwrap().error;
        look_up.wait_for(|_| false).await.unwrap_err();
        _ = addresses(name, |_| Err(io::Error::other("Name or service not known"))).await;
        assert_eq!(addresses(name, fails).await.unwrap(), [NEW.into()]);
    }
}
