//! Finds running nodes by listening at the address of a stopped one. Members keep dialing each
//! other, so this also finds those that have moved or are behind a firewall.

use std::collections::BTreeMap;
use std::net::IpAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout, timeout_at};
use warlock_errors::Phrase;
use warlock_node::{BootstrapReply, JoinReply, WRONG_CLUSTER};
use warlock_paxos::NodeId;
use warlock_wal::{ClusterId, ClusterKey};

use super::handshake::{
    self, Exchange, FormerMember, HandshakeError, Hello, Preamble, Purpose, Reply, Welcome,
};
use super::limits::{HANDSHAKE_TIME_MAX, SEEK_TIME_MAX};
use super::secure::Credentials;

/// The nodes that dialed.
#[derive(Debug, Default)]
pub struct Callers {
    /// Members of other clusters than that of the key.
    pub foreign: BTreeMap<ClusterId, IpAddr>,
    /// Members of the cluster of the key, and what they know of it.
    pub members: BTreeMap<NodeId, (IpAddr, Option<FormerMember>)>,
    /// A node that started a cluster from the same state as this node, but later.
    pub successor: Option<IpAddr>,
}

/// Listens until every member that can reach this address has dialed it. `since_micros` is set if
/// this node has a cluster, which replaced that of the key at that time.
pub async fn await_callers(
    listener: &TcpListener,
    credentials: &Credentials,
    key: Option<&ClusterKey>,
    since_micros: Option<u64>,
) -> Callers {
    let (mut callers, end) = (Callers::default(), Instant::now() + SEEK_TIME_MAX);
    while let Ok(accepted) = timeout_at(end, listener.accept()).await {
        let Ok((socket, from)) = accepted else { continue };
        // A caller that fails the handshake is not a member.
        let heard = callers.hear(socket, from.ip(), credentials, key, since_micros);
        let _ = timeout(HANDSHAKE_TIME_MAX, heard).await;
    }
    callers
}

impl Callers {
    async fn hear(
        &mut self,
        socket: TcpStream,
        from: IpAddr,
        credentials: &Credentials,
        key: Option<&ClusterKey>,
        since_micros: Option<u64>,
    ) -> Result<(), HandshakeError> {
        let stream = &mut credentials.accept(socket).await?;
        let body = handshake::read_body(stream).await?;
        let preamble = Preamble::decode(&body)?;
        let key = key.filter(|key| Some(key.id) == preamble.cluster);
        if let Some(cluster) = preamble.cluster.filter(|_| key.is_none()) {
            self.foreign.insert(cluster, from);
            return Ok(());
        }
        // If the key is that of this node's identity file, its secret may have been replaced.
        let chosen =
            key.and_then(|key| preamble.choose(credentials.keyring().keys().accepted(key)));
        let chosen = chosen.filter(|_| since_micros.is_none());
        let mut exchange = Exchange::on(stream, chosen.as_ref().or(key), &body);
        let welcome = Welcome { version: preamble.negotiate()?, nonce: handshake::nonce()? };
        exchange.write(stream, welcome.encode()).await?;
        let hello = Hello::decode(&exchange.read(stream).await?)?;
        let is_successor = since_micros.is_some() && hello.record.is_none();
        if key.is_some() && !is_successor {
            let (node, worked_until) = (hello.identity.node, hello.worked_until);
            let former = hello.record.map(|record| FormerMember { worked_until, record });
            self.members.insert(node, (from, former));
        }
        let reply = match (since_micros, key, hello.purpose) {
            (Some(since), Some(_), _) if is_successor && since < hello.worked_until => {
                self.successor = Some(from);
                Reply::refusal(&format!("{}, and does not serve yet", Phrase::GivesWay.text()))
            }
            (Some(_), None, Purpose::Probe) => Reply::Bootstrap(BootstrapReply::Taken),
            (_, None, Purpose::Join { .. }) => {
                let reason = "the node there is starting, or being restored".to_owned();
                Reply::Join(JoinReply::Later(reason, None), None)
            }
            (Some(_), ..) => Reply::refusal(&format!("{WRONG_CLUSTER}this node was recovered")),
            (None, ..) => Reply::refusal("this node is being restored or recovered"),
        };
        Ok(exchange.write(stream, reply.encode()).await?)
    }
}
