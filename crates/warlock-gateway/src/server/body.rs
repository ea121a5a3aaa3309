//! The bodies of requests and responses.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use tokio::time::{Instant, timeout_at};

use super::limits::SMALL_BODY;
use super::refusal::Refusal;
use super::table::{Phase, Seat};

/// Reads a whole body. The seat holds one that is not small, until the caller releases it.
///
/// Hyper sends `100 Continue` at the first read, so a length that is refused is never uploaded.
pub(super) async fn read(mut body: Incoming, seat: &Seat) -> Result<Bytes, Refusal> {
    let limits = seat.limits();
    if body.size_hint().lower() > limits.body_bytes as u64 {
        return Err(Refusal::LargeBody(limits.body_bytes));
    }
    seat.activity().enter(Phase::Upload);
    let (end, mut bytes, mut held) = (Instant::now() + limits.body_time, Vec::new(), SMALL_BODY);
    while !body.is_end_stream() {
        let next = timeout_at(end.min(Instant::now() + limits.body_pause), body.frame()).await;
        let next = next.map_err(|_| Refusal::SlowBody(limits.body_time, limits.body_pause))?;
        let Some(frame) = next.transpose().map_err(|_| Refusal::BrokenBody)? else { break };
        // Trailers are dropped.
        let Ok(data) = frame.into_data() else { continue };
        let length = bytes.len() + data.len();
        if length > limits.body_bytes {
            return Err(Refusal::LargeBody(limits.body_bytes));
        }
        // Only what has come counts, so announcing a body takes nothing from others. It counts in
        // steps, so a trickle is no progress.
        if length > held {
            held = length.next_multiple_of(SMALL_BODY);
            seat.activity().enter(Phase::Upload);
            seat.hold_input(held).map_err(Refusal::NoMemory)?;
        }
        bytes.extend_from_slice(&data);
    }
    Ok(bytes.into())
}

/// The body of a response. One without a known length is a stream, and ends when the gateway stops.
pub(super) struct Outgoing {
    body: Body,
    seat: Arc<Seat>,
}

impl Outgoing {
    pub(super) fn new(body: Body, seat: Arc<Seat>, is_upgrade: bool) -> Self {
        let mut activity = seat.activity();
        activity.response_bytes = body.size_hint().lower().try_into().unwrap_or(usize::MAX);
        activity.phase = if is_upgrade { Phase::Upgraded } else { Phase::Running };
        drop(activity);
        Self { body, seat }
    }
}

impl HttpBody for Outgoing {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.seat.is_stopping() && self.body.size_hint().exact().is_none() {
            return Poll::Ready(None);
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        let mut activity = self.seat.activity();
        if activity.phase == Phase::Running {
            activity.phase = Phase::Sending;
        }
    }
}
