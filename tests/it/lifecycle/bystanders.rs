//! What goes on during a step: clients that are blocked or subscribed, state that expires, and
//! writes.

use std::net::SocketAddr;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use warlock_resp::Value;
use warlock_store::conformance::Draw;
use warlock_store::limits::DATABASES;
use warlock_tests::{Client, PATIENCE, eventually, text};

use super::connection::{Connection, send, words};
use super::dump::SHORT_LIVED;
use super::generator::{draw_item, drawable, on_the_wire};

/// Written to during a step. The databases below it must not change.
pub(super) const BUSY_DB: usize = DATABASES - 3;
const EXPIRING_DB: usize = DATABASES - 2;
const BLOCKING_DB: usize = DATABASES - 1;

/// What a client sends, what another one sends to wake it, and a part of what it then receives.
const CLIENTS: [[&str; 3]; 10] = [
    ["BLPOP list 0", "RPUSH list woken", "woken"],
    ["BZPOPMIN sorted 0", "ZADD sorted 1 woken", "woken"],
    ["XREAD BLOCK 0 STREAMS stream $", "XADD stream * woken 1", "woken"],
    ["XREADGROUP GROUP group me BLOCK 0 STREAMS jobs >", "XADD jobs * woken 1", "woken"],
    [
        "LOCK.ACQUIRE short-lived:held next PX 1 BLOCK 0",
        "LOCK.FORCE short-lived:held test",
        "token",
    ],
    ["SUBSCRIBE channel", "PUBLISH channel woken", "woken"],
    ["PSUBSCRIBE pattern*", "PUBLISH pattern1 woken", "woken"],
    ["SSUBSCRIBE shard", "SPUBLISH shard woken", "woken"],
    ["ETCD.SUBSCRIBE", "ETCD.TXN PUT woken 1", "__etcd__"],
    ["CLIENT TRACKING ON BCAST PREFIX tracked", "SET tracked 1", "invalidate"],
];
/// So many of them, from the first, get no reply until they are woken.
const BLOCKED: usize = 5;

/// One blocked or subscribed client of each kind.
pub(super) struct Listeners(Vec<Client>);

impl Listeners {
    /// Connects them to a node, and waits until they are part of the state.
    pub(super) fn start(address: SocketAddr) -> Self {
        let mut node = Connection::new(address);
        node.select(BLOCKING_DB);
        eventually("all clients are blocked or subscribed", || {
            await_no_blocked_clients(&mut node);
            let setup = [
                "FLUSHDB",
                "WATCH absent",
                "XGROUP CREATE jobs group $ MKSTREAM",
                "LOCK.FORCE short-lived:held test",
                "LOCK.ACQUIRE short-lived:held first PX 86400000",
            ];
            node.pipeline(&setup.map(words));
            let clients = CLIENTS.iter().enumerate().map(|(index, [request, ..])| {
                let mut client = Client::connect(address).map_err(|error| error.to_string())?;
                client.set_timeout(PATIENCE);
                send(
                    &mut client,
                    &["HELLO 3", &format!("SELECT {BLOCKING_DB}"), request].map(words),
                )?;
                for _ in 0..if index < BLOCKED { 2 } else { 3 } {
                    let reply = text(&client.receive().map_err(|lost| lost.to_string())?);
                    (!reply.starts_with('-')).then_some(()).ok_or(reply)?;
                }
                Ok(client)
            });
            let clients = clients.collect::<Result<Vec<_>, String>>()?;
            // Each write takes a slot, in which the requests above get their turn.
            let is_blocked = (0..200).any(|_| {
                node.call("DEL nothing");
                blocked_clients(&mut node) == BLOCKED
            });
            is_blocked.then_some(Self(clients)).ok_or_else(|| "some are not blocked".to_owned())
        })
    }

