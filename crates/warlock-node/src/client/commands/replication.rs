//! `SYNC`, `PSYNC` and `REPLCONF`: a client can fetch an RDB file, but cannot be a replica.

use warlock_errors::ErrorCode;
use warlock_store::ExportOptions;

use super::call::{Call, DONE, Next, Outcome, SYNTAX, shown};
use super::row::{Needs, Row, command};
use crate::api::operations::OperatorError;
use crate::client::limits::EXPORTS_MAX;

const SYNC: &str = "admin noscript no_async_loading no_multi";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("sync", 1, sync, SYNC, "server").needs(Needs::Quorum)
        .docs("1.0.0", "O(N) for N keys", "Get all data as an RDB file, and close the connection"),
    command("psync", -3, psync, SYNC, "server")
        .docs("2.8.0", "O(1)", "Refused: a replica would never get later writes")
        .usage("replicationid offset"),
    command("replconf", -1, replconf, "admin noscript loading stale no_multi allow_busy", "server")
        .docs("3.0.0", "O(1)", "Choose what SYNC sends").usage("[option value [option value ...]]"),
];

const NO_REPLICAS: &str = "ERR Warlock sends no stream of writes, so a replica would never be \
                           updated. Copy the data with warlock-admin export or redis-cli --rdb, \
                           and run REPLICAOF NO ONE on the replica";

fn sync(call: &mut Call<'_>) -> Outcome {
    let (connection, wanted) = (&*call.connection, call.connection.sync);
    // A replica falls back to `SYNC` when `PSYNC` is refused.
    if wanted.is_replica {
        return Err(NO_REPLICAS.into());
    }
    let observes = connection.is_monitor || connection.is_watching();
    if connection.is_subscribed() || observes || connection.tracking.is_some() {
        return Err("ERR messages would damage the file: send SYNC on a new connection".into());
    }
    let permit = call.node.front.jobs.exports.take(EXPORTS_MAX).ok_or_else(|| {
        let message = format!("this node is sending {EXPORTS_MAX} RDB files already");
        OperatorError::try_again(ErrorCode::TooManyBackups, message).to_string()
    })?;
    call.subscribers.stop_notices(connection.client.connection(), call.node.shared);
    let options =
        ExportOptions { is_functions_only: wanted.is_functions_only, ..ExportOptions::default() };
    let record = call.record("SYNC".to_owned());
    Ok(Next::Export { options, takes_mark: wanted.takes_mark, permit, record })
}

fn psync(call: &mut Call<'_>) -> Outcome {
    call.connection.sync.is_replica = true;
    Err(NO_REPLICAS.into())
}

fn replconf(call: &mut Call<'_>) -> Outcome {
    if !call.args.len().is_multiple_of(2) {
        return Err(SYNTAX);
    }
    let wanted = &mut call.connection.sync;
    for (option, value) in call.args.pairs() {
        match (&option.to_ascii_lowercase()[..], &value.to_ascii_lowercase()[..]) {
            (b"capa", b"eof") => wanted.takes_mark = true,
            (b"rdb-filter-only", b"functions") => wanted.is_functions_only = true,
            // `redis-cli --replica` wants only the writes.
            (b"listening-port" | b"ip-address", _) | (b"rdb-filter-only", b"") => {
                wanted.is_replica = true;
            }
            (b"rdb-filter-only", _) => {
                return Err(
                    format!("ERR Unsupported rdb-filter-only option: {}", shown(value)).into()
                );
            }
            // As in Redis, these have no reply.
            (b"ack" | b"getack", _) => return DONE,
            (b"capa" | b"rdb-only" | b"rdb-no-compress" | b"rdb-no-checksum" | b"version", _) => {}
            _ => return Err(format!("ERR Unrecognized REPLCONF option: {}", shown(option)).into()),
        }
    }
    call.ok()
}
