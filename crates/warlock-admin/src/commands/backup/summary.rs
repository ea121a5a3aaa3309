//! Describes a backup or an RDB file that is complete.

use std::path::Path;

use serde::Serialize;
use serde_json::{Value, json};
use warlock_node::{Backup, Export, NewerBackup, VerifiedBackup};
use warlock_rdb::write::Dialect;

use super::writer::Written;
use crate::output::counted;

/// The contents of a backup. Its JSON form is a public interface.
#[derive(Debug, Serialize)]
struct Facts {
    file: String,
    cluster: String,
    /// The last slot that it includes, as `digest` reports it for a node.
    applied: u64,
    log_time_us: u64,
    date: String,
    /// Unknown with the `redis` backend.
    keys: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    etcd_keys: Option<u64>,
    digest: String,
    bytes: u64,
    /// The node that it was copied from.
    node: u16,
    verified: Verified,
    /// Whether a master confirmed that it has every write that was acknowledged before.
    #[serde(skip_serializing_if = "Option::is_none")]
    confirmed: Option<bool>,
}

/// What is known of a backup from a newer release. It has the keys of [`Facts`], with null for
/// what this program cannot read.
#[derive(Debug, Serialize)]
struct NewerFacts {
    file: String,
    cluster: Option<String>,
    applied: Option<u64>,
    log_time_us: Option<u64>,
    date: Option<String>,
    keys: (),
    digest: (),
    bytes: u64,
    node: Option<u16>,
    verified: Verified,
    #[serde(skip_serializing_if = "Option::is_none")]
    confirmed: Option<bool>,
}

/// How far a backup was verified.
#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum Verified {
    Records,
    /// The backup has a newer feature version, snapshot version or file format.
    Checksums,
}

/// The contents of an RDB file. Its JSON form is a public interface.
#[derive(Debug, Serialize)]
struct RdbFacts {
    file: String,
    cluster: String,
    applied: u64,
    date: String,
    keys: u64,
    libraries: u64,
    /// Keys that only a server with the same modules loads.
    module_keys: u64,
    bytes: u64,
    node: u16,
    loads_in: &'static str,
    left_out: Vec<LeftOut>,
    #[serde(skip_serializing_if = "Option::is_none")]
    confirmed: Option<bool>,
}

/// State that the cluster has and the file lacks.
#[derive(Debug, Serialize)]
struct LeftOut {
    kind: &'static str,
    count: u64,
    message: String,
}

/// The summary of `file`, as JSON and as text.
pub(super) fn summary(file: &Path, written: &Written, confirmed: Option<bool>) -> (Value, String) {
    let (object, mut text, noun) = match written {
        Written::Backup(VerifiedBackup::Checksums(backup)) => {
            let facts = NewerFacts { confirmed, ..NewerFacts::of(file, backup) };
            (json!(facts), facts.text(), "backup")
        }
        Written::Backup(VerifiedBackup::Records(backup)) => {
            let facts = Facts { confirmed, ..Facts::of(file, backup) };
            (json!(facts), facts.text(), "backup")
        }
        Written::Rdb { export, dialect, bytes } => {
            let facts = RdbFacts { confirmed, ..RdbFacts::of(file, export, *dialect, *bytes) };
            (json!(facts), facts.text(), "export")
        }
    };
    if confirmed == Some(false) {
        text += &format!(
            "there is no master, so the {noun} is unconfirmed. Other nodes may have more data: \
             see warlock-admin status\n"
        );
    }
    (object, text)
}

/// Says what could not be verified in a backup from a newer release, and why.
pub(super) fn unverified_records(file: &Path, backup: &NewerBackup) -> String {
    format!(
        "{}: its checksums are right, but its records and its digest were not verified, because a \
         newer version wrote it: {}",
        file.display(),
        backup.reason
    )
}

