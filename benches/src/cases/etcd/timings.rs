//! Times lists, watches and failovers of any cluster with the etcd API.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{sleep, timeout};
use warlock_etcd_messages::{RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse};

use crate::etcd_load::{put, range};
use crate::grpc::{Channel, runtime};
use crate::workload::Recorder;
use crate::{Context as _, Error, Result};

const KEY: &[u8] = b"signal";
const VALUE: &[u8] = &[b'v'; 64];
const WATCHERS: usize = 1_000;
const PAGE: i64 = 500;

/// Between one write to the watchers and the next.
const PAUSE: Duration = Duration::from_millis(10);
const PATIENCE: Duration = Duration::from_secs(120);

/// Reads all `keys` keys of the workloads in pages at one revision, as Kubernetes does.
pub(super) fn listed_per_second(node: SocketAddr, keys: u64) -> Result<f64> {
    run(PATIENCE, async {
        let channel = Channel::open(node).await?;
        let (key, range_end) = ("key:".into(), "key;".into());
        let mut request = RangeRequest { key, range_end, limit: PAGE, ..RangeRequest::default() };
        let (began, mut listed) = (Instant::now(), 0);
        loop {
            let page = range(&channel, &request).await?;
            listed += page.kvs.len() as u64;
            let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
            request.key = [&last.key[..], &[0]].concat().into();
            if request.revision == 0 {
                request.revision = page.header.unwrap_or_default().revision;
            }
        }
        if listed != keys {
            return Err(Error::new(format!("{node} lists {listed} of {keys} keys")));
        }
        Ok(keys as f64 / began.elapsed().as_secs_f64())
    })
}

/// From sending a write to the first of `nodes` until the watchers on all of them have it.
pub(super) fn watch_p99_ms(nodes: &[SocketAddr], length: Duration) -> Result<f64> {
    run(PATIENCE + length, async {
        let create = WatchCreateRequest { key: KEY.into(), ..WatchCreateRequest::default() };
        let request = WatchRequest { create_request: Some(create), ..WatchRequest::default() };
        let mut watches = Vec::new();
        for &node in nodes.iter().cycle().take(WATCHERS) {
            let channel = Channel::open(node).await?;
            let mut watch = channel.stream("/etcdserverpb.Watch/Watch", &request).await?;
            watch.next::<WatchResponse>().await?;
            watches.push(watch);
        }
        let (writer, mut recorder) = (Channel::open(nodes[0]).await?, Recorder::start()?);
        while recorder.started().elapsed() < length {
            sleep(PAUSE).await;
            let sent = Instant::now();
            let revision = put(&writer, KEY.into(), VALUE.into()).await?;
            for watch in &mut watches {
                let reply: WatchResponse = watch.next().await?;
                if !reply
                    .events
                    .iter()
                    .flat_map(|it| &it.kv)
                    .map(|it| it.mod_revision)
                    .eq([revision])
                {
                    return Err(Error::new(format!("{reply:?} in place of revision {revision}")));
                }
            }
            recorder.record(sent.elapsed(), 1);
        }
        Ok(recorder.finish().latency_us(99.0) / 1e3)
    })
}

/// From `kill` until one of the `others` acknowledges a write that was sent after it.
///
/// No write waits for an earlier one, which etcd may have forwarded to its dead leader.
pub(super) fn pause_ms(others: &[SocketAddr], kill: impl FnOnce() -> Result<()>) -> Result<f64> {
    run(PATIENCE, async {
        // A node that has just started promises nothing for a lease (L2).
        sleep(Duration::from_secs(1)).await;
        let mut channels = Vec::new();
        for &node in others {
            let channel = Channel::open(node).await?;
            put(&channel, KEY.into(), VALUE.into()).await?;
            channels.push(channel);
        }
        let ((sender, mut pauses), killed) = (unbounded_channel(), Instant::now());
        kill()?;
        loop {
            for channel in &channels {
                let (channel, sender) = (channel.clone(), sender.clone());
                tokio::spawn(async move {
                    put(&channel, KEY.into(), VALUE.into()).await.ok()?;
                    sender.send(killed.elapsed()).ok()
                });
            }
            sleep(Duration::from_millis(1).max(killed.elapsed() / 50)).await;
            if let Ok(pause) = pauses.try_recv() {
                return Ok(pause.as_secs_f64() * 1e3);
            }
        }
    })
}

fn run(patience: Duration, timing: impl Future<Output = Result<f64>>) -> Result<f64> {
    runtime()?.block_on(async { timeout(patience, timing).await.context("no answer")? })
}
