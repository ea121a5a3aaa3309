//! Converts the settings into the options of the host and the client front end.

use std::path::PathBuf;
use std::time::Duration;

use warlock_node::client::Identity;
use warlock_node::client::limits::Limits;
use warlock_node::limits::{LONG_BATCH, LONG_COMMAND};
use warlock_node::{
    HostOptions, MachineMemory, Overview, PeerFacts, Recovery, ReplyLimits, UndoLimits,
};
use warlock_paxos::{FeatureVersion, Incarnation, Membership, NodeId, Span, Support};
use warlock_runtime::process::{clock, heap};
use warlock_runtime::runtime::{VERSION, timing};
use warlock_settings::{BackendKind, Settings};
use warlock_wal::FsDisk;

use crate::cluster::directory;

pub(super) fn host_options(
    settings: &Settings,
    membership: &Membership,
    recovery: &Recovery<FsDisk>,
    follows_reset: bool,
) -> HostOptions {
    let is_in_heap = matches!(settings.backend.kind, BackendKind::Memory | BackendKind::Ordered);
    HostOptions {
        node: settings.node_id,
        support: Support {
            newest: FeatureVersion::new(warlock_store::FEATURE_VERSION),
            is_manual: settings.cluster.is_upgrade_manual,
        },
        request_timeout: span(settings.client.request_timeout),
        long_command: LONG_COMMAND,
        long_batch: LONG_BATCH,
        snapshot_after_bytes: directory::snapshot_after_bytes(settings),
        undo: UndoLimits {
            time: span(settings.wal.undo_time),
            bytes_max: settings.wal.undo_bytes_max,
        },
        memory_max: settings.backend.memory_max,
        machine_memory: Some(MachineMemory {
            bytes: warlock_settings::memory(),
            heap: heap::facts,
        })
        .filter(|it| is_in_heap && settings.backend.memory_max <= it.bytes / 2),
        log_reserve_bytes: 2 * directory::segment_bytes(settings, recovery.snapshots.disk()),
        log_start: recovery.log_start,
        fallback: recovery.fallback,
        kept: recovery.kept,
        follows_reset,
        incarnation: recovery.incarnation,
        overview: overview(settings, membership),
    }
}

pub(super) const fn reply_limits(settings: &Settings) -> ReplyLimits {
    ReplyLimits { undelivered_bytes: settings.client.memory_max, ..ReplyLimits::DEFAULT }
}

pub(super) fn overview(settings: &Settings, membership: &Membership) -> Overview {
    let own = PeerFacts {
        backend: settings.backend.name.to_owned(),
        version: VERSION.to_owned(),
        client_addr: settings.client.advertise.clone(),
        is_encrypted: false,
        lacks_certificate: settings.tls.own.is_none(),
    };
    Overview::new(
        settings.node_id,
        settings.cluster.name.clone(),
        membership,
        settings.cluster.initial_members.clone(),
        own,
        timing(settings).patience(),
    )
}

pub(super) fn other_members(settings: &Settings) -> impl Iterator<Item = NodeId> {
    let members = settings.cluster.initial_members.keys().copied();
    members.filter(|node| *node != settings.node_id)
}

pub(super) fn front_identity(
    settings: &Settings,
    settings_file: Option<PathBuf>,
    incarnation: Incarnation,
) -> Identity {
    let started = clock::now();
    Identity {
        cluster: settings.cluster.name.clone(),
        node: settings.node_id.number(),
        version: VERSION.to_owned(),
        data_dir: settings.data_dir.clone(),
        settings_file,
        run_id: format!("{incarnation}{:08x}", started.nanos() & 0xffff_ffff),
        started,
        pose: settings.client.pose,
    }
}

fn span(duration: Duration) -> Span {
    Span::from_nanos(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX))
}

/// The limits of clients, for whose connections the limit of open files leaves `room`.
pub(super) fn front_limits(settings: &Settings, room: usize) -> Limits {
    let (client, wanted) = (&settings.client, settings.client.connections_max);
    if room < wanted {
        tracing::warn!(wanted, room, "the limit of open files leaves room for fewer clients");
    }
    let mut limits = Limits::DEFAULT;
    limits.connections = wanted.min(room);
    limits.connections_room = limits.connections_room.min(room);
    limits.pipeline_depth = client.pipeline_max;
    limits.answer = span(client.request_timeout);
    limits.idle = client.idle_timeout.map(span);
    limits.polling = span(client.polling);
    limits.data = settings.backend.memory_max;
    limits.memory = client.memory_max;
    // Beyond four workers, each keeps its share as far as the memory for clients allows.
    let shares = (limits.in_flight_total / 4).saturating_mul(client.workers);
    limits.in_flight_total = limits.in_flight_total.max(shares.min(client.memory_max / 2));
    limits.output_hard = client.output_bytes_max;
    limits.output_soft = limits.output_soft.min(client.output_bytes_max);
    limits.request.request_length = client.request_bytes_max;
    limits.request.argument_length = client.request_bytes_max;
    limits
}
