//! Sends the requests of the etcd actors through gRPC, and gives the responses the form of the
//! `ETCD.*` replies that the checkers judge.

use bytes::Bytes;
use warlock_checkers::actors::etcd::{
    Comparison, LEASE_SECONDS, Operands, Operation, Request, Span,
};
use warlock_etcd_messages::{
    COMPARE_RESULTS, COMPARE_TARGETS, CompactionRequest, Compare, DeleteRangeRequest,
    HeaderResponse, KeyValue, LeaseGrantRequest, LeaseId, LeaseResponse, PutRequest, RangeRequest,
    RequestOp, ResponseHeader, ResponseOp, TxnRequest,
};
use warlock_resp::Value::{self, Array, Bulk, Integer};

use super::grpc::{Channel, Status};

pub(super) async fn call(channel: &Channel, request: &Request) -> Result<Value, Status> {
    let of_lease = |it: LeaseResponse| [it.id, it.ttl, revision(it.header.as_ref())];
    let numbers = match *request {
        Request::Write(ref operation, ref with) | Request::Read(ref operation, ref with) => {
            return transact(channel, encode(operation, with)).await;
        }
        Request::Compact(floor) => {
            let request = CompactionRequest { revision: floor, physical: false };
            let HeaderResponse { header } = channel.call("KV/Compact", &request).await?;
            return Ok(Integer(revision(header.as_ref())));
        }
        Request::Grant(id) => {
            let request = LeaseGrantRequest { ttl: LEASE_SECONDS.cast_signed(), id };
            of_lease(channel.call("Lease/LeaseGrant", &request).await?)
        }
        Request::Renew(id) => {
            of_lease(channel.call("Lease/LeaseKeepAlive", &LeaseId { id }).await?)
        }
        Request::Revoke(id) => {
            let HeaderResponse { header } =
                channel.call("Lease/LeaseRevoke", &LeaseId { id }).await?;
            [id, 0, revision(header.as_ref())]
        }
        Request::SetBudget | Request::Changes { .. } => unreachable!("{request:?} is no method"),
    };
    Ok(Array(numbers.map(Integer).into()))
}

/// Calls the method for that kind of operation.
async fn transact(channel: &Channel, request: RequestOp) -> Result<Value, Status> {
    let mut response = ResponseOp::default();
    let header = if let Some(range) = request.request_range {
        &response.response_range.insert(channel.call("KV/Range", &*range).await?).header
    } else if let Some(put) = request.request_put {
        &response.response_put.insert(channel.call("KV/Put", &*put).await?).header
    } else if let Some(delete) = request.request_delete_range {
        let deleted = channel.call("KV/DeleteRange", &*delete).await?;
        &response.response_delete_range.insert(deleted).header
    } else {
        let txn = request.request_txn.expect("an operation has a kind");
        &response.response_txn.insert(channel.call("KV/Txn", &*txn).await?).header
    };
    let newest = revision(header.as_ref());
    let mut current = newest - i64::from(has_written(&response));
    Ok(decode(&response, &mut current, newest))
}

fn encode(operation: &Operation, with: &Operands) -> RequestOp {
    let mut request = RequestOp::default();
    match operation {
        Operation::Get { span, is_old, limit } => {
            let ((key, range_end), limit) = (bounds(span), (*limit as u64).cast_signed());
            let revision = if *is_old { with.old } else { 0 };
            let range = RangeRequest { key, range_end, limit, revision, ..Default::default() };
            request.request_range = Some(range.into());
        }
        Operation::Put(key) => {
            let (key, value, lease) = (vec![*key].into(), with.value.clone().into(), with.lease);
            let put = PutRequest { key, value, lease, prev_kv: true, ..Default::default() };
            request.request_put = Some(put.into());
        }
        Operation::Delete(span) => {
            let (key, range_end) = bounds(span);
            let delete = DeleteRangeRequest { key, range_end, prev_kv: true };
            request.request_delete_range = Some(delete.into());
        }
        Operation::If { comparisons, then, otherwise } => {
            let [success, failure] =
                [then, otherwise].map(|all| all.iter().map(|it| encode(it, with)).collect());
            let compare = comparisons.iter().map(compare).collect();
            request.request_txn = Some(TxnRequest { compare, success, failure }.into());
        }
    }
    request
}

fn compare(Comparison { field, span, relation, operand }: &Comparison) -> Compare {
    let number = |words: &[&str], word| (0..).zip(words).find(|it| *it.1 == word).map(|it| it.0);
    let result = match *relation {
        "=" => "EQUAL",
        "<" => "LESS",
        ">" => "GREATER",
        _ => "NOT_EQUAL",
    };
    let (operand, (key, range_end)) =
        (|name| if *field == name { *operand } else { 0 }, bounds(span));
    Compare {
        result: number(COMPARE_RESULTS, result).expect("etcd has the relation"),
        target: number(COMPARE_TARGETS, field).expect("etcd has the field"),
        key,
        range_end,
        version: operand("VERSION"),
        create_revision: operand("CREATE"),
        mod_revision: operand("MOD"),
        lease: operand("LEASE"),
        value: Bytes::new(),
    }
}

fn has_written(response: &ResponseOp) -> bool {
    response.response_put.is_some()
        || response.response_delete_range.as_ref().is_some_and(|it| it.deleted > 0)
        || response.response_txn.as_ref().is_some_and(|it| it.responses.iter().any(has_written))
}

/// `current` is the revision so far, and becomes `newest` with the first change.
fn decode(response: &ResponseOp, current: &mut i64, newest: i64) -> Value {
    let (list, count, flag) = if let Some(range) = &response.response_range {
        (range.kvs.iter().map(pair).collect(), range.count, range.more)
    } else if let Some(put) = &response.response_put {
        (put.prev_kv.iter().map(pair).collect(), 1, false)
    } else if let Some(delete) = &response.response_delete_range {
        (delete.prev_kvs.iter().map(pair).collect(), delete.deleted, false)
    } else {
        let txn = response.response_txn.as_ref().expect("a response has a kind");
        let results = Vec::from_iter(txn.responses.iter().map(|it| decode(it, current, newest)));
        let count = (results.len() as u64).cast_signed();
        (results, count, txn.succeeded)
    };
    if has_written(response) {
        *current = newest;
    }
    Array(vec![Array(list), Integer(count), Integer(flag.into()), Integer(*current)])
}

pub(super) fn pair(it: &KeyValue) -> Value {
    let numbers = [it.create_revision, it.mod_revision, it.version, it.lease].map(Integer);
    Array([Bulk(it.key.to_vec()), Bulk(it.value.to_vec())].into_iter().chain(numbers).collect())
}

/// The `key` and `range_end` of a request.
pub(super) fn bounds(span: &Span) -> (Bytes, Bytes) {
    (vec![span.start].into(), Vec::from_iter((span.len() > 1).then_some(span.end)).into())
}

pub(super) fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, |it| it.revision)
}
