//! The task of one connection: plain or TLS as its first byte tells (A10), then HTTP/1.1 within the
//! time limits, then a close that loses no refusal.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep, timeout};
use warlock_bridge::auth::Visit;
use warlock_bridge::link::{AppPort, Peer};
use warlock_bridge::listener::{Encryption, open};

use super::body::Outgoing;
use super::limits::BUFFER_LENGTH;
use super::refusal::Refusal;
use super::stream::Watched;
use super::table::{Phase, Seat};

/// What answers the requests of a port.
pub(super) trait Responder: Send + Sync + 'static {
    fn answer(
        &self,
        request: Request<Incoming>,
        peer: Peer,
        seat: Arc<Seat>,
    ) -> impl Future<Output = Response<Outgoing>> + Send;
}

pub(super) async fn run<R: Responder>(
    stream: TcpStream,
    address: SocketAddr,
    port: Option<AppPort>,
    seat: Seat,
    responder: Arc<R>,
    encryption: Arc<dyn Encryption>,
) {
    let opened = timeout(seat.limits().head_time, open(stream, address, &*encryption)).await;
    let (Ok(Some((stream, peer))), seat) = (opened, Arc::new(seat)) else { return };
    let (limits, own) = (*seat.limits(), Arc::clone(&seat));
    let visit = Visit::new(Arc::<Seat>::downgrade(&seat));
    let stream = Watched::new(stream, Arc::clone(&seat), visit.clone());
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(visit.clone());
        if let Some(port) = &port {
            request.extensions_mut().insert(port.clone());
        }
        own.activity().phase = Phase::Running;
        let (responder, mut peer, seat, visit) =
            (Arc::clone(&responder), peer.clone(), Arc::clone(&own), visit.clone());
        peer.is_local = peer.is_local && !Peer::is_forwarded(request.headers());
        visit.set_open_ended(false);
        async move {
            let response = responder.answer(request, peer, seat).await;
            visit.set_open_ended(response.size_hint().exact().is_none());
            Ok::<_, Infallible>(response)
        }
    });
    let mut http = http1::Builder::new()
        .header_read_timeout(None)
        .max_header_size(limits.head_bytes)
        .max_buf_size(BUFFER_LENGTH)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    let (mut timer, mut is_told) = (pin!(sleep(limits.head_time)), false);
    let outcome = poll_fn(|context| {
        if seat.is_stopping() && !std::mem::replace(&mut is_told, true) {
            Pin::new(&mut http).graceful_shutdown();
        }
        match Pin::new(&mut http).poll(context) {
            Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
            Poll::Pending => poll_deadline(&seat, timer.as_mut(), context).map(|()| None),
        }
    });
    let outcome = outcome.await;
    // After an upgrade the handler has the stream.
    let Some(parts) = http.into_parts() else { return };
    let (stream, phase) = (parts.io.into_inner(), seat.activity().phase);
    let refusal = match outcome {
        None if phase == Phase::Head && !seat.is_stopping() => {
            Some(Refusal::SlowHead(limits.head_time))
        }
        Some(Err(error)) if stream.owes_refusal || error.is_parse_version_h2() => {
            Some(Refusal::of_head(&error, &limits))
        }
        Some(Ok(())) => None,
        None | Some(Err(_)) => return,
    };
    // Whatever fails now, the client has had its chance.
    let _ = timeout(limits.linger_time, part(stream.inner, refusal, &seat)).await;
}

/// Ready when the connection has waited too long for its client.
///
/// The timer moves once for each request, and only forward, which tokio does without a lock.
fn poll_deadline(seat: &Seat, mut timer: Pin<&mut Sleep>, context: &mut Context<'_>) -> Poll<()> {
    let (limits, mut activity) = (seat.limits(), seat.activity());
    activity.waker.get_or_insert_with(|| context.waker().clone());
    let deadline = match (activity.blocked, activity.phase) {
        (Some(since), _) => since + limits.unread_time,
        (None, Phase::New | Phase::Head) if seat.is_stopping() => return Poll::Ready(()),
        (None, Phase::New | Phase::Head) => activity.since + limits.head_time,
        (None, Phase::Idle) => activity.since + limits.idle_time,
        (None, Phase::Upload | Phase::Running | Phase::Sending | Phase::Upgraded) => {
            return Poll::Pending;
        }
    };
    if timer.deadline() != deadline {
        timer.as_mut().reset(deadline);
    }
    timer.poll(context)
}

/// Sends a last refusal, and drops what the client still sends of a request that was refused.
async fn part(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    refusal: Option<Refusal>,
    seat: &Seat,
) -> io::Result<()> {
    if let Some(refusal) = refusal {
        let (status, response) = refusal.encode();
        seat.statistics().count(status);
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await?;
    } else if !seat.activity().has_unread_input {
        return Ok(());
    }
    // With no waker, a stop ends the task.
    seat.activity().waker = None;
    let mut dropped = vec![0; BUFFER_LENGTH / 4];
    while !seat.is_stopping() && stream.read(&mut dropped).await? > 0 {
        tokio::task::yield_now().await;
    }
    Ok(())
}
