//! Who looks for a node at its address while it does not run. Members dial each other for as long
//! as they run, also those that nobody can reach from here: because a firewall refuses it, or
//! because they have moved.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout, timeout_at};
use warlock_node::{BootstrapReply, JoinReply, WRONG_CLUSTER};
use warlock_paxos::NodeId;
use warlock_wal::{ClusterId, ClusterKey};

use super::handshake::{
    self, HandshakeError, Hello, Knock, Original, Purpose, Reply, Talk, Welcome,
};
use super::limits::{CALL_TIME_MAX, SEEK_TIME_MAX};

/// Whoever called.
#[derive(Debug, Default)]
pub(crate) struct Callers {
    /// Members of clusters that are not that of the key.
    pub(crate) strangers: BTreeMap<ClusterId, IpAddr>,
    /// Members of the cluster of the key, and what they know of it.
    pub(crate) members: BTreeMap<NodeId, (IpAddr, Option<Original>)>,
    /// Somebody who has begun a cluster with the same state as this node, and later.
    pub(crate) heir: Option<IpAddr>,
}

/// Listens until every member has called that looks for one here and can reach it. Whoever asks is
/// told whether this node belongs to a cluster, which then began at this date with the state of
/// that of the key.
pub(crate) async fn await_callers(
    listener: &TcpListener,
    key: Option<&ClusterKey>,
    since_micros: Option<u64>,
) -> Callers {
    let (mut callers, end) = (Callers::default(), Instant::now() + SEEK_TIME_MAX);
    while let Ok(accepted) = timeout_at(end, listener.accept()).await {
        let Ok((mut stream, from)) = accepted else { continue };
        // Who says nothing that can be understood is no member.
        let _ =
            timeout(CALL_TIME_MAX, callers.hear(&mut stream, from.ip(), key, since_micros)).await;
    }
    callers
}

impl Callers {
    async fn hear(
        &mut self,
        stream: &mut TcpStream,
        from: IpAddr,
        key: Option<&ClusterKey>,
        since_micros: Option<u64>,
    ) -> Result<(), HandshakeError> {
        let body = handshake::read_body(stream).await?;
        let knock = Knock::decode(&body).ok_or(HandshakeError::Malformed)?;
        let key = key.filter(|key| Some(key.id) == knock.cluster);
        if let Some(cluster) = knock.cluster.filter(|_| key.is_none()) {
            self.strangers.insert(cluster, from);
            return Ok(());
        }
        let mut talk = Talk::new(key, &body);
        let version = knock.negotiate().map_err(io::Error::other)?;
        let nonce = handshake::nonce().map_err(io::Error::other)?;
        talk.write(stream, Welcome { version, nonce }.encode()).await?;
        let hello = Hello::decode(&talk.read(stream).await?).ok_or(HandshakeError::Malformed)?;
        let is_heir = since_micros.is_some() && hello.record.is_none();
        if key.is_some() && !is_heir {
            let (node, worked_until) = (hello.identity.node, hello.worked_until);
            let original = hello.record.map(|record| Original { worked_until, record });
            self.members.insert(node, (from, original));
        }
        let reply = match (since_micros, key, hello.purpose) {
            (Some(since), Some(_), _) if is_heir && since < hello.worked_until => {
                self.heir = Some(from);
                refusal("this node gives way, and does not serve yet")
            }
            (Some(_), None, Purpose::Call) => Reply::Found(BootstrapReply::Taken),
            (Some(_), None, Purpose::Join { .. }) => {
                let reason = "the node there has just started".to_owned();
                Reply::Join(JoinReply::Later(reason, None), None)
            }
            (Some(_), ..) => refusal(&format!("{WRONG_CLUSTER}this node was recovered")),
            (None, ..) => refusal("this node does not run"),
        };
        talk.write(stream, reply.encode()).await
    }
}

fn refusal(reason: &str) -> Reply {
    Reply::Refuse { reason: reason.to_owned(), rejection: None, record: None }
}
