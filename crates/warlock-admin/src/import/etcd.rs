//! Copies one revision of a running etcd into the cluster, and verifies it.

mod grpc;
mod source;
mod target;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use serde::Serialize;
use sha2::{Digest, Sha256};
use warlock_client::internal::Login;
use warlock_errors::{AdminExit, ErrorCode};
use warlock_etcd_messages::{KeyValue, Message, RangeRequest};
use warlock_resp::text::escape;

use self::source::{Source, all_keys, split_scheme};
use self::target::Target;
use super::cluster::Cluster;
use super::limits::{ETCD_OVERSIZED_NAMED, ETCD_REQUEST_LENGTH, PAUSE};
use super::progress::{Phase, Progress};
use super::unfit;
use crate::cli::Import;
use crate::output::failure::Failure;
use crate::output::{Output, bytes, counted};

/// The lease of a key that has none.
const NO_LEASE: i64 = 0;

/// The result of an import that was verified.
#[derive(Default, Serialize)]
pub(super) struct Summary {
    source: String,
    source_revision: i64,
    /// Higher than that of the source if the cluster had passed it.
    revision: i64,
    keys: u64,
    bytes: u64,
    leases: u64,
    /// Keys that clients have written or deleted in the source since its revision.
    changed_in_source: u64,
    /// Keys that no request could write again.
    oversized: u64,
    /// The first of them, each with its bytes.
    oversized_keys: BTreeMap<String, u64>,
}

struct Job<'a> {
    source: Source,
    target: Target,
    progress: &'a Progress,
    summary: Summary,
    digest: Sha256,
    keys_by_lease: BTreeMap<i64, u64>,
    /// Ids with their seconds to live, which are 0 for a lease that has ended.
    leases: Vec<(i64, u64)>,
}

pub(super) fn is_source(source: &str) -> bool {
    split_scheme(source).is_some()
}

/// Runs the import on this thread, which requests to the cluster block.
#[tokio::main(flavor = "current_thread")]
pub(super) async fn run(
    options: &Import,
    (addresses, login): (&[String], Login),
    timeout: Duration,
    progress: &Progress,
) -> Result<Summary, Failure> {
    refuse_other_flags(options)?;
    let mut source = Source::at(options, timeout)?;
    let target = Target::new(Cluster::find(addresses, login, timeout)?);
    let (source_revision, keys) = until_stopped(progress, source.head()).await?;
    let summary =
        Summary { source: source.members[0].clone(), source_revision, keys, ..Summary::default() };
    let (digest, keys_by_lease, leases) = Default::default();
    let mut job = Job { source, target, progress, summary, digest, keys_by_lease, leases };
    let leased = match until_stopped(progress, job.copy(options.replace)).await {
        Ok(leased) => leased,
        // After a timeout the cluster may have executed anything, including END.
        Err(failure) => match job.target.abort() {
            Err(_) if failure.is_denied() && progress.phase() == Phase::Preparing => {
                return Err(failure);
            }
            Ok(is_dropped) if is_dropped || failure.code != ErrorCode::TimedOut => {
                let message = format!("{}; nothing was imported", failure.message);
                return Err(Failure { message, ..failure });
            }
            Ok(_) | Err(_) => return Err(unfinished(&failure.message)),
        },
    };
    until_stopped(progress, job.verify(leased)).await.map_err(|failure| Failure {
        code: ErrorCode::Unknown,
        message: format!("the keys are imported, but not verified: {}", failure.message),
        next: "Import again with --replace.",
    })?;
    Ok(job.summary)
}

/// The import could be neither completed nor undone.
pub(super) fn unfinished(reason: &str) -> Failure {
    Failure::new(ErrorCode::Unknown, format!("{reason}; the import may be unfinished"))
        .advise("Import again. The cluster refuses etcd clients while an import is unfinished.")
}

