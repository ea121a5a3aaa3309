//! The cluster as an archiver sees it: any node takes reports, and one node provides the log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::time::sleep;
use warlock_admin::shared::{Failure, connect, parse, warlock};
use warlock_client::{Client, Command, Options, Value};
use warlock_errors::ErrorCode;
use warlock_node::LogHead;
use warlock_node::status::{ArchiveStatus, MembershipFacts, Status};

use crate::cli::ClusterFlags;
use crate::format::name::is_cluster_id;
use crate::time::Time;

/// How long a node has for a reply that needs no disk. It includes a change of the master.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// How long a node has for reading its disk.
pub(super) const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// A node records a decision on its disk within two heartbeats of applying it.
const RECORD_TIME_MAX: Duration = Duration::from_secs(5);
const RECORD_PAUSE: Duration = Duration::from_millis(10);

/// An authenticated connection to a running cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    client: Client,
    pub(super) id: String,
}

/// The members, of which one is in use.
#[derive(Debug)]
pub(super) struct Nodes {
    client: Client,
    /// The connections by address. They stay open, because the audit trail records each new one.
    sources: BTreeMap<String, Source>,
    current: Option<String>,
}

/// The connections to one node. A snapshot takes long, and must not delay the log.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) address: String,
    log: Client,
    pub(super) base: Client,
}

/// A state that has every write which was acknowledged before `date`.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) log: LogHead,
    pub(super) date: Time,
    /// The moment of `date` on this machine's monotonic clock.
    pub(super) asked_at: Instant,
}

impl Cluster {
    /// Fails unless the login may archive.
    pub(crate) async fn connect(flags: &ClusterFlags) -> Result<Self, Failure> {
        let client = connect("warlock-archive", flags.given(), ANSWER_MAX).await?;
        head(&client).await?;
        let facts: MembershipFacts =
            parse(&client.call(&warlock("MEMBERSHIP")).await?, "MEMBERSHIP")?;
        let id = facts.cluster_id.filter(|id| is_cluster_id(id));
        Ok(Self { client, id: id.ok_or_else(|| Failure::unexpected("MEMBERSHIP"))? })
    }

    /// Returns what the node knows of the archive afterwards.
    pub(super) async fn report(&self, report: &ArchiveStatus) -> Result<ArchiveStatus, Failure> {
        let json = serde_json::to_vec(report).expect("all keys are strings");
        parse(&self.client.call(&backup("REPORT").arg(json)).await?, "BACKUP REPORT")
    }
}

impl Nodes {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self { client: cluster.client.clone(), sources: BTreeMap::new(), current: None }
    }

    /// Requests the head of the log from the current node, or else from another one.
    pub(super) async fn head(&mut self) -> Result<(Head, Source), Failure> {
        if let Some(source) = self.current.take().map(|address| self.source(address))
            && let Ok(head) = head(&source.log).await
        {
            self.current = Some(source.address.clone());
            return Ok((head, source));
        }
        let mut failure = Failure::unexpected("STATUS");
        for address in self.candidates().await? {
            let source = self.source(address);
            match head(&source.log).await {
                Ok(head) => {
                    self.current = Some(source.address.clone());
                    return Ok((head, source));
                }
                Err(last) => failure = last,
            }
        }
        Err(failure)
    }

    /// Reads decided batches from `slot` on, from any node. `None` if no node that answers has
    /// them.
    pub(super) async fn read_log(&mut self, slot: u64) -> Result<Option<Bytes>, Failure> {
        let mut outcome = Err(Failure::unexpected("STATUS"));
        if let Some(address) = self.current.clone() {
            outcome = self.source(address).read_log(slot).await;
        }
        if matches!(outcome, Ok(Some(_))) {
            return outcome;
        }
        for address in self.candidates().await? {
            if Some(&address) != self.current.as_ref() {
                match self.source(address.clone()).read_log(slot).await {
                    Ok(Some(batches)) => {
                        self.current = Some(address);
                        return Ok(Some(batches));
                    }
                    Ok(None) => outcome = Ok(None),
                    Err(_) => {}
                }
            }
        }
        outcome
    }

    /// The addresses to try. Healthy followers come first, to keep the load off the master. The
    /// given addresses come last, in case those that the members advertise cannot be reached from
    /// here.
    async fn candidates(&self) -> Result<Vec<String>, Failure> {
        let status: Status = parse(&self.client.call(&warlock("STATUS")).await?, "STATUS")?;
        let mut nodes = Vec::from_iter(status.nodes.iter().filter(|it| !it.addr.is_empty()));
        nodes.sort_by_key(|it| (!it.is_well(), Some(it.id) == status.master, it.round_trip_ms));
        let mut addresses = Vec::from_iter(nodes.iter().map(|it| it.addr.clone()));
        let given = self.client.options().addresses.iter().filter(|it| !addresses.contains(it));
        addresses.extend(Vec::from_iter(given.cloned()));
        Ok(addresses)
    }

    fn source(&mut self, address: String) -> Source {
        let Self { client, sources, .. } = self;
        let source = sources.entry(address).or_insert_with_key(|address| {
            let options = Options { addresses: vec![address.clone()], ..client.options().clone() };
            let connection = || client.with_options(options.clone()).with_discovery(false);
            Source { address: address.clone(), log: connection(), base: connection() }
        });
        source.clone()
    }
}

impl Source {
    async fn read_log(&self, slot: u64) -> Result<Option<Bytes>, Failure> {
        let (command, began) = (backup("LOG").arg(slot.to_string()), Instant::now());
        while began.elapsed() < RECORD_TIME_MAX {
            match as_follower(&self.log, &command, READ_TIME_MAX).await {
                Ok(Value::Bulk(batches)) if batches.is_empty() => sleep(RECORD_PAUSE).await,
                Ok(Value::Bulk(batches)) => return Ok(Some(batches.into())),
                Ok(_) => return Err(Failure::unexpected("BACKUP LOG")),
                Err(failure) if failure.code == ErrorCode::LogTruncated => break,
                Err(failure) => return Err(failure),
            }
        }
        Ok(None)
    }
}

/// The command `WARLOCK BACKUP` with this subcommand.
pub(super) fn backup(word: &str) -> Command {
    warlock("BACKUP").arg(word)
}

/// Sends a command for which the connection must follow the log.
pub(super) async fn as_follower(
    client: &Client,
    command: &Command,
    patience: Duration,
) -> Result<Value, Failure> {
    // A node that is down must not use up the whole timeout.
    client.identify().await?;
    match client.call_within(command, patience).await.map_err(Failure::from) {
        Err(failure) if failure.code == ErrorCode::NotFollowing => {
            client.call(&backup("FOLLOW")).await?;
            Ok(client.call_within(command, patience).await?)
        }
        outcome => outcome,
    }
}

async fn head(client: &Client) -> Result<Head, Failure> {
    let asked_at = Instant::now();
    // `READY` waits until the node has every acknowledged write.
    let replies = client.pipeline(&[warlock("READY"), backup("HEAD")]).await;
    let replies =
        replies.into_iter().collect::<Result<Vec<_>, _>>().map_err(|error| match Failure::from(
            error,
        ) {
            failure if failure.code == ErrorCode::CommandRejected => {
                failure.advise("An archive needs Warlock 0.7.0 or later: upgrade the nodes.")
            }
            failure => failure,
        })?;
    let log: LogHead = parse(&replies[1], "BACKUP HEAD")?;
    Ok(Head { date: Time(log.date_us).before(asked_at.elapsed()), log, asked_at })
}
