//! Load over the gRPC API of etcd, on etcd or on Warlock.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::runtime::Runtime;
use tokio::task::{JoinSet, LocalSet};
use warlock_etcd_messages::{
    Compare, Empty, LeaseGrantRequest, LeaseResponse, LockRequest, LockResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RequestOp, StatusResponse, TxnRequest, TxnResponse,
    UnlockRequest,
};

use crate::grpc::{Channel, runtime};
use crate::workload::{Budget, Load, OperationSource, Outcome, Recorder, Stop, Workload};
use crate::{Context as _, Error, Result};

/// The only word of a workload in which each caller replaces its own key if that is unchanged.
pub const SWAP: &str = "compare-and-swap";

/// Connections to one etcd member, with a workload for it.
pub struct EtcdLoad {
    runtime: Runtime,
    channels: Vec<Channel>,
    source: Rc<RefCell<OperationSource>>,
    pipeline: usize,
    swaps: bool,
    value_length: usize,
}

impl std::fmt::Debug for EtcdLoad {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EtcdLoad").field("channels", &self.channels.len()).finish_non_exhaustive()
    }
}

impl EtcdLoad {
    /// Connects all connections of `workload` to the member at `address`.
    pub fn connect(address: SocketAddr, workload: &Workload) -> Result<Self> {
        let runtime = runtime()?;
        let channels = runtime.block_on(async {
            let mut channels = Vec::with_capacity(workload.connections);
            for _ in 0..workload.connections {
                channels.push(Channel::open(address).await?);
            }
            Ok::<_, Error>(channels)
        })?;
        Ok(Self {
            runtime,
            channels,
            source: Rc::new(RefCell::new(OperationSource::new(workload))),
            pipeline: workload.pipeline,
            swaps: workload.words == [SWAP],
            value_length: workload.value_length,
        })
    }
}

impl Load for EtcdLoad {
    fn run(&mut self, stop: Stop) -> Result<Outcome> {
        let recorder = Recorder::start()?;
        let budget = Budget::new(stop, recorder.started());
        let shared = Rc::new(Run {
            source: Rc::clone(&self.source),
            budget: RefCell::new(budget),
            recorder: RefCell::new(recorder),
            value_length: self.value_length,
        });
        let local = LocalSet::new();
        // A channel carries `pipeline` streams at a time: gRPC's own form of pipelining.
        let callers: Vec<_> = (self.channels.iter())
            .flat_map(|channel| std::iter::repeat_n(channel, self.pipeline))
            .enumerate()
            .map(|(number, channel)| {
                let swapped = self.swaps.then(|| format!("swap:{number:011}").into());
                local.spawn_local(run_caller(channel.clone(), swapped, Rc::clone(&shared)))
            })
            .collect();
        local.block_on(&self.runtime, async {
            for caller in callers {
                caller.await.context("a caller ended early")??;
            }
            Ok::<_, Error>(())
        })?;
        let run = Rc::into_inner(shared).ok_or_else(|| Error::new("a caller outlived its run"))?;
        Ok(run.recorder.into_inner().finish())
    }
}

/// What the callers of one run share.
struct Run {
    source: Rc<RefCell<OperationSource>>,
    budget: RefCell<Budget>,
    recorder: RefCell<Recorder>,
    value_length: usize,
}

/// One call after the other until the budget is spent.
async fn run_caller(channel: Channel, swapped: Option<Bytes>, run: Rc<Run>) -> Result<()> {
    let value = || {
        let mut value = Vec::with_capacity(run.value_length);
        run.source.borrow_mut().append_value(run.value_length, &mut value);
        Bytes::from(value)
    };
    let mut revision = 0;
    loop {
        let sent_at = Instant::now();
        if run.budget.borrow_mut().take(1, sent_at) == 0 {
            return Ok(());
        }
        let operation = run.source.borrow_mut().next_operation();
        let key = swapped.clone().unwrap_or_else(|| Bytes::copy_from_slice(&operation.key));
        if swapped.is_some() && revision > 0 {
            revision = swap(&channel, key, revision, value()).await?;
        } else if !operation.read {
            revision = put(&channel, key, value()).await?;
        } else if range(&channel, &RangeRequest { key, ..Default::default() }).await?.count == 0 {
            run.recorder.borrow_mut().record_miss();
        }
        run.recorder.borrow_mut().record(sent_at.elapsed(), 1);
    }
}

pub(crate) async fn range(channel: &Channel, request: &RangeRequest) -> Result<RangeResponse> {
    channel.call(RANGE, request).await
}

/// Returns the new revision.
pub(crate) async fn put(channel: &Channel, key: Bytes, value: Bytes) -> Result<i64> {
    let request = PutRequest { key, value, ..PutRequest::default() };
    Ok(channel.call::<PutResponse>(PUT, &request).await?.header.unwrap_or_default().revision)
}

/// Puts a key whose last change must have this revision. Returns the new one.
async fn swap(channel: &Channel, key: Bytes, mod_revision: i64, value: Bytes) -> Result<i64> {
    let compare = Compare { target: MOD, key: key.clone(), mod_revision, ..Compare::default() };
    put_if(channel, compare, key, value).await
}

