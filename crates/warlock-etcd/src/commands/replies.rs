//! Reads the replies of the `ETCD.*` commands. Each ends with some numbers.

use warlock_bridge::link::Reply;
use warlock_etcd_messages::{
    DeleteRangeResponse, Event, KeyValue, PutResponse, RangeResponse, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};

use super::requests::Operation;
use crate::status::{Result, UNEXPECTED};

/// The result of one operation of a transaction.
pub(crate) struct Outcome {
    /// Keys, or the results of a branch.
    elements: Vec<Reply>,
    count: i64,
    /// There are more keys, or the comparisons have held.
    pub(crate) flag: bool,
    /// Within a transaction it has only the revision.
    pub(crate) header: ResponseHeader,
}

/// The reply to `ETCD.CHANGES`.
pub(crate) struct Page {
    /// `None` if they are compacted, or too long to be read for all keys.
    pub(crate) events: Option<Vec<Event>>,
    /// The last revision that the page speaks for.
    pub(crate) covered: i64,
    pub(crate) newest: i64,
    /// The first revision at which a watch may start.
    pub(crate) floor: i64,
    /// The version of the users by which it was judged.
    pub(crate) users: i64,
}

impl Outcome {
    pub(crate) fn of(reply: Reply) -> Result<Self> {
        let (elements, [count, flag, revision]) = list(reply)?;
        let header = ResponseHeader { revision, ..ResponseHeader::default() };
        Ok(Self { elements, count, flag: flag != 0, header })
    }

    pub(crate) fn range(self) -> Result<RangeResponse> {
        let Self { elements, count, flag: more, header } = self;
        Ok(RangeResponse { header: Some(header), kvs: pairs(elements)?, more, count })
    }

    pub(crate) fn put(self) -> Result<PutResponse> {
        Ok(PutResponse { header: Some(self.header), prev_kv: pairs(self.elements)?.pop() })
    }

    pub(crate) fn deletion(self) -> Result<DeleteRangeResponse> {
        let Self { elements, count: deleted, header, .. } = self;
        Ok(DeleteRangeResponse { header: Some(header), deleted, prev_kvs: pairs(elements)? })
    }

    pub(crate) fn txn(self, request: &TxnRequest) -> Result<TxnResponse> {
        let Self { elements, flag: succeeded, header, .. } = self;
        let steps = if succeeded { &request.success } else { &request.failure };
        let responses = steps.iter().zip(elements).map(|(step, reply)| {
            let (outcome, mut response) = (Self::of(reply)?, ResponseOp::default());
            match Operation::of(step)? {
                Operation::Range(_) => response.response_range = Some(outcome.range()?),
                Operation::Put(_) => response.response_put = Some(outcome.put()?),
                Operation::Delete(_) => response.response_delete_range = Some(outcome.deletion()?),
                // etcd leaves the header of a nested transaction empty.
                Operation::Txn(nested) => {
                    let header = ResponseHeader::default();
                    response.response_txn = Some(Self { header, ..outcome }.txn(nested)?);
                }
            }
            Ok(response)
        });
        Ok(TxnResponse {
            header: Some(header),
            succeeded,
            responses: responses.collect::<Result<_>>()?,
        })
    }

    /// The first key that the last operation of a branch has found.
    pub(crate) fn pop_found(&mut self) -> Result<Option<KeyValue>> {
        let last = Self::of(self.elements.pop().ok_or(UNEXPECTED)?)?;
        last.elements.into_iter().next().map(pair).transpose()
    }
}

impl Page {
    pub(crate) fn of(reply: Reply) -> Result<Self> {
        let (mut rest, [covered, newest, floor, users]) = numbers(reply)?;
        let events = rest.pop().and_then(Reply::into_array).map(events).transpose()?;
        Ok(Self { events, covered, newest, floor, users })
    }
}

/// Splits the last `N` elements off an array.
pub(crate) fn numbers<const N: usize>(reply: Reply) -> Result<(Vec<Reply>, [i64; N])> {
    let (mut elements, mut numbers) = (reply.into_array().unwrap_or_default(), [0; N]);
    for number in numbers.iter_mut().rev() {
        let Some(Reply::Integer(last)) = elements.pop() else { return Err(UNEXPECTED) };
        *number = last;
    }
    Ok((elements, numbers))
}

/// The same for a reply that has one list before its numbers.
pub(crate) fn list<const N: usize>(reply: Reply) -> Result<(Vec<Reply>, [i64; N])> {
    let (mut rest, numbers) = numbers(reply)?;
    Ok((rest.pop().and_then(Reply::into_array).ok_or(UNEXPECTED)?, numbers))
}

fn events(replies: Vec<Reply>) -> Result<Vec<Event>> {
    let (mut events, mut replies) = (Vec::with_capacity(replies.len() / 2), replies.into_iter());
    while let Some((new, old)) = replies.next().zip(replies.next()) {
        let (kv, prev_kv) = (pair(new)?, (!old.is_null()).then(|| pair(old)).transpose()?);
        events.push(Event { kind: (kv.version == 0).into(), kv: Some(kv), prev_kv });
    }
    Ok(events)
}

fn pairs(replies: Vec<Reply>) -> Result<Vec<KeyValue>> {
    replies.into_iter().map(pair).collect()
}

fn pair(reply: Reply) -> Result<KeyValue> {
    let (mut rest, [create_revision, mod_revision, version, lease]) = numbers(reply)?;
    let (Some(Reply::Bulk(value)), Some(Reply::Bulk(key))) = (rest.pop(), rest.pop()) else {
        return Err(UNEXPECTED);
    };
    let (key, value) = (key.into(), value.into());
    Ok(KeyValue { key, create_revision, mod_revision, version, value, lease })
}
