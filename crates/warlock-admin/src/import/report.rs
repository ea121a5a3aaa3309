//! The summary at the end of an import.

use std::fmt::Write;
use std::process::ExitCode;

use serde::Serialize;
use warlock_errors::AdminExit;
use warlock_resp::text::escape;

use super::limits::{EXAMPLE_LENGTH, EXAMPLES, REASONS_MAX};
use crate::output::{Output, counted};

/// Printed as it is for programs.
#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    /// The file, or the addresses without user and password.
    pub(super) source: String,
    /// `file`, `replication` or `scan`; none if nothing was to be copied.
    pub(super) method: Option<&'static str>,
    /// Keys of the copy that have arrived.
    pub(super) keys: u64,
    /// How long that took.
    pub(super) copy_ms: u64,
    /// Writes behind the copy that were repeated.
    pub(super) writes: u64,
    /// Users that were copied, if that was asked for.
    pub(super) users: Option<u64>,
    pub(super) skipped: Tally,
    /// What the source lacks, and an unfinished import may have copied.
    pub(super) left_over: Tally,
    /// The source was written to while it was read key by key.
    pub(super) source_changed: bool,
    /// Nodes that hung, and may still write strings of the copy again.
    pub(super) silent_nodes: Vec<String>,
    /// Commands that were executed once, but may have been refused: their replies were lost.
    pub(super) unanswered: u64,
    pub(super) warnings: Vec<String>,
    pub(super) verified: Option<Comparison>,
}

/// What a comparison of both sides found.
#[derive(Debug, Default, Serialize)]
pub(super) struct Comparison {
    /// Keys of the source.
    pub(super) keys: u64,
    pub(super) equal: bool,
    pub(super) differences: Tally,
}

/// Why something was skipped, or how it differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reason {
    Expired,
    Database,
    Type,
    TooLong,
    ModuleState,
    Producers,
    NoEviction,
    PendingDeleted,
    KeyRefused,
    WriteRefused,
    MessageRefused,
    Sweeping,
    RenewedLate,
    Truncated,
    NewerLog,
    OnlyRestored,
    UnfinishedImport,
    LibrariesHidden,
    LibraryKept,
    LibrariesKept,
    LibraryDiffers,
    RuleLacking,
    UserRefused,
    UserInUse,
    UserDiffers,
    Missing,
    Extra,
    OtherType,
    OtherContents,
    OtherTtl,
    OtherConsumers,
}

impl Reason {
    const fn text(self) -> &'static str {
        match self {
            Self::Expired => "had expired already",
            Self::Database => "in a database beyond 15",
            Self::Type => "of a module, or of a type that Warlock does not have",
            Self::TooLong => "with a string of more than 128 MiB",
            Self::ModuleState => "module state outside of values",
            Self::Producers => "streams whose record of idempotent producers (IDMP) was left out",
            Self::NoEviction => "keys that were copied without their protection from eviction",
            Self::PendingDeleted => "pending entries that had been deleted from their stream",
            Self::KeyRefused => "keys that the cluster refused",
            Self::WriteRefused => "writes that the cluster refused",
            Self::MessageRefused => "commands that the cluster refused, without loss of data",
            Self::Sweeping => "would have affected unrelated keys in the cluster",
            Self::RenewedLate => "not in the cluster when the source changed their time to live",
            Self::Truncated => "command or transaction that is cut off at the end of the file",
            Self::NewerLog => "AOF that is more recent than the file; name it to get its writes",
            Self::OnlyRestored => "backup whose keys of sessions, etcd or modules need a restore",
            Self::UnfinishedImport => "backup that was taken during another import",
            Self::LibrariesHidden => "function libraries that the source does not show",
            Self::LibraryKept => "changes of the cluster's function libraries, without --replace",
            Self::LibrariesKept => "would have deleted unrelated function libraries",
            Self::LibraryDiffers => "function libraries that have other code in an earlier shard",
            Self::RuleLacking => "users with a rule for a command or category that Warlock lacks",
            Self::UserRefused => "users that the cluster refused",
            Self::UserInUse => "user that the import itself is logged in as",
            Self::UserDiffers => "users that have other rules in an earlier shard",
            Self::Missing => "only in the source",
            Self::Extra => "only in the cluster",
            Self::OtherType => "of another type",
            Self::OtherContents => "with other contents",
            Self::OtherTtl => "with another time to live",
            Self::OtherConsumers => "streams with other consumers that have no pending entries",
        }
    }

    /// Whether the cluster lacks something that an application could ask for.
    const fn is_loss(self) -> bool {
        !matches!(
            self,
            Self::Expired
                | Self::ModuleState
                | Self::Producers
                | Self::MessageRefused
                | Self::RuleLacking
                | Self::Extra
                | Self::OtherConsumers
        )
    }
}

/// How often each reason came up.
#[derive(Debug, Default, Serialize)]
pub(super) struct Tally(Vec<Count>);

