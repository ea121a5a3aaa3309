//! `Range`. One in key order is read in pages at one revision, so that other clients of the node
//! get their turns in between.

use futures_util::{StreamExt, stream};
use warlock_etcd_messages::{KeyValue, Message, RangeRequest, RangeResponse, SORT_ORDERS, word};

use super::kv::execute;
use super::{Call, Messages};
use crate::commands::Operation;
use crate::limits::{KEPT_RANGE_BYTES, RANGE_BYTES_MAX, RANGE_PAGE_BYTES};
use crate::status::{COMPACTED, Code, REPLY_TOO_LARGE, Result, Status};

/// The number of the field `kvs`.
const KVS: u32 = 2;

pub(crate) enum Listing {
    Whole(RangeResponse),
    Long(LongRange),
}

/// A response that is not kept in memory. gRPC sends its length first, so it is read twice.
pub(crate) struct LongRange {
    /// It has no keys.
    pub(crate) head: RangeResponse,
    /// Of the whole response, in protobuf.
    pub(crate) length: usize,
    pub(crate) pages: Messages<Vec<KeyValue>>,
}

/// What is left to read of a range.
struct Cursor(Option<RangeRequest>);

pub(crate) async fn range(call: &Call, request: RangeRequest) -> Result<Listing> {
    let is_in_key_order =
        request.sort_target == 0 && word(SORT_ORDERS, request.sort_order) != Some("DESCEND");
    let is_paged = is_in_key_order && !request.range_end.is_empty();
    if is_paged {
        match Box::pin(in_pages(call, &request)).await {
            // The client has named no revision, so a compaction between two pages must not fail it.
            Err(status) if status == COMPACTED && request.revision <= 0 => {}
            result => return result,
        }
    }
    match execute(call, Operation::Range(&request), None).await {
        Err(status) if is_paged && status == REPLY_TOO_LARGE => Err(OVERTAKEN),
        outcome => outcome?.range().map(Listing::Whole),
    }
}

async fn in_pages(call: &Call, request: &RangeRequest) -> Result<Listing> {
    let mut cursor = Cursor(Some(request.clone()));
    let mut whole = cursor.next(call).await?.unwrap_or_default();
    let Some(revision) = cursor.0.as_ref().map(|rest| rest.revision) else {
        return Ok(Listing::Whole(whole));
    };
    let mut kept = Some(std::mem::take(&mut whole.kvs));
    let (mut length, mut memory) = (kept.as_deref().map_or(0, length_of), Vec::new());
    while let Some(page) = cursor.next(call).await? {
        let added = length_of(&page.kvs);
        (length, whole.more) = (length + added, page.more);
        if whole.encoded_len() + length > RANGE_BYTES_MAX {
            return Err(TOO_LONG);
        }
        // The first page is counted with the second.
        let bytes = if memory.is_empty() { length } else { added } + size_of_val(&page.kvs[..]);
        if let Some(kvs) = kept.as_mut().filter(|_| length <= KEPT_RANGE_BYTES)
            && let Ok(held) = call.client.seat.hold(bytes)
        {
            kvs.extend(page.kvs);
            memory.push(held);
        } else {
            (kept, memory) = (None, Vec::new());
        }
    }
    if let Some(kvs) = kept {
        return Ok(Listing::Whole(RangeResponse { kvs, ..whole }));
    }
    let again = Cursor(Some(RangeRequest { revision, serializable: true, ..request.clone() }));
    let pages = stream::try_unfold((again, call.clone()), send_next).boxed();
    Ok(Listing::Long(LongRange { length: whole.encoded_len() + length, head: whole, pages }))
}

async fn send_next(
    (mut cursor, call): (Cursor, Call),
) -> Result<Option<(Vec<KeyValue>, (Cursor, Call))>> {
    call.client.seat.await_room().await;
    let page =
        cursor.next(&call).await.map_err(|it| if it == COMPACTED { OVERTAKEN } else { it })?;
    Ok(page.map(|page| (page.kvs, (cursor, call))))
}

impl Cursor {
    async fn next(&mut self, call: &Call) -> Result<Option<RangeResponse>> {
        let Some(mut request) = self.0.take() else { return Ok(None) };
        let outcome = execute(call, Operation::Range(&request), Some(RANGE_PAGE_BYTES)).await?;
        if request.revision <= 0 {
            request.revision = outcome.header.revision;
        }
        let page = outcome.range()?;
        let wanted = if request.limit > 0 { request.limit } else { i64::MAX };
        let limit = wanted - i64::try_from(page.kvs.len()).unwrap_or(wanted);
        if let Some(last) = page.kvs.last().filter(|_| page.more && limit > 0) {
            // The node has that revision by now.
            let key = [&last.key[..], &[0]].concat().into();
            self.0 = Some(RangeRequest { key, limit, serializable: true, ..request });
        }
        Ok(Some(page))
    }
}

fn length_of(kvs: &[KeyValue]) -> usize {
    prost::encoding::message::encoded_len_repeated(KVS, kvs)
}

const TOO_LONG: Status =
    Code::ResourceExhausted.saying("the reply exceeds 2 GiB: ask for fewer keys");
const OVERTAKEN: Status = Code::Unavailable
    .saying("the revision was compacted while it was read: try again, or raise etcd-history-bytes");
