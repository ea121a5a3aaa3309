//! Clients of the etcd API: the simulator's writers and readers over gRPC, and watch streams.

mod calls;
mod grpc;
mod watcher;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tokio::time::sleep;
use warlock_checkers::actors::etcd::{ALL_KEYS, Calls, Operands, Request};
use warlock_checkers::check::{TtlBound, judge_etcd};
use warlock_checkers::random::Random;
use warlock_etcd_messages::AuthenticateRequest;
use warlock_resp::Value;

use self::grpc::{Channel, Status, UNAVAILABLE};
use self::watcher::Watcher;
use super::arena::Arena;
use super::endpoints::Endpoints;
use super::meter::Meter;
use super::shortage::Shortage;
use crate::audience::RATE_ERROR_PPM;

const USERS: [&str; 3] = ["etcd-1", "etcd-2", "etcd-3"];
const PASSWORD: &str = "secret";

/// The mean pause between two calls of a client, and before a new connection.
const THINK: Duration = Duration::from_millis(80);

/// How errors end after which a request has had no effect.
const REFUSALS: [&str; 6] = [
    "no leader",
    "too many requests",
    "database space exceeded",
    "invalid auth token",
    "requested lease not found",
    "required revision has been compacted",
];

/// The clients, each on a thread of its own. They end with the load.
#[derive(Debug)]
pub(super) struct EtcdClients {
    stage: Arc<Stage>,
    threads: Vec<JoinHandle<()>>,
}

/// What the clients of etcd got, all of which was judged.
#[derive(Clone, Copy, Debug, Default)]
pub struct EtcdTally {
    /// Revisions that were replayed on the model.
    pub revisions: u64,
    /// Events of watches.
    pub events: u64,
    /// Notices of progress or of a compaction.
    pub notices: u64,
}

/// What all clients share.
#[derive(Debug)]
struct Stage {
    nodes: Endpoints,
    meter: Arc<Meter>,
    record: Mutex<Record>,
}

#[derive(Debug, Default)]
struct Record {
    calls: Calls,
    /// The highest revision that a client has asked to compact.
    floor: i64,
    /// The user of each lease. No other may use it.
    lessees: BTreeMap<i64, &'static str>,
    /// Responses that no fault explains.
    oddities: Vec<String>,
    tally: EtcdTally,
}

#[derive(Debug)]
enum Role {
    /// With its user.
    Writer(&'static str),
    Reader,
    Watcher(Watcher),
}

impl EtcdClients {
    pub(super) fn start(arena: &Arena, meter: &Arc<Meter>, seed: u64) -> Result<Self, String> {
        for user in USERS {
            let password = format!(">{PASSWORD}");
            arena.operate(&["ACL", "SETUSER", user, "on", &password, "~*", "+@etcd"])?;
        }
        let nodes = arena.endpoints(|node| node.etcd_address());
        let stage = Arc::new(Stage { nodes, meter: Arc::clone(meter), record: Mutex::default() });
        let spans = [ALL_KEYS, ALL_KEYS, b'b'..b'e', b'c'..b'd'];
        let roles = USERS.map(Role::Writer).into_iter().chain([Role::Reader]);
        let roles = roles.chain(spans.map(|span| Role::Watcher(Watcher::new(span))));
        let mut random = Random::new(seed);
        let threads = roles.enumerate().map(|(number, role)| {
            let (stage, random) = (Arc::clone(&stage), random.fork());
            thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                runtime.expect("a runtime can be built").block_on(stage.play(number, role, random));
            })
        });
        Ok(Self { threads: threads.collect(), stage })
    }

    /// Waits for the clients, and judges all that they were told.
    pub(super) fn close(self) -> Result<EtcdTally, String> {
        for thread in self.threads {
            thread.join().map_err(|panic| super::message(panic.as_ref()))?;
        }
        let mut record = self.stage.record();
        record.calls.overflows = self.stage.has_lacked_memory();
        if let Some(oddity) = record.oddities.first() {
            return Err(format!("etcd: {oddity}"));
        }
        let outages_ns = self.stage.meter.outages();
        let bound = TtlBound { rate_error_ppm: RATE_ERROR_PPM, outages_ns };
        let revisions = judge_etcd(&record.calls, &bound).map_err(|it| format!("etcd: {it}"))?;
        Ok(EtcdTally { revisions, ..record.tally })
    }
}