#[derive(Debug, Serialize)]
struct Count {
    reason: Reason,
    /// The command, and what the cluster said to it.
    detail: String,
    lost: bool,
    count: u64,
    examples: Vec<Example>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Example {
    database: u64,
    /// Its beginning, with escapes for what is not printable.
    key: String,
}

impl Tally {
    /// Whether each reason that came up, with its detail, passes the `test`.
    pub(super) fn all(&self, test: impl Fn(Reason, &str) -> bool) -> bool {
        self.0.iter().all(|it| test(it.reason, &it.detail))
    }

    pub(super) fn note(&mut self, reason: Reason, detail: &str, database: u64, key: &[u8]) {
        let find = |detail| self.0.iter().position(|it| it.reason == reason && it.detail == detail);
        let is_full = self.0.len() >= REASONS_MAX && find(detail).is_none();
        let detail = if is_full { "" } else { detail };
        let index = find(detail).unwrap_or(self.0.len());
        if index == self.0.len() {
            let (detail, lost) = (detail.to_owned(), reason.is_loss());
            self.0.push(Count { reason, detail, lost, count: 0, examples: Vec::new() });
        }
        let Count { count, examples, .. } = &mut self.0[index];
        *count += 1;
        if examples.len() < EXAMPLES {
            let shown = escape(&key[..key.len().min(EXAMPLE_LENGTH)]);
            let more = if key.len() > EXAMPLE_LENGTH { "..." } else { "" };
            let example = Example { database, key: format!("{shown}{more}") };
            if !examples.contains(&example) {
                examples.push(example);
            }
        }
    }

    pub(super) fn has_losses(&self) -> bool {
        self.0.iter().any(|count| count.lost)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn lines(&self) -> String {
        let mut lines = String::new();
        for Count { reason, detail, count, examples, .. } in &self.0 {
            let example = |Example { database, key }: &Example| match database {
                0 => format!("\"{key}\""),
                _ => format!("\"{key}\" (db {database})"),
            };
            let examples = examples.iter().map(example).collect::<Vec<_>>().join(", ");
            let detail = if detail.is_empty() { String::new() } else { format!(" ({detail})") };
            let _infallible = writeln!(lines, "{count:>9}  {}{detail}: {examples}", reason.text());
        }
        lines
    }
}

impl Report {
    /// Prints it for an import that `is_complete`, or has failed.
    pub(super) fn print(&self, output: &Output, is_complete: bool) {
        if output.json {
            return output.print_json(self);
        }
        let Self { source, keys, copy_ms, writes, skipped, .. } = self;
        let mut text = String::new();
        if self.method.is_some() {
            let (seconds, rate) = (*copy_ms as f64 / 1000.0, keys * 1000 / copy_ms.max(&1));
            text += &format!(
                "{} from {source} in {seconds:.1} s, {rate} a second\n",
                counted(*keys, "key")
            );
            if *writes > 0 {
                text += &format!("{} repeated\n", counted(*writes, "later write"));
            }
            if let Some(users) = self.users {
                text += &format!("{} copied\n", counted(users, "user"));
            }
            text += match skipped.is_empty() {
                true if !is_complete || self.is_inexact() || self.is_in_doubt() => "",
                true if keys + writes == 0 => "the source holds no keys\n",
                true => "nothing was skipped\n",
                false => "skipped:\n",
            };
            text += &skipped.lines();
            if self.source_changed {
                text += "the source has changed during the scan, so keys may be missing, stale or \
                         doubled: stop its writers, empty the cluster, and import again\n";
            }
            if !self.left_over.is_empty() {
                text += "an earlier import has not finished, and the source may have deleted these \
                         since:\n";
                text += &self.left_over.lines();
                text += "empty the cluster with FLUSHALL and FUNCTION FLUSH, and import again. If \
                         some are the cluster's own, delete the others instead, and then the key \
                         warlock-admin:import in database 15\n";
            }
        }
        if let Some(Comparison { keys, equal, differences }) = &self.verified {
            let verdict = match (*equal, differences.is_empty()) {
                (true, true) => "both sides are equal",
                (true, false) if differences.all(|reason, _| reason == Reason::Extra) => {
                    "the cluster has all that the source has, and more"
                }
                (true, false) => "the cluster has all data of the source",
                (false, _) => "the sides differ",
            };
            text +=
                &format!("{} compared: {verdict}\n{}", counted(*keys, "key"), differences.lines());
        }
        output.print_text(&text);
    }

    /// Whether replies were lost, and no comparison has made up for them.
    pub(super) const fn is_in_doubt(&self) -> bool {
        self.unanswered > 0 && self.verified.is_none()
    }

    /// Whether the cluster may have data that the source does not have.
    const fn is_inexact(&self) -> bool {
        self.source_changed || !self.left_over.is_empty()
    }

    pub(super) fn exit_code(&self) -> ExitCode {
        let differs = self.is_inexact() || self.verified.as_ref().is_some_and(|it| !it.equal);
        ExitCode::from(match () {
            () if !self.silent_nodes.is_empty() || self.is_in_doubt() => AdminExit::Unknown.code(),
            () if self.skipped.has_losses() && !self.is_inexact() => AdminExit::LeftOut.code(),
            () if differs => AdminExit::ImportDiffers.code(),
            () => 0,
        })
    }
}
