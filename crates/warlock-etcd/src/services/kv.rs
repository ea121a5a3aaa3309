//! The KV service.

use warlock_bridge::link::Command;
use warlock_etcd_messages::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, HeaderResponse, Message,
    PutRequest, PutResponse, RangeRequest, RangeResponse, SORT_ORDERS, TxnRequest, TxnResponse,
    word,
};

use super::Call;
use crate::commands::{Operation, Outcome, Words};
use crate::limits::{RANGE_PAGE_BYTES, REPLY_BYTES_MAX};
use crate::status::{COMPACTED, REPLY_TOO_LARGE, Result, UNEXPECTED};

pub(crate) async fn range(call: &Call, request: RangeRequest) -> Result<RangeResponse> {
    let is_in_key_order =
        request.sort_target == 0 && word(SORT_ORDERS, request.sort_order) != Some("DESCEND");
    if is_in_key_order && !request.range_end.is_empty() {
        match Box::pin(range_in_pages(call, request.clone())).await {
            // The client has named no revision, so a compaction between two pages must not fail it.
            Err(status) if status == COMPACTED && request.revision <= 0 => {}
            result => return result,
        }
    }
    execute(call, Operation::Range(&request), None).await?.range()
}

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

/// Reads a range at one revision, so that other clients of the node get their turns in between.
async fn range_in_pages(call: &Call, mut request: RangeRequest) -> Result<RangeResponse> {
    let first = execute(call, Operation::Range(&request), Some(RANGE_PAGE_BYTES)).await?;
    if request.revision <= 0 {
        request.revision = first.header.revision;
    }
    // The node has that revision by now.
    request.serializable = true;
    let limit = if request.limit > 0 { request.limit } else { i64::MAX };
    let (mut whole, mut counted, mut bytes, mut memory) = (first.range()?, 0, 0, Vec::new());
    loop {
        request.limit = limit - i64::try_from(whole.kvs.len()).unwrap_or(limit);
        let Some(last) = whole.kvs.last().filter(|_| whole.more && request.limit > 0) else {
            return Ok(whole);
        };
        request.key = [&last.key[..], &[0]].concat().into();
        let added = &whole.kvs[std::mem::replace(&mut counted, whole.kvs.len())..];
        let added_bytes: usize = added.iter().map(Message::encoded_len).sum();
        bytes += added_bytes;
        if bytes > REPLY_BYTES_MAX {
            return Err(REPLY_TOO_LARGE);
        }
        memory.push(call.client.seat.hold(added_bytes + size_of_val(added))?);
        let page =
            execute(call, Operation::Range(&request), Some(RANGE_PAGE_BYTES)).await?.range()?;
        whole.kvs.extend(page.kvs);
        whole.more = page.more;
    }
}

/// Runs an operation, beside the log if it only reads. A range may end after `page_bytes`.
async fn execute(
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