impl NewerFacts {
    fn of(file: &Path, backup: &NewerBackup) -> Self {
        let meta = backup.meta.as_ref();
        Self {
            file: file.display().to_string(),
            cluster: meta.map(|meta| meta.cluster.clone()),
            applied: meta.map(|meta| meta.slot.position().saturating_sub(1)),
            log_time_us: meta.map(|meta| meta.log_time.micros()),
            date: backup.date(),
            keys: (),
            digest: (),
            bytes: backup.length,
            node: meta.map(|meta| meta.node.number()),
            verified: Verified::Checksums,
            confirmed: None,
        }
    }

    fn text(&self) -> String {
        let origin = match self {
            Self { cluster: Some(cluster), applied: Some(applied), date: Some(date), .. } => {
                format!("cluster {cluster} up to s{applied}, as of {date}")
            }
            _ => "a backup in a newer file format".to_owned(),
        };
        format!("{}: {origin}\n{} bytes, only checksums verified\n", self.file, self.bytes)
    }
}

impl RdbFacts {
    fn of(file: &Path, export: &Export, dialect: Dialect, bytes: u64) -> Self {
        let Export { meta, exported } = export;
        let losses = exported.losses().into_iter();
        Self {
            file: file.display().to_string(),
            cluster: meta.cluster.clone(),
            applied: meta.slot.position().saturating_sub(1),
            date: export.date(),
            keys: exported.keys,
            libraries: exported.libraries,
            module_keys: exported.module_keys,
            bytes,
            node: meta.node.number(),
            loads_in: match (exported.padded_streams, dialect) {
                (0, _) => dialect.servers(),
                (_, Dialect::Valkey9) => "Valkey 9.0 only",
                _ => "servers before Redis 8.8 and Valkey 9.1 only",
            },
            left_out: losses
                .map(|it| LeftOut { kind: it.kind, count: it.count, message: it.text })
                .collect(),
            confirmed: None,
        }
    }

    fn text(&self) -> String {
        let Self { file, cluster, applied, date, libraries, bytes, node, loads_in, .. } = self;
        let (keys, ending) = (counted(self.keys, "key"), if *libraries == 1 { "y" } else { "ies" });
        let mut text = format!(
            "{file}: cluster {cluster} up to s{applied}, as of {date}\n{keys}, {libraries} \
             function librar{ending}, {bytes} bytes, from n{node}\nloads in {loads_in}"
        );
        if self.module_keys > 0 {
            text += &format!(", with the modules of {}", counted(self.module_keys, "key"));
        }
        text += if self.left_out.is_empty() { "\nnothing was left out\n" } else { "\nleft out:\n" };
        text.extend(self.left_out.iter().map(|it| format!("  {}\n", it.message)));
        text
    }
}

impl Facts {
    fn of(file: &Path, backup: &Backup) -> Self {
        Self {
            file: file.display().to_string(),
            cluster: backup.meta.cluster.clone(),
            applied: backup.meta.slot.position().saturating_sub(1),
            log_time_us: backup.meta.log_time.micros(),
            date: backup.date(),
            keys: backup.contents.keys,
            etcd_keys: backup.contents.etcd_keys.filter(|keys| *keys > 0),
            digest: format!("{:016x}", backup.contents.checkpoint.digest),
            bytes: backup.length,
            node: backup.meta.node.number(),
            verified: Verified::Records,
            confirmed: None,
        }
    }

    fn text(&self) -> String {
        let Self { file, cluster, applied, date, keys, digest, bytes, node, .. } = self;
        let keys = keys.map_or_else(|| "an unknown number of keys".into(), |it| counted(it, "key"));
        let keys =
            self.etcd_keys.iter().fold(keys, |all, it| all + ", " + &counted(*it, "etcd key"));
        format!(
            "{file}: cluster {cluster} up to s{applied}, as of {date}\n{keys}, {bytes} bytes, \
             digest {digest}, from n{node}\n"
        )
    }
}
