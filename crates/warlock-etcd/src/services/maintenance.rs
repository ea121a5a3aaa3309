//! The methods for operators. Each runs a subcommand of `WARLOCK`, and so needs its right.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use warlock_bridge::link::{Access, Command, Exclusive, IntoResult as _, Reply};
use warlock_bridge::problem::Problem;
use warlock_etcd_messages::{
    Empty, HashKvRequest, HashKvResponse, HeaderResponse, MoveLeaderRequest, SnapshotResponse,
};

use super::{Call, Messages};
use crate::limits::{BLOB_BYTES, TRANSFER_TIME_MAX};
use crate::status::{Code, Result, STOPPED, Status, TIMED_OUT, UNEXPECTED};

/// etcdctl accepts only a file of whole blocks, which their SHA-256 follows.
const BLOCK_BYTES: u64 = 512;

/// How often a transfer of the leadership is looked at, and after how long it is asked for again.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);
const ATTEMPT_TIME: Duration = Duration::from_secs(2);

/// A backup on its way to a client. The node keeps its file open while the connection lasts.
struct Download {
    connection: Exclusive,
    slot: u64,
    length: u64,
    sent: u64,
    /// What is left of the last part.
    part: Bytes,
    /// Until it is sent.
    hash: Option<Sha256>,
}

pub(crate) async fn snapshot(
    call: &Call,
    _: Messages<Empty>,
) -> Result<Messages<SnapshotResponse>> {
    let mut connection = call.caller().await?.pool().exclusive()?;
    let offer = ask(&mut connection, Access::Read, warlock("BACKUP")).await?;
    let offer: Value = serde_json::from_slice(&offer).or(Err(UNEXPECTED))?;
    let (slot, length) = offer["slot"].as_u64().zip(offer["bytes"].as_u64()).ok_or(UNEXPECTED)?;
    let (part, hash) = (Bytes::new(), Some(Sha256::new()));
    let download = Download { connection, slot, length, sent: 0, part, hash };
    let next = async |mut it: Download| Ok(it.next().await?.map(|response| (response, it)));
    Ok(stream::try_unfold(download, next).boxed())
}

impl Download {
    async fn next(&mut self) -> Result<Option<SnapshotResponse>> {
        let remaining = self.length.next_multiple_of(BLOCK_BYTES).saturating_sub(self.sent);
        if remaining == 0 {
            let blob = self.hash.take().map(|hash| hash.finalize().to_vec().into());
            return Ok(blob.map(|blob| SnapshotResponse { blob, ..Default::default() }));
        } else if self.sent >= self.length {
            self.part = (0..remaining).map(|_| 0).collect();
        } else if self.part.is_empty() {
            let command = warlock("BACKUP").number(self.slot).number(self.sent);
            self.part = ask(&mut self.connection, Access::Read, command).await?;
        }
        let blob = self.part.split_to(self.part.len().min(BLOB_BYTES));
        self.hash.iter_mut().for_each(|hash| hash.update(&blob));
        self.sent += blob.len() as u64;
        let remaining_bytes = remaining.saturating_sub(blob.len() as u64);
        Ok(Some(SnapshotResponse { header: None, remaining_bytes, blob }))
    }
}

/// Returns when the target is the master. Another node may win an election in between.
pub(crate) async fn move_leader(call: &Call, request: MoveLeaderRequest) -> Result<HeaderResponse> {
    let (target, cluster) = (request.target_id, call.cluster());
    let mut connection = call.caller().await?.pool().exclusive()?;
    let leads = || cluster.master() == Some(target);
    let votes = || cluster.members().0.iter().any(|it| it.id == target && !it.is_learner);
    let transfer = async {
        loop {
            match ask(&mut connection, Access::Write, warlock("TRANSFER").number(target)).await {
                Err(it) if it.is_about_user() || it.code == Code::PermissionDenied => {
                    return Err(it);
                }
                Err(_) if !votes() => return Err(BAD_TARGET),
                Err(status) if !leads() && !status.is_temporary() => return Err(status),
                Ok(_) | Err(_) => {}
            }
            let election = async {
                while !leads() {
                    sleep(LOOK_INTERVAL).await;
                }
            };
            if timeout(ATTEMPT_TIME, election).await.is_ok() {
                return Ok(call.done(0));
            }
        }
    };
    timeout(TRANSFER_TIME_MAX, transfer).await.unwrap_or(Err(TIMED_OUT))
}

/// The digest of the state changes with every slot, so the keys are hashed apart, on one thread.
pub(crate) async fn hash(call: &Call, request: HashKvRequest) -> Result<HashKvResponse> {
    static TURN: Semaphore = Semaphore::const_new(1);
    call.caller().await?.read(warlock("DIGEST")).await?;
    let (cluster, turn) = (Arc::clone(&call.client.api.cluster), TURN.acquire().await);
    let result = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        cluster.hash(Some(request.revision).filter(|it| *it > 0))
    });
    let (hash, [newest, floor]) =
        result.await.or(Err(STOPPED))?.map_err(|reply| Problem::from_reply(&reply))?;
    let compact_revision = if floor == 0 { -1 } else { floor };
    Ok(HashKvResponse { header: call.header(newest), hash, compact_revision })
}

async fn ask(connection: &mut Exclusive, access: Access, command: Command) -> Result<Bytes> {
    let reply = connection.send(access, &[command]).await?.pop().unwrap_or(Reply::Null);
    reply.into_result()?.into_bytes::<Bytes>().filter(|it| !it.is_empty()).ok_or(UNEXPECTED)
}

fn warlock(verb: &str) -> Command {
    Command::new("WARLOCK").arg(verb)
}

const BAD_TARGET: Status = Code::FailedPrecondition.saying("etcdserver: bad leader transferee");
