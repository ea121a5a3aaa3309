//! The dialer's side of the handshake, and the requests that consist of one handshake.

use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;
use warlock_node::{BootstrapReply, JoinReply, JoinRequest, Rejection, StartRejection, Statement};
use warlock_wal::{ClusterKey, Secret};

use super::handshake::{
    self, Accept, Admission, Exchange, FormerMember, HandshakeError, Hello, LocalIdentity,
    Preamble, Purpose, Reply, Welcome,
};
use super::limits::{CALL_TIME_MAX, JOIN_TIME_MAX};

/// How another node relates to a cluster that was restored or recovered.
#[derive(Debug)]
pub(crate) enum Relative {
    /// It is a running member of the former cluster.
    Former(FormerMember),
    /// It is such a member, and was told that its cluster has ended.
    Ended,
    /// It started a cluster from the same state, and has the better claim.
    Successor,
}

/// Asks, without a proof, which node listens at `address`.
pub(crate) async fn probe(
    address: &str,
    local: &LocalIdentity,
) -> Result<BootstrapReply, HandshakeError> {
    bootstrap_reply(request(address, local, None, Purpose::Probe, CALL_TIME_MAX).await?)
}

/// Asks a member of this node's cluster what it has. It does not record a boot of this node.
pub(crate) async fn probe_member(
    address: &str,
    local: &LocalIdentity,
    key: &ClusterKey,
) -> Result<Accept, HandshakeError> {
    let reply = request(address, local, Some(key), Purpose::Probe, CALL_TIME_MAX).await?;
    if let Reply::Accept(accept) = reply { Ok(accept) } else { Err(unexpected(reply)) }
}

/// Asks whether the node at `address` continues the cluster with this [end](ClusterKey::ended). A
/// member seals its welcome with the cluster's key, which is not known here, and its reply with the
/// end. If `ends` returns a rejection for the reply, the member is told that its cluster has ended.
pub(crate) async fn probe_former(
    address: &str,
    local: &LocalIdentity,
    end: &ClusterKey,
    since_micros: u64,
    ends: impl Fn(&FormerMember) -> Option<Rejection>,
) -> Result<Relative, HandshakeError> {
    let request = async {
        let stream = &mut connect(address).await?;
        let (preamble, body) = begin(stream, Some(end)).await?;
        Welcome::decode(&body)?;
        let mut exchange = Exchange::new(Some(end), &preamble);
        if exchange.open(&body).is_err() {
            exchange = Exchange::new(Some(end), &preamble);
            exchange.skip(&body);
        }
        let hello = Hello { worked_until: since_micros, ..Hello::request(local, Purpose::Probe) };
        exchange.write(stream, hello.encode()).await?;
        let reply = Reply::decode(&exchange.read(stream).await?)?;
        let Reply::Former(former) = reply else {
            let is_successor = matches!(reply, Reply::Refuse { rejection: Some(_), .. });
            return if is_successor { Ok(Relative::Successor) } else { Err(unexpected(reply)) };
        };
        let rejection @ Some(_) = ends(&former) else { return Ok(Relative::Former(former)) };
        let reason = "another cluster was started from the state of this one".to_owned();
        exchange.write(stream, Reply::Refuse { reason, rejection, record: None }.encode()).await?;
        Ok(Relative::Ended)
    };
    within(CALL_TIME_MAX, address, request).await
}

/// Asks a member to add this node, whose data directory has this `seed`.
pub(crate) async fn join(
    address: &str,
    local: &LocalIdentity,
    join: JoinRequest,
    seed: Secret,
) -> Result<(JoinReply, Option<Admission>), HandshakeError> {
    let purpose = Purpose::Join { address: join.address, observer: join.observer, seed };
    match request(address, local, None, purpose, JOIN_TIME_MAX).await? {
        Reply::Join(reply, admission) => Ok((reply, admission)),
        Reply::Refuse { reason, .. } => Ok((JoinReply::Refused(reason), None)),
        Reply::Accept(_) | Reply::Bootstrap(_) | Reply::Former(_) => Err(HandshakeError::Malformed),
    }
}

/// Sends this node's statement to another initial member.
pub(crate) async fn bootstrap(
    address: &str,
    local: &LocalIdentity,
    statement: Statement,
) -> Result<BootstrapReply, HandshakeError> {
    let purpose = Purpose::Bootstrap(statement);
    bootstrap_reply(request(address, local, None, purpose, JOIN_TIME_MAX).await?)
}

/// Runs a handshake, and returns the reply and the protocol version. With a key, `hello` is sent
/// only after the listener has proven that it knows the key or its end.
pub(super) async fn introduce(
    stream: &mut TcpStream,
    key: Option<&ClusterKey>,
    hello: impl FnOnce() -> Hello,
) -> Result<(Reply, u16), HandshakeError> {
    let (preamble, body) = begin(stream, key).await?;
    let mut member = Exchange::new(key, &preamble);
    let mut successor = Exchange::new(key.map(ClusterKey::ended).as_ref(), &preamble);
    let (mut exchange, welcome, is_successor) = match (member.open(&body), successor.open(&body)) {
        (Err(_), Ok(welcome)) => (successor, welcome, true),
        (welcome, _) => (member, welcome?, false),
    };
    let Welcome { version, .. } = Welcome::decode(&welcome)?;
    exchange.write(stream, hello().encode()).await?;
    let reply = Reply::decode(&exchange.read(stream).await?)?;
    if !is_successor {
        return Ok((reply, version));
    }
    // A successor may say that this cluster has ended, and nothing else.
    let Reply::Refuse { reason, rejection, .. } = reply else {
        return Err(HandshakeError::Malformed);
    };
    let rejection = rejection.filter(|it| matches!(it.misfit, StartRejection::Ended(_)));
    Ok((Reply::Refuse { reason, rejection, record: None }, version))
}

/// Sends the preamble. Returns it and the answer, which is not verified yet.
async fn begin(
    stream: &mut TcpStream,
    key: Option<&ClusterKey>,
) -> Result<(Vec<u8>, Vec<u8>), HandshakeError> {
    let preamble = Preamble::new(key.map(|key| key.id), handshake::nonce()?).encode();
    handshake::write(stream, &preamble).await?;
    Ok((preamble, handshake::read_body(stream).await?))
}

async fn request(
    address: &str,
    local: &LocalIdentity,
    key: Option<&ClusterKey>,
    purpose: Purpose,
    time_max: Duration,
) -> Result<Reply, HandshakeError> {
    let hello = || Hello::request(local, purpose);
    let request = async { Ok(introduce(&mut connect(address).await?, key, hello).await?.0) };
    within(time_max, address, request).await
}

async fn connect(address: &str) -> Result<TcpStream, HandshakeError> {
    TcpStream::connect(address).await.map_err(|it| HandshakeError::Connect(address.to_owned(), it))
}

async fn within<T>(
    time_max: Duration,
    address: &str,
    request: impl Future<Output = Result<T, HandshakeError>>,
) -> Result<T, HandshakeError> {
    let timed_out = |_| HandshakeError::Timeout(address.into(), time_max);
    timeout(time_max, request).await.map_err(timed_out)?
}

fn bootstrap_reply(reply: Reply) -> Result<BootstrapReply, HandshakeError> {
    if let Reply::Bootstrap(reply) = reply { Ok(reply) } else { Err(unexpected(reply)) }
}

fn unexpected(reply: Reply) -> HandshakeError {
    let Reply::Refuse { reason, .. } = reply else { return HandshakeError::Malformed };
    HandshakeError::Declined(reason)
}