/// Puts a key in a transaction whose comparison must hold. Returns the new revision.
async fn put_if(channel: &Channel, compare: Compare, key: Bytes, value: Bytes) -> Result<i64> {
    let request_put = Some(Box::new(PutRequest { key, value, ..PutRequest::default() }));
    let success = vec![RequestOp { request_put, ..RequestOp::default() }];
    let request = TxnRequest { compare: vec![compare], success, failure: Vec::new() };
    let reply: TxnResponse = channel.call(TXN, &request).await?;
    let header = reply.header.filter(|_| reply.succeeded);
    header.map(|it| it.revision).ok_or_else(|| Error::new("the comparison of a put has failed"))
}

/// Has clients take and release the locks of etcd, each with a lease of its own; `name` is that of
/// the lock of a client in a round.
pub fn locks_per_second(
    address: SocketAddr,
    clients: usize,
    name: fn(usize, usize) -> String,
    run: Duration,
) -> Result<f64> {
    let began = Instant::now();
    let contend = move |client: usize| async move {
        let (channel, lease) = open_with_lease(address, LEASE_SECONDS).await?;
        let mut rounds = 0;
        while began.elapsed() < run {
            let lock = LockRequest { name: name(client, rounds).into(), lease };
            let LockResponse { key, .. } = channel.call(LOCK, &lock).await?;
            channel.call::<Empty>(UNLOCK, &UnlockRequest { key }).await?;
            rounds += 1;
        }
        Ok(rounds)
    };
    let all = async { (0..clients).map(contend).collect::<JoinSet<_>>().join_all().await };
    let rounds: usize = runtime()?.block_on(all).into_iter().sum::<Result<_>>()?;
    Ok(rounds as f64 / began.elapsed().as_secs_f64())
}

async fn open_with_lease(address: SocketAddr, ttl: i64) -> Result<(Channel, i64)> {
    let (channel, grant) = (Channel::open(address).await?, LeaseGrantRequest { ttl, id: 0 });
    let lease = channel.call::<LeaseResponse>(LEASE_GRANT, &grant).await?.id;
    Ok((channel, lease))
}

/// A client that increments a counter under a lock of etcd.
#[derive(Debug)]
pub struct EtcdSection {
    channel: Channel,
    lease: i64,
}

impl EtcdSection {
    /// Connects, and takes a lease that needs no renewal for a day.
    pub async fn connect(address: SocketAddr) -> Result<Self> {
        let (channel, lease) = open_with_lease(address, 86_400).await?;
        Ok(Self { channel, lease })
    }

    /// Locks, reads, writes in a transaction if the lock is still held, and unlocks.
    pub async fn run(&self, lock: &str, counter: &str) -> Result<()> {
        let lock = LockRequest { name: lock.to_owned().into(), lease: self.lease };
        let LockResponse { key, .. } = self.channel.call(LOCK, &lock).await?;
        let read = RangeRequest { key: counter.to_owned().into(), ..RangeRequest::default() };
        let value = (Self::sum(&self.channel, &read).await? + 1).to_string();
        let is_held =
            Compare { target: LEASE, key: key.clone(), lease: self.lease, ..Compare::default() };
        put_if(&self.channel, is_held, read.key, value.into()).await?;
        self.channel.call::<Empty>(UNLOCK, &UnlockRequest { key }).await.map(drop)
    }

    /// The sum of all counters.
    pub fn total(address: SocketAddr) -> Result<u64> {
        let (key, range_end) = ("counter:".into(), "counter;".into());
        let all = RangeRequest { key, range_end, ..RangeRequest::default() };
        runtime()?.block_on(async { Self::sum(&Channel::open(address).await?, &all).await })
    }

    async fn sum(channel: &Channel, counters: &RangeRequest) -> Result<u64> {
        let found = range(channel, counters).await?.kvs;
        let values = found.iter().map(|it| String::from_utf8_lossy(&it.value));
        values.map(|it| it.parse::<u64>().context("counter")).sum()
    }
}

/// What a member says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Version of the server.
    pub version: String,
    /// Whether this member leads.
    pub is_leader: bool,
}

/// Asks the member at `address` for its status.
pub fn member_status(address: SocketAddr) -> Result<MemberStatus> {
    let ask = async { Channel::open(address).await?.call(STATUS, &Empty {}).await };
    let StatusResponse { header, version, leader, .. } = runtime()?.block_on(ask)?;
    Ok(MemberStatus { version, is_leader: header.is_some_and(|it| it.member_id == leader) })
}

const TXN: &str = "/etcdserverpb.KV/Txn";
const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const LEASE_GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
const LOCK: &str = "/v3lockpb.Lock/Lock";
const UNLOCK: &str = "/v3lockpb.Lock/Unlock";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";

const LEASE_SECONDS: i64 = 60;

/// The target of a comparison that means the revision of the last change.
const MOD: i32 = 2;

/// The target that means the lease of a key.
const LEASE: i32 = 4;
