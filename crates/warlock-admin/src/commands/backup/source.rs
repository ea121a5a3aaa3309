//! Downloads a snapshot from one node, and gives the node up when it stalls.

use std::time::{Duration, Instant};

use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::time::sleep;
use warlock_client::{Client, Command, Error, Value};
use warlock_errors::{ErrorCode, split_reply};
use warlock_node::status::{MembershipFacts, State};

use crate::cluster::operator::ELECTION_MAX;
use crate::cluster::query::{parse, warlock};
use crate::cluster::status::Status;
use crate::output::Output;
use crate::output::failure::Failure;

/// How long the node may make no progress.
const STALL_MAX: Duration = Duration::from_secs(10);
/// Parts that are requested at a time, to hide the round trip.
const PARTS_IN_FLIGHT: usize = 4;
/// If a request takes longer, the next asks for one part only: a slow link is not a stall.
const QUICK_MAX: Duration = Duration::from_secs(1);
/// Pause before a busy node is asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// The reply to `WARLOCK BACKUP`: the snapshot to copy.
#[derive(Debug, Deserialize)]
pub struct Offer {
    node: u16,
    /// The snapshot covers every slot below.
    pub slot: u64,
    /// The length of the snapshot in bytes.
    pub bytes: u64,
    /// Length of all parts but the last.
    pub part_bytes: u64,
}

/// The node that provides a backup.
pub(super) struct Source<'a> {
    pub(super) client: Client,
    pub(super) output: &'a Output,
}

impl Source<'_> {
    /// Fails if the node gives no backup without a master, as in a cluster with users. Otherwise
    /// the request for the snapshot would be repeated for all of `--timeout`.
    pub(super) async fn require_consent(&self) -> Result<(), Failure> {
        // No snapshot has slot 0, so this starts nothing.
        let (probe, mut patience) = (warlock("BACKUP").args(["0", "0"]), ELECTION_MAX);
        let ask = async {
            loop {
                // The node refuses only after its `client.request_timeout_ms`, which may be long.
                match self.client.call_within(&probe, patience).await {
                    Err(Error::Unknown(_)) => patience *= 3,
                    reply => return reply,
                }
            }
        };
        let reply = tokio::select! {
            reply = ask => reply,
            reason = self.stall() => return Err(self.lost(&reason)),
        };
        match reply {
            Err(Error::Refused(reason)) if split_reply(&reason).0 == "CLUSTERDOWN" => {
                Err(Failure::new(ErrorCode::ClusterDown, reason).advise(
                    "A cluster with users gives a backup only with a master. Start the nodes that \
                     are down, or stop this node and copy its data directory.",
                ))
            }
            _ => Ok(()),
        }
    }

    /// Has the node take a snapshot. That may take long, so a second connection watches the node.
    pub(super) async fn begin(&self) -> Result<Offer, Failure> {
        self.output.progress("waiting for a snapshot");
        tokio::select! {
            offer = self.offer() => offer,
            reason = self.stall() => Err(self.lost(&reason)),
        }
    }

    /// Sends the parts to `writer`, until it has all or takes no more.
    pub(super) async fn copy(
        &self,
        offer: &Offer,
        writer: mpsc::Sender<Vec<u8>>,
    ) -> Result<(), Failure> {
        let step = usize::try_from(offer.part_bytes).ok().filter(|step| *step > 0);
        let step = step.ok_or_else(|| Failure::unexpected("BACKUP"))?;
        let (mut offset, mut count) = (0, 1);
        while offset < offer.bytes {
            let command =
                |offset: u64| warlock("BACKUP").arg(offer.slot.to_string()).arg(offset.to_string());
            let commands: Vec<Command> =
                (offset..offer.bytes).step_by(step).take(count).map(command).collect();
            let began = Instant::now();
            let replies = self.client.pipeline_within(&commands, STALL_MAX).await;
            let quick = QUICK_MAX + self.client.round_trip();
            count = if began.elapsed() < quick { PARTS_IN_FLIGHT } else { 1 };
            for reply in replies {
                let Value::Bulk(part) = reply.map_err(|error| self.failure(error))? else {
                    return Err(Failure::unexpected("BACKUP"));
                };
                if part.len() as u64 != offer.part_bytes.min(offer.bytes - offset) {
                    return Err(Failure::unexpected("BACKUP"));
                }
                offset += part.len() as u64;
                if writer.send(part).await.is_err() {
                    return Ok(());
                }
            }
            let (done, all) = (offset >> 20, offer.bytes >> 20);
            self.output.progress(&format!("n{}: {done} of {all} MiB", offer.node));
        }
        Ok(())
    }

    /// Tells the node that its backup is stored, so that its metric counts it. The backup is good
    /// whatever the reply, so a failure is only a warning.
    pub(super) async fn confirm(&self) {
        match self.client.call_within(&warlock("BACKUP").arg("CONFIRM"), STALL_MAX).await {
            Ok(_) => {}
            // A node of 0.6.0 does not know the argument, and has counted the backup already.
            Err(Error::Server(reply)) if split_reply(&reply).0 == "ERR" => {}
            Err(error) => {
                let message = format!("the backup is saved, but monitoring may miss it: {error}");
                self.output.warn(&message);
            }
        }
    }

    async fn offer(&self) -> Result<Offer, Failure> {
        loop {
            match &self.client.call(&warlock("BACKUP")).await {
                Ok(reply) => return parse(reply, "BACKUP"),
                Err(Error::Server(reply)) if let ("TRYAGAIN", reason, _) = split_reply(reply) => {
                    self.output.progress(reason);
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(self.failure(error.clone())),
            }
        }
    }

    /// Completes with the reason when the node has been silent or faulty for too long.
    async fn stall(&self) -> String {
        let watcher = self.client.with_options(self.client.options().clone());
        let mut well = Instant::now();
        loop {
            sleep(QUICK_MAX).await;
            match trouble(&watcher, STALL_MAX.saturating_sub(well.elapsed()).max(QUICK_MAX)).await {
                None => well = Instant::now(),
                Some(reason) if well.elapsed() >= STALL_MAX => return reason,
                Some(_) => {}
            }
        }
    }

    fn failure(&self, error: Error) -> Failure {
        match error {
            Error::Connect { .. } | Error::Unknown(_) => self.lost("it does not answer"),
            Error::Refused(reason) => self.lost(&reason),
            Error::Server(_)
            | Error::Protocol(_)
            | Error::Usage(_)
            | Error::Mismatch(_)
            | Error::Lost(_) => error.into(),
        }
    }

    fn lost(&self, reason: &str) -> Failure {
        let address = self.client.options().addresses.join(",");
        let message = format!("the backup from {address} makes no progress: {reason}");
        Failure::new(ErrorCode::BackupSourceLost, message)
    }
}

/// What keeps the node of `client` from taking a snapshot, if anything does.
async fn trouble(client: &Client, patience: Duration) -> Option<String> {
    let replies = client.pipeline_within(&["MEMBERSHIP", "STATUS"].map(warlock), patience).await;
    let [Ok(membership), Ok(status)] = &replies[..] else {
        return Some("it does not answer".to_owned());
    };
    let node = parse::<MembershipFacts>(membership, "MEMBERSHIP").ok()?.node;
    let status = parse::<Status>(status, "STATUS").ok()?;
    let own = status.node(node).filter(|it| it.state == State::Faulty)?;
    own.trouble.as_ref().map(|it| it.reason.clone())
}
