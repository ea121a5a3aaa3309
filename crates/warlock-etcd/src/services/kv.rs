//! The KV service, apart from `Range`.

use warlock_bridge::link::Command;
use warlock_etcd_messages::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, HeaderResponse, PutRequest,
    PutResponse, TxnRequest, TxnResponse,
};

use super::Call;
use crate::commands::{Operation, Outcome, Words};
use crate::status::{Result, UNEXPECTED};

pub(crate) async fn put(call: &Call, request: PutRequest) -> Result<PutResponse> {
    execute(call, Operation::Put(&request), None).await?.put()
}

pub(crate) async fn delete(
    call: &Call,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse> {
    execute(call, Operation::Delete(&request), None).await?.deletion()
}

pub(crate) async fn txn(call: &Call, request: TxnRequest) -> Result<TxnResponse> {
    execute(call, Operation::Txn(&request), None).await?.txn(&request)
}

pub(crate) async fn compact(call: &Call, request: CompactionRequest) -> Result<HeaderResponse> {
    let command = Command::new("ETCD.COMPACT").integer(request.revision);
    let reply = call.caller().await?.write(command).await?;
    Ok(call.done(reply.as_integer().ok_or(UNEXPECTED)?))
}

/// Runs an operation, beside the log if it only reads. A range may end after `page_bytes`.
pub(super) async fn execute(
    call: &Call,
    operation: Operation<'_>,
    page_bytes: Option<usize>,
) -> Result<Outcome> {
    let is_read = operation.only_reads(|_| true);
    let mut command =
        operation.append(Command::new(if is_read { "ETCD.TXN_RO" } else { "ETCD.TXN" }))?;
    if let Some(bytes) = page_bytes {
        command = command.arg("BYTES").number(bytes);
    }
    // Comparisons alone have not asked for a stale answer.
    let may_be_stale =
        operation.only_reads(|it| it.serializable) && !operation.only_reads(|_| false);
    let caller = call.caller().await?;
    let reply = match is_read {
        true if may_be_stale => caller.accepting_stale().read(command).await,
        true => caller.read(command).await,
        false => caller.write(command).await,
    };
    let mut outcome = Outcome::of(reply?)?;
    outcome.header = call.cluster().header(outcome.header.revision);
    Ok(outcome)
}