impl Job<'_> {
    /// Returns a time before which no lease has begun in the cluster.
    async fn copy(&mut self, replaces: bool) -> Result<Instant, Failure> {
        let revision = self.summary.source_revision;
        self.summary.revision = match self.target.begin(revision) {
            Err(failure) if replaces && !failure.is_denied() => {
                self.target.clear().and_then(|()| self.target.begin(revision))?
            }
            begun => begun?,
        };
        self.progress.begin(Phase::Copying, self.summary.keys);
        let most = self.target.request_bytes_max().unwrap_or(ETCD_REQUEST_LENGTH);
        let copy_page = |pairs: &[KeyValue]| {
            for pair in pairs {
                self.digest.update(pair.encode_length_delimited_to_vec());
                self.summary.count(pair, most);
                *self.keys_by_lease.entry(pair.lease).or_default() += 1;
            }
            self.target.add_keys(pairs).map(|()| self.progress.advance(pairs.len() as u64))
        };
        self.source.scan(RangeRequest { revision, ..all_keys() }, copy_page).await?;

        self.progress.begin(Phase::Finishing, 0);
        let mut ids = BTreeSet::from_iter(self.source.lease_ids().await?);
        ids.extend(self.keys_by_lease.keys().filter(|id| **id != NO_LEASE));
        for id in ids {
            self.leases.push((id, self.source.time_to_live(id).await?.unwrap_or(0)));
        }
        // Nobody can renew a lease before the end, so the shortest begin last.
        self.leases.sort_by_key(|(_, ttl)| Reverse(*ttl));
        self.summary.leases = self.leases.len() as u64;
        let leased = Instant::now();
        self.target.add_leases(&self.leases)?;
        self.target.end().map(|()| leased)
    }

    async fn verify(&mut self, leased: Instant) -> Result<(), Failure> {
        self.progress.begin(Phase::Verifying, self.summary.keys);
        let ids = self.target.lease_ids()?;
        let may_be_over = |ttl: u64| leased.elapsed().as_secs() + 1 >= ttl;
        let has_leases = self.leases.iter().all(|(id, ttl)| ids.contains(id) || may_be_over(*ttl));
        let (mut digest, mut keys, revision) = (Sha256::new(), 0, self.summary.revision);
        let mut page = self.target.page(revision, b"")?;
        while let Some(last) = page.last() {
            page.iter().for_each(|pair| digest.update(pair.encode_length_delimited_to_vec()));
            keys += page.len() as u64;
            self.progress.advance(page.len() as u64);
            page = self.target.page(revision, &last.key)?;
        }
        let has_keys =
            keys == self.summary.keys && digest.finalize() == self.digest.finalize_reset();
        if !has_keys || !has_leases {
            let message = "the keys or leases of the cluster differ from those of the source";
            return Err(Failure::new(ErrorCode::ImportFailed, message));
        }
        if self.source.head().await?.0 != self.summary.source_revision {
            self.summary.changed_in_source = self.count_changes().await?;
        }
        Ok(())
    }

    /// Keys that went with their lease do not count: that needs no writer, and happens here too.
    async fn count_changes(&mut self) -> Result<u64, Failure> {
        let (revision, mut changed) = (self.summary.source_revision, 0);
        let mut missing = std::mem::take(&mut self.keys_by_lease);
        let count_page = |pairs: &[KeyValue]| {
            for pair in pairs {
                changed += u64::from(pair.mod_revision > revision);
                if pair.create_revision <= revision {
                    missing.entry(pair.lease).and_modify(|keys| *keys = keys.saturating_sub(1));
                }
            }
            Ok(())
        };
        self.source.scan(RangeRequest { keys_only: true, ..all_keys() }, count_page).await?;
        for (id, keys) in missing {
            if keys > 0 && (id == NO_LEASE || self.source.time_to_live(id).await?.is_some()) {
                changed += keys;
            }
        }
        Ok(changed)
    }
}

impl Summary {
    fn count(&mut self, pair: &KeyValue, request_bytes_max: u64) {
        let length = (pair.key.len() + pair.value.len()) as u64;
        self.bytes += length;
        if length >= request_bytes_max {
            self.oversized += 1;
            if self.oversized_keys.len() < ETCD_OVERSIZED_NAMED {
                self.oversized_keys.insert(escape(&pair.key), length);
            }
        }
    }

    /// Prints it, and returns the exit status.
    pub(super) fn print(&self, output: &Output) -> ExitCode {
        let Self { source, source_revision, revision, changed_in_source, .. } = self;
        let (keys, leases) = (counted(self.keys, "key"), counted(self.leases, "lease"));
        let mut text = format!(
            "imported {keys} ({}) and {leases} from etcd at {source}, revision {source_revision}\n\
             verified: the cluster has the same keys at revision {revision}\n",
            bytes(self.bytes)
        );
        if self.oversized > 0 {
            let keys = counted(self.oversized, "key");
            text += &format!("warning: clients cannot write {keys} again, for their size\n");
            for (key, length) in &self.oversized_keys {
                text += &format!("  {key:.200} ({})\n", bytes(*length));
            }
            text += "  next: Raise etcd.request_max on every node.\n";
        }
        if *changed_in_source > 0 {
            text += &format!(
                "warning: the source was written to during the import, and the cluster lacks {}\n  \
                 next: Stop the writers, and import again with --replace.\n",
                counted(*changed_in_source, "change")
            );
        }
        output.show(self, &text);
        ExitCode::from(if *changed_in_source > 0 { AdminExit::ImportDiffers.code() } else { 0 })
    }
}

/// After a signal, ends `work` where it next waits for the source.
async fn until_stopped<T>(
    progress: &Progress,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut work = std::pin::pin!(work);
    while !progress.is_asked_to_stop() {
        if let Ok(result) = tokio::time::timeout(PAUSE, &mut work).await {
            return result;
        }
    }
    Err(unfit("interrupted".to_owned(), "Begin again."))
}

fn refuse_other_flags(options: &Import) -> Result<(), Failure> {
    let flags = [
        (options.follow, "--follow", "Stop the writers, and import without it."),
        (options.users, "--users", "Create the users with ACL SETUSER: etcd reveals no passwords."),
        (options.verify_only, "--verify-only", "Every import from etcd verifies its copy."),
        (options.scan, "--scan", "Leave it out."),
        (options.shard, "--shard", "Leave it out."),
        (options.master.is_some(), "--master", "Leave it out."),
    ];
    let Some((_, flag, next)) = flags.into_iter().find(|it| it.0) else { return Ok(()) };
    let message = format!("{flag} does not apply to an import from etcd");
    Err(Failure { code: ErrorCode::InvalidUsage, message, next })
}