impl Stage {
    async fn play(&self, number: usize, mut role: Role, mut random: Random) {
        let (name, password) = (USERS[number % USERS.len()].to_owned(), PASSWORD.to_owned());
        let login = AuthenticateRequest { name, password };
        while !self.meter.is_over() {
            let position = random.index(self.nodes.addresses().len());
            let ended = match (Channel::open(&self.nodes, position, &login).await, &mut role) {
                (Ok(channel), Role::Watcher(it)) => it.watch(&channel, self, &mut random).await,
                (Ok(channel), role) => self.call(&channel, role, &mut random).await,
                (Err(status), _) => Err(status),
            };
            if let Some(status) = ended.err().filter(|it| !is_expected(it)) {
                self.record().oddities.push(format!("{role:?} got {status:?}"));
            }
            sleep(THINK).await;
        }
    }

    /// Makes calls on one connection for a while.
    async fn call(
        &self,
        channel: &Channel,
        role: &Role,
        random: &mut Random,
    ) -> Result<(), Status> {
        let end = stay(random);
        while self.goes_on(end) {
            let Some((number, request)) = self.begin(role, random) else { continue };
            let reply = match calls::call(channel, &request).await {
                Err(status) if !is_refusal(&status) => return Err(status),
                reply => reply.unwrap_or_else(|status| Value::Error(status.text)),
            };
            let has_token = !matches!(&reply, Value::Error(text) if text.ends_with("token"));
            self.record().calls.end(number, reply, self.meter.now_ns());
            if !has_token {
                break;
            }
            sleep(THINK * u32::from(random.pick(&[0_u8, 1, 2]))).await;
        }
        Ok(())
    }

    /// Draws a request and records it, unless it is one for a watcher or for another user.
    fn begin(&self, role: &Role, random: &mut Random) -> Option<(usize, Request)> {
        let record = &mut *self.record();
        let request = match role {
            Role::Writer(user) => {
                Some(record.calls.next_write(random)).filter(|it| record.claim(it, user))?
            }
            Role::Reader | Role::Watcher(_) => record.calls.next_read(random),
        };
        if let Request::Compact(floor) = request {
            record.floor = record.floor.max(floor);
        }
        let is_call = !matches!(request, Request::Changes { .. });
        is_call.then(|| (record.calls.begin(request.clone(), self.meter.now_ns()), request))
    }

    /// A node that lacks memory compacts the history by itself.
    fn has_lacked_memory(&self) -> bool {
        self.meter.faults().contains_key(Shortage::Memory.name())
    }

    fn goes_on(&self, end: Instant) -> bool {
        Instant::now() < end && !self.meter.is_over()
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("no client panics")
    }
}

impl Record {
    /// Whether `user` may use the lease of a request. A new lease becomes its own.
    fn claim(&mut self, request: &Request, user: &'static str) -> bool {
        let (Request::Write(_, Operands { lease, .. })
        | Request::Grant(lease)
        | Request::Renew(lease)
        | Request::Revoke(lease)) = request
        else {
            return true;
        };
        *lease == 0 || *self.lessees.entry(*lease).or_insert(user) == user
    }
}

/// When a client that connects now moves on to another node.
fn stay(random: &mut Random) -> Instant {
    Instant::now() + Duration::from_millis(random.around(5000))
}

fn is_refusal(status: &Status) -> bool {
    REFUSALS.iter().any(|words| status.text.contains(words))
}

fn is_expected(status: &Status) -> bool {
    status.code == UNAVAILABLE || is_refusal(status)
}

impl fmt::Display for EtcdTally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { revisions, events, notices } = self;
        write!(f, "{revisions} revisions, {events} events, {notices} notices")
    }
}
