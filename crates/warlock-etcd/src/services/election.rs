//! The Election service.

use std::collections::VecDeque;

use futures_util::{StreamExt, TryStreamExt, stream};
use warlock_bridge::auth::Caller;
use warlock_bridge::link::Command;
use warlock_etcd_messages::{
    CampaignRequest, CampaignResponse, Event, HeaderResponse, KeyValue, LeaderKey, LeaderRequest,
    LeaderResponse, ProclaimRequest, ResignRequest, WatchCreateRequest,
};

use super::queue::{Queue, if_created};
use super::{Call, Messages};
use crate::commands::{Outcome, Words};
use crate::status::{COMPACTED, Code, Result, Status};
use crate::watches::{News, Watcher};

/// Follows the leader of an election.
struct Observer {
    call: Call,
    caller: Caller,
    queue: Queue,
    watcher: Watcher,
    /// The revisions that may have changed the leader or its value, oldest first.
    revisions: VecDeque<i64>,
    shown: Option<KeyValue>,
}

pub(crate) async fn campaign(call: &Call, request: CampaignRequest) -> Result<CampaignResponse> {
    let CampaignRequest { name, lease, value } = request;
    let (own, revision) = Queue::named(&name).acquire(call, lease, Some(&value)).await?;
    let leader = LeaderKey { name, key: own.key, rev: own.create_revision, lease: own.lease };
    Ok(CampaignResponse { header: call.header(revision), leader: Some(leader) })
}

pub(crate) async fn proclaim(call: &Call, request: ProclaimRequest) -> Result<HeaderResponse> {
    let LeaderKey { key, rev, .. } = request.leader.ok_or(NO_LEADER_KEY)?;
    // The revision 0 would match a key that is gone.
    let command = if_created("ETCD.TXN", &key, if rev == 0 { -1 } else { rev });
    let command = command.arg("PUT").args([key, request.value]).args(["KEEPLEASE", "ELSE", "END"]);
    let outcome = Outcome::of(call.caller().await?.write(command).await?)?;
    let response = outcome.flag.then(|| call.done(outcome.header.revision));
    response.ok_or(Code::Unknown.saying("election: not leader"))
}

pub(crate) async fn resign(call: &Call, request: ResignRequest) -> Result<HeaderResponse> {
    let LeaderKey { key, rev, .. } = request.leader.ok_or(NO_LEADER_KEY)?;
    let command = if_created("ETCD.TXN", &key, rev).arg("DEL").arg(key).args(["ELSE", "END"]);
    Ok(call.done(Outcome::of(call.caller().await?.write(command).await?)?.header.revision))
}

pub(crate) async fn leader(call: &Call, request: LeaderRequest) -> Result<LeaderResponse> {
    let (kv, revision) = leader_at(&*call.caller().await?, &Queue::named(&request.name), 0).await?;
    let kv = kv.ok_or(Code::Unknown.saying("election: no leader"))?;
    Ok(LeaderResponse { header: call.header(revision), kv: Some(kv) })
}

pub(crate) async fn observe(
    call: &Call,
    mut requests: Messages<LeaderRequest>,
) -> Result<Messages<LeaderResponse>> {
    let queue = Queue::named(&requests.try_next().await?.unwrap_or_default().name);
    let caller = call.caller().await?;
    let (watcher, caller) = (call.watcher(&caller).await?, caller.beyond_token().accepting_stale());
    let observer = Observer {
        call: call.clone(),
        caller,
        queue,
        watcher,
        revisions: VecDeque::new(),
        shown: None,
    };
    Ok(stream::try_unfold(observer, async |mut it| Ok(Some((it.next().await?, it)))).boxed())
}

/// The leader at a revision, or for 0 at the newest, and the newest revision.
async fn leader_at(
    caller: &Caller,
    queue: &Queue,
    revision: i64,
) -> Result<(Option<KeyValue>, i64)> {
    let command = queue.get_first(Command::new("ETCD.TXN_RO")).option("REV", revision);
    let outcome = Outcome::of(caller.read(command).await?)?;
    let newest = outcome.header.revision;
    Ok((outcome.range()?.kvs.pop(), newest))
}

impl Observer {
    async fn next(&mut self) -> Result<LeaderResponse> {
        loop {
            let Some(revision) = self.revisions.pop_front() else {
                self.await_changes().await?;
                continue;
            };
            match leader_at(&self.caller, &self.queue, revision).await {
                Ok((kv @ Some(_), _)) if kv != self.shown => {
                    self.shown.clone_from(&kv);
                    return Ok(LeaderResponse { header: self.call.header(revision), kv });
                }
                Ok(_) => {}
                Err(status) if status == COMPACTED => {
                    self.revisions.clear();
                    self.watcher.cancel(0);
                }
                Err(status) => return Err(status),
            }
        }
    }

    /// At the start and after a compaction, it goes on with the newest revision.
    async fn await_changes(&mut self) -> Result<()> {
        if self.watcher.is_empty() {
            let Queue { start: key, end: range_end } = self.queue.clone();
            let request = WatchCreateRequest { key, range_end, ..Default::default() };
            self.revisions.push_back(self.watcher.create(0, &request).await?.0);
            return Ok(());
        }
        match self.watcher.next().await? {
            News::Events(mut events) => {
                events.dedup_by_key(|event| event.revision());
                self.revisions.extend(events.iter().map(Event::revision));
                Ok(())
            }
            News::Compacted(_) => Ok(()),
            News::Refused(status) => Err(status),
        }
    }
}

const NO_LEADER_KEY: Status = Code::Unknown.saying("\"leader\" field must be provided");