    /// Wakes the clients through a node. Each must get its data, or learn that it was dropped,
    /// which also happens when the master does not hear its node in time. Says how many got it.
    pub(super) fn wake(self, address: SocketAddr) -> usize {
        let mut node = Connection::new(address);
        node.select(BLOCKING_DB);
        let woken = self.0.into_iter().zip(CLIENTS).map(|(mut client, [request, wake, part])| {
            node.call(wake);
            match client.receive() {
                Ok(Value::Error(_)) => false,
                Ok(Value::Integer(_token)) if part == "token" => true,
                Ok(reply) if text(&reply).contains(part) => true,
                Ok(reply) => panic!("{request}: {reply:?}"),
                Err(lost) => {
                    assert!(client.call(&["PING"]).is_err(), "{request} was forgotten: {lost}");
                    false
                }
            }
        });
        woken.filter(|is_woken| *is_woken).count()
    }

    /// For clients whose node has restarted: checks that the cluster forgets them.
    pub(super) fn expect_forgotten(self, address: SocketAddr) {
        let mut node = Connection::new(address);
        node.select(BLOCKING_DB);
        await_no_blocked_clients(&mut node);
        node.call("RPUSH list kept");
        assert_eq!(text(&node.call("LINDEX list 0")), "kept");
        assert_eq!(text(&node.call("PUBLISH channel unheard")), "0");
        drop(self);
    }

    /// How many there are.
    pub(super) const COUNT: usize = CLIENTS.len();
}

fn blocked_clients(node: &mut Connection) -> usize {
    let info = text(&node.call("INFO clients"));
    let count = info.lines().find_map(|line| line.strip_prefix("cluster_blocked_clients:"));
    count.and_then(|count| count.parse().ok()).expect("INFO counts blocked clients")
}

fn await_no_blocked_clients(node: &mut Connection) {
    eventually("the cluster forgets clients that are gone", || match blocked_clients(node) {
        0 => Ok(()),
        count => Err(format!("{count} are blocked")),
    });
}

/// Writes a key, a field, a lock and a session that expire about when a step ends.
pub(super) fn write_expiring(node: &mut Connection, ttl_ms: usize) {
    node.select(EXPIRING_DB);
    let session = text(&node.call(&format!("SESSION.OPEN {ttl_ms} NAME {SHORT_LIVED}")));
    let lines = [
        format!("SET key value PX {ttl_ms}"),
        format!("HSETEX hash PX {ttl_ms} FIELDS 1 field value"),
        format!("SET of-session value SESSION {session}"),
        format!("LOCK.ACQUIRE {SHORT_LIVED}ttl owner PX {ttl_ms}"),
        format!("LOCK.ACQUIRE {SHORT_LIVED}session owner SESSION {session}"),
    ];
    // The back end redis refuses the field, and on a slow machine the session may be over.
    node.pipeline(&lines.map(|line| words(&line)));
}

/// Waits until a node has removed all of that.
pub(super) fn await_expiry(node: &mut Connection) {
    node.select(EXPIRING_DB);
    eventually("keys, fields, locks and sessions expire", || {
        let locks = text(&node.call(&format!("LOCK.LIST {SHORT_LIVED}[st]*")));
        let keyspace = text(&node.call("INFO keyspace"));
        let is_gone = locks == "[]" && !keyspace.contains(&format!("db{EXPIRING_DB}:"));
        is_gone.then_some(()).ok_or(format!("{locks} {keyspace}"))
    });
}

/// Sends random writes to [`BUSY_DB`] while `step` runs, whatever becomes of them.
pub(super) fn while_writing<T>(address: SocketAddr, seed: u64, step: impl FnOnce() -> T) -> T {
    let specs = drawable(|spec| !["flushall", "swapdb", "move", "copy"].contains(&spec.name));
    let (mut node, mut draw) = (Connection::new(address), Draw(seed));
    node.select(BUSY_DB);
    // The writer ends when the sender is dropped, also by a panic.
    let (running, ended) = channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            while ended.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout) {
                let items = (0..5).map(|_| on_the_wire(&draw_item(&mut draw, &specs)));
                drop(node.attempt(&items.flatten().collect::<Vec<_>>()));
            }
        });
        let _running = running;
        step()
    })
}
