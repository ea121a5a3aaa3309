//! The health check of gRPC. As in etcd it asks for no majority, so a liveness probe may use it.

use futures_util::{StreamExt, TryStreamExt, stream};
use warlock_etcd_messages::{HealthRequest, HealthResponse};

use super::{Call, Messages};
use crate::status::{Code, Result};

const SERVING: i32 = 1;
const SERVICE_UNKNOWN: i32 = 3;

pub(crate) async fn check(_: &Call, request: HealthRequest) -> Result<HealthResponse> {
    let response = request.service.is_empty().then_some(HealthResponse { status: SERVING });
    response.ok_or(Code::NotFound.saying("unknown service"))
}

/// The stream ends when the node stops.
pub(crate) async fn watch(
    _: &Call,
    requests: Messages<HealthRequest>,
) -> Result<Messages<HealthResponse>> {
    let first = requests.take(1).map_ok(|request| HealthResponse {
        status: if request.service.is_empty() { SERVING } else { SERVICE_UNKNOWN },
    });
    Ok(first.chain(stream::pending()).boxed())
}
