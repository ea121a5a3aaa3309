//! Writes the keys of the first release as the initial snapshot of a new cluster.

use std::error::Error;

use warlock_node::{Bootstrap, RecoveryOptions, incarnation_of};
use warlock_paxos::{Ballot, FeatureVersion, LogTime, Slot};
use warlock_resp::text::escape;
use warlock_runtime::backend::redis;
use warlock_runtime::process::clock;
use warlock_settings::Settings;
use warlock_store::entry::{self, Head};
use warlock_store::limits::STRING_LENGTH_MAX;
use warlock_store::{
    Applier, Audit, Backend, BatchOptions, MALFORMED, Proposal, SnapshotStep, Stamp,
};
use warlock_wal::{
    AnchoredPath, FsDisk, Identity, InitialState, Lineage, SnapshotMeta, SnapshotWriter, Snapshots,
};

use super::files::keep_old_files;
use crate::cluster::directory::recovery_options;
use crate::first_release::State;

const KEYS_PER_REPORT: u64 = 1_000_000;
const KEYS_PER_BATCH: usize = 1000;

/// Makes the directory on `disk` a new cluster of one node with `state`. Returns where the old
/// files are.
pub(super) fn convert(
    settings: &Settings,
    disk: FsDisk,
    state: State,
    lineage: Lineage,
    progress: &dyn Fn(&str),
) -> Result<AnchoredPath, Box<dyn Error>> {
    let RecoveryOptions { cluster, node, seed, shards, entropy, .. } = recovery_options(settings)?;
    // The backends memory, ordered and disk all start from the same snapshot.
    let backend =
        redis::open_for_migration(settings, disk.path())?.map_or(Backend::Memory, Backend::Redis);
    let mut applier = warlock_store::with_backend(shards, backend).0;
    let (time_ms, keys) = (state.time_us / 1000, state.keys());
    let slot = load(&mut applier, state, time_ms, entropy, progress)?;
    let log_time = LogTime::from_micros(time_ms * 1000);
    let meta = SnapshotMeta {
        cluster: cluster.to_owned(),
        node,
        slot,
        ballot: Ballot::ZERO,
        log_time,
        feature_version: FeatureVersion::FIRST,
        membership: Vec::new(),
    };
    let mut bootstrap =
        Bootstrap::new(node, [(node, settings.peer.advertise.clone())].into(), &seed);
    bootstrap.listened();
    let (key, first) = bootstrap.due().ok_or("F1: a single node bootstraps without waiting")?;
    progress("writing the snapshot");
    let writer = Snapshots::new(disk.clone()).begin_initial(&meta, &key, &lineage);
    let written = write(&mut applier, writer?, shards)?;
    if let Some(written) = written.filter(|written| *written != keys) {
        return Err(
            format!("the new snapshot has {written} of {keys} keys; nothing was changed").into()
        );
    }
    let kept = keep_old_files(&disk)?;
    let initial =
        InitialState { key, lineage, clocks: Some(log_time), first, requested_id: None, slot };
    Identity::bootstrap(disk, cluster, node, incarnation_of(&seed), seed, initial)?;
    Ok(kept)
}

/// Stores each key with `SET`, and returns the next slot.
fn load(
    applier: &mut Applier,
    state: State,
    time_ms: u64,
    seed: u64,
    progress: &dyn Fn(&str),
) -> Result<Slot, Box<dyn Error>> {
    let (total, mut slot) = (state.keys(), Slot::FIRST);
    // Deadlines become dates, so that PEXPIRETIME stays the same. If the old log time was ahead of
    // the wall clock they are not dates, and each key keeps its remaining TTL instead.
    let is_ahead = state.time_us > clock::wall().date_micros();
    let expiry = |deadline_ms: u64| match is_ahead {
        true => ["PX".to_owned(), (deadline_ms - time_ms).to_string()],
        false => ["PXAT".to_owned(), deadline_ms.to_string()],
    };
    let databases = (0..).zip(state.databases);
    let mut items = databases.flat_map(|(index, keys)| keys.into_iter().map(move |it| (index, it)));
    // The new cluster raises its feature version as any other does.
    let (log_time_us, feature_version) = (time_ms * 1000, FeatureVersion::FIRST.number());
    for count in (0..=total).step_by(KEYS_PER_BATCH) {
        if count % KEYS_PER_REPORT == 0 && count < total {
            progress(&format!("converting keys: {count} of {total}"));
        }
        let (mut keys, mut proposals, mut replies) = (Vec::new(), Vec::new(), Vec::new());
        for (database, (key, item)) in items.by_ref().take(KEYS_PER_BATCH) {
            if item.value.len() > STRING_LENGTH_MAX {
                let reason = format!("its value is longer than {STRING_LENGTH_MAX} bytes");
                return Err(refusal(database, &key, &reason));
            }
            let expiry = item.deadline_ms.map(expiry);
            let mut words: Vec<&[u8]> = vec![b"SET", &key, &item.value];
            words.extend(expiry.iter().flatten().map(String::as_bytes));
            entry::encode(
                Head::command(database),
                words.into_iter(),
                proposals.push_mut(Vec::new()),
            );
            keys.push((database, key));
        }
        let stamp =
            Stamp { slot: slot.position(), log_time_us, seed, feature_version, ..Stamp::default() };
        let proposals = proposals.iter().map(|entries| Proposal {
            entries,
            is_own: true,
            ..Proposal::default()
        });
        applier.apply_batch(stamp, proposals, BatchOptions::default(), &mut replies);
        for (index, (database, key)) in keys.iter().enumerate() {
            let reply =
                replies.get(index).map_or(MALFORMED.into(), |it| String::from_utf8_lossy(it));
            if reply != "+OK\r\n" {
                return Err(refusal(*database, key, reply.trim()));
            }
        }
        slot = slot.next();
    }
    Ok(slot)
}

fn refusal(database: u8, key: &[u8], reason: &str) -> Box<dyn Error> {
    let key = escape(key);
    format!("key \"{key}\" in database {database} cannot be stored: {reason}. Nothing was changed")
        .into()
}

/// Writes and verifies the snapshot. Returns its number of keys, unless a backing Redis holds them.
fn write(
    applier: &mut Applier,
    mut writer: SnapshotWriter<FsDisk>,
    shards: usize,
) -> Result<Option<u64>, Box<dyn Error>> {
    let (mut stream, audit) = (applier.snapshot(), Audit::new(shards));
    loop {
        match stream.step() {
            SnapshotStep::More => {}
            SnapshotStep::Chunk(chunk) => {
                audit.chunk(&chunk)?;
                writer.write_chunk(&chunk)?;
            }
            SnapshotStep::End => break,
            SnapshotStep::Failed(error) => return Err(error.into()),
            SnapshotStep::Inexact => return Err("the memory of this machine is faulty".into()),
        }
    }
    let contents = audit.finish()?;
    writer.finish()?;
    Ok(contents.keys)
}
