//! Asks the nodes of a development cluster how they are.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use warlock_paxos::{Ballot, NodeId, View};

/// Time between two rounds of questions while a node is not ready, and while all are.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CALM_INTERVAL: Duration = Duration::from_millis(500);

/// A node that does not answer for so long counts as not ready.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);

/// Longest answer that is read, in bytes.
const ANSWER_LENGTH_MAX: u64 = 4096;

/// Parses a ballot such as `v1.b3.n2`.
fn parse_ballot(text: &str) -> Option<Ballot> {
    let mut parts = text.split('.');
    let view = View::new(parts.next()?.strip_prefix('v')?.parse().ok()?);
    let round = parts.next()?.strip_prefix('b')?.parse().ok()?;
    let node = NodeId::new(parts.next()?.strip_prefix('n')?.parse().ok()?);
    parts.next().is_none().then_some(Ballot { view, round, node })
}

/// The master's ballot as a ready node reports it, or the reason why the node is not ready. A node
/// that needs a login names no master.
type Answer = Result<Option<Ballot>, String>;

/// Asks all nodes, again and again.
pub(super) struct Watcher {
    nodes: Vec<(SocketAddr, Answer)>,
    waited: bool,
}

impl Watcher {
    pub(super) fn new(https: impl IntoIterator<Item = SocketAddr>) -> Self {
        let nodes = https.into_iter().map(|address| (address, Err("not asked yet".to_owned())));
        Self { nodes: nodes.collect(), waited: true }
    }

    /// Waits a while, then asks all nodes. May be dropped and called again at any time.
    pub(super) async fn poll(&mut self) {
        if !self.waited {
            sleep(if self.all_ready() { CALM_INTERVAL } else { POLL_INTERVAL }).await;
            self.waited = true;
        }
        let mut asks = JoinSet::new();
        for (position, &(address, _)) in self.nodes.iter().enumerate() {
            asks.spawn(async move { (position, ask(address).await) });
        }
        while let Some(Ok((position, answer))) = asks.join_next().await {
            self.nodes[position].1 = answer;
        }
        self.waited = false;
    }

    pub(super) fn all_ready(&self) -> bool {
        self.nodes.iter().all(|(_, answer)| answer.is_ok())
    }

    pub(super) fn any_ready(&self) -> bool {
        self.nodes.iter().any(|(_, answer)| answer.is_ok())
    }

    /// The highest ballot that a ready node names.
    pub(super) fn newest_master(&self) -> Option<Ballot> {
        self.nodes.iter().filter_map(|(_, answer)| *answer.as_ref().ok()?).max()
    }

    /// Why which node is not ready.
    pub(super) fn reasons(&self) -> String {
        let reasons = (1..).zip(&self.nodes).filter_map(|(node, (_, answer))| {
            answer.as_ref().err().map(|reason| format!("node {node}: {reason}"))
        });
        reasons.collect::<Vec<_>>().join("; ")
    }
}

async fn ask(address: SocketAddr) -> Answer {
    let fetched = timeout(ANSWER_TIME_MAX, fetch(address)).await.map_err(|_| "no answer")?;
    judge(&fetched.map_err(|error| error.to_string())?)
}

async fn fetch(address: SocketAddr) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let request = b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await?;
    let mut response = String::new();
    stream.take(ANSWER_LENGTH_MAX).read_to_string(&mut response).await?;
    Ok(response)
}

/// Understands the response of `/readyz`.
fn judge(response: &str) -> Answer {
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((response, ""));
    let master = body
        .lines()
        .find_map(|line| line.strip_prefix("master "))
        .and_then(|line| line.split_once(' '))
        .and_then(|(_, ballot)| parse_ballot(ballot));
    head.starts_with("HTTP/1.1 200").then_some(master).ok_or_else(|| body.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_of_the_ready_page_are_understood() {
        let ready = "HTTP/1.1 200 OK\r\na: b\r\n\r\nready\nmaster n2 v1.b3.n2\n";
        assert_eq!(judge(ready).unwrap().unwrap().to_string(), "v1.b3.n2");
        assert_eq!(judge("HTTP/1.1 200 OK\r\n\r\nready\n"), Ok(None));
        for unready in [
            "HTTP/1.1 503 Service Unavailable\r\n\r\nnot ready: no master\n",
            "HTTP/1.1 503 Service Unavailable\r\n\r\nready\nmaster n2 v1.b3.n2\n",
            "",
        ] {
            assert!(judge(unready).is_err(), "{unready}");
        }
    }

    #[test]
    fn ballots_are_ordered_and_exact() {
        let ballot = |text| parse_ballot(text).unwrap();
        assert!(ballot("v1.b10.n1") > ballot("v1.b9.n3"));
        assert!(ballot("v2.b1.n1") > ballot("v1.b9.n3"));
        for bad in ["", "v1.b1", "v1.b1.n1.x", "1.1.1", "v1.b1.n70000"] {
            assert_eq!(parse_ballot(bad), None, "{bad}");
        }
    }
}
