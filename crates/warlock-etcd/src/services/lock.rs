//! The Lock service.

use warlock_etcd_messages::{
    DeleteRangeRequest, HeaderResponse, LockRequest, LockResponse, UnlockRequest,
};

use super::queue::Queue;
use super::{Call, kv};
use crate::status::Result;

pub(crate) async fn lock(call: &Call, request: LockRequest) -> Result<LockResponse> {
    let (own, revision) = Queue::named(&request.name).acquire(call, request.lease, None).await?;
    Ok(LockResponse { header: call.header(revision), key: own.key })
}

pub(crate) async fn unlock(
    call: &Call,
    UnlockRequest { key }: UnlockRequest,
) -> Result<HeaderResponse> {
    let response = kv::delete(call, DeleteRangeRequest { key, ..Default::default() }).await?;
    Ok(HeaderResponse { header: response.header })
}
