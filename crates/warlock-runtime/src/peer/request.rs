//! The dialer's side of the handshake, and the requests that consist of one handshake.

use tokio::net::TcpStream;
use tokio::time::timeout;
use warlock_errors::Phrase;
use warlock_node::{BootstrapReply, Rejection, StartRejection, WRONG_CLUSTER};
use warlock_wal::{ClusterKey, Secret};

use super::handshake::{
    self, Accept, Exchange, FormerMember, HandshakeError, Hello, LocalIdentity, Preamble, Purpose,
    Reply, Welcome,
};
use super::limits::{HANDSHAKE_TIME_MAX, SILENCE_MAX};
use super::secure::{Credentials, Stream, Terms, Watched};
use crate::keyring::Keys;

/// Why a successor that has only a backup is not believed.
pub(super) const NO_WARRANT: &str = "it was restored from a backup of this cluster, which is no \
                                     proof that this one has ended. Both would grant the same \
                                     locks: permanently stop all nodes of one of them";

/// A handshake between members that has come to its reply.
pub(super) struct Introduced {
    pub(super) stream: Stream,
    pub(super) terms: Terms,
    pub(super) reply: Reply,
    /// The protocol version.
    pub(super) version: u16,
}

/// How another node relates to a cluster that was restored or recovered.
#[derive(Debug)]
pub enum Relative {
    /// It is a running member of the former cluster.
    Former(FormerMember),
    /// It is such a member, and was told that its cluster has ended.
    Ended,
    /// It started a cluster from the same state, and has the better claim.
    Successor,
}

/// Asks, without a proof, which node listens at `address`.
pub async fn probe(address: &str, local: &LocalIdentity) -> Result<BootstrapReply, HandshakeError> {
    let hello = Hello::request(local, Purpose::Probe);
    let request = async { introduce(&mut Stream::Plain(connect(address).await?), &hello).await };
    bootstrap_reply(within(address, request).await?)
}

/// Asks a member of this node's cluster what it has. It does not record a boot of this node.
pub async fn probe_member(
    address: &str,
    local: &LocalIdentity,
    credentials: &Credentials,
    key: &ClusterKey,
) -> Result<Accept, HandshakeError> {
    let reply = ask_member(address, local, credentials, key, Purpose::Probe).await?;
    if let Reply::Accept(accept) = reply { Ok(accept) } else { Err(unexpected(reply)) }
}

/// Asks a member of this node's cluster for its keyring.
pub(super) async fn keys(
    address: &str,
    local: &LocalIdentity,
    credentials: &Credentials,
    key: &ClusterKey,
) -> Result<Keys, HandshakeError> {
    let reply = ask_member(address, local, credentials, key, Purpose::Keys).await?;
    if let Reply::Keys(keys) = reply { Ok(*keys) } else { Err(unexpected(reply)) }
}

/// Asks whether the node at `address` continues the cluster with this [end](ClusterKey::ended). A
/// member seals its welcome with the cluster's key, which is not known here, and its reply with the
/// end. If `ends` returns a rejection for the reply, the member is told that its cluster has ended,
/// with the `warrants`. The connection is plain, since the member may be of any release.
pub async fn probe_former(
    address: &str,
    local: &LocalIdentity,
    (end, warrants): (&ClusterKey, &[Secret]),
    since_micros: u64,
    ends: impl Fn(&FormerMember) -> Option<Rejection>,
) -> Result<Relative, HandshakeError> {
    let request = async {
        let stream = &mut Stream::Plain(connect(address).await?);
        let (preamble, body) = begin(stream, std::slice::from_ref(end)).await?;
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
        let Some(rejection) = ends(&former) else { return Ok(Relative::Former(former)) };
        let reason = "another cluster was started from the state of this one";
        exchange.write(stream, handshake::ending(reason, rejection, warrants)).await?;
        Ok(Relative::Ended)
    };
    within(address, request).await
}

/// Runs a handshake without a proof, as a node that belongs to no cluster.
pub(super) async fn introduce(stream: &mut Stream, hello: &Hello) -> Result<Reply, HandshakeError> {
    Welcome::decode(&begin(stream, &[]).await?.1)?;
    handshake::write(stream, &hello.encode()).await?;
    Reply::decode(&handshake::read_body(stream).await?)
}

/// Runs a handshake as a member of the cluster whose identity files have `key`. It uses TLS if this
/// node knows that it must, or if the listener says so: the state of this node may be behind.
pub(super) async fn introduce_member<F: Future<Output = Result<Watched, HandshakeError>>>(
    connect: impl Fn() -> F,
    credentials: &Credentials,
    key: &ClusterKey,
    hello: impl Fn() -> Hello,
) -> Result<Introduced, HandshakeError> {
    // Read first: a keyring that has a new secret also demands TLS.
    let keys = credentials.keyring().keys();
    if !credentials.dials_tls() {
        let plain = prove(Stream::Plain(connect().await?), &keys, key, &hello).await?;
        let asks_for_tls = |reason| Phrase::TlsRequired.is_in(reason);
        if !matches!(&plain.reply, Reply::Refuse { reason, .. } if asks_for_tls(reason)) {
            return Ok(plain);
        }
    }
    prove(credentials.encrypt(connect().await?).await?, &keys, key, hello).await
}

/// Sends `hello` only after the listener has proven that it knows an accepted secret, or the end of
/// the `first` key.
async fn prove(
    mut stream: Stream,
    keys: &Keys,
    first: &ClusterKey,
    hello: impl FnOnce() -> Hello,
) -> Result<Introduced, HandshakeError> {
    let accepted = keys.accepted(first);
    let (preamble, body) = begin(&mut stream, &accepted).await?;
    let open = |key: &ClusterKey| {
        let mut exchange = Exchange::on(&stream, Some(key), &preamble);
        exchange.open(&body).map(|welcome| (exchange, welcome, Terms::of(&stream, key)))
    };
    let member = accepted.iter().find_map(|key| open(key).ok());
    let is_successor = member.is_none();
    let (mut exchange, welcome, terms) = member.map_or_else(|| open(&first.ended()), Ok)?;
    let Welcome { version, .. } = Welcome::decode(&welcome)?;
    exchange.write(&mut stream, hello().encode()).await?;
    let body = exchange.open(&handshake::read_body(&mut stream).await?)?;
    let reply = match Reply::decode(&body)? {
        reply if !is_successor => reply,
        // A successor may say that this cluster has ended, and nothing else.
        Reply::Refuse { reason, rejection, .. } => {
            let rejection = rejection.filter(|it| matches!(it.misfit, StartRejection::Ended(_)));
            match rejection.is_none() || keys.yields_to(first.id, &handshake::warrants(&body)) {
                true => Reply::Refuse { reason, rejection, record: None },
                false => Reply::refusal(&format!("{WRONG_CLUSTER}{NO_WARRANT}")),
            }
        }
        Reply::Accept(_)
        | Reply::Join(..)
        | Reply::Bootstrap(_)
        | Reply::Former(_)
        | Reply::Keys(_) => return Err(HandshakeError::Malformed),
    };
    Ok(Introduced { stream, terms, reply, version })
}

/// Sends the preamble of a node that accepts these `keys`. Returns it and the answer, which is not
/// verified yet.
pub(super) async fn begin(
    stream: &mut Stream,
    keys: &[ClusterKey],
) -> Result<(Vec<u8>, Vec<u8>), HandshakeError> {
    let preamble = Preamble::new(keys.first().map(|key| key.id), handshake::nonce()?);
    let preamble = preamble.offering(if stream.session().is_some() { keys } else { &[] }).encode();
    handshake::write(stream, &preamble).await?;
    Ok((preamble, handshake::read_body(stream).await?))
}

async fn ask_member(
    address: &str,
    local: &LocalIdentity,
    credentials: &Credentials,
    key: &ClusterKey,
    purpose: Purpose,
) -> Result<Reply, HandshakeError> {
    let hello = || Hello::request(local, purpose.clone());
    let request = introduce_member(|| connect(address), credentials, key, hello);
    Ok(within(address, request).await?.reply)
}

pub(super) async fn connect(address: &str) -> Result<Watched, HandshakeError> {
    connect_socket(address).await.map(Watched::new)
}

pub(super) async fn connect_socket(address: &str) -> Result<TcpStream, HandshakeError> {
    let connected = warlock_client::internal::connect(address, SILENCE_MAX).await;
    connected.map_err(|error| match error.kind() == std::io::ErrorKind::TimedOut {
        true => HandshakeError::Silence,
        false => HandshakeError::Connect(address.to_owned(), error),
    })
}

/// Bounds a whole request, and names the `address` that was silent.
pub(super) async fn within<T>(
    address: &str,
    request: impl Future<Output = Result<T, HandshakeError>>,
) -> Result<T, HandshakeError> {
    let timed_out = |limit| Err(HandshakeError::Timeout(address.into(), limit));
    match timeout(HANDSHAKE_TIME_MAX, request).await {
        Ok(Err(HandshakeError::Silence)) => timed_out(SILENCE_MAX),
        Ok(result) => result,
        Err(_) => timed_out(HANDSHAKE_TIME_MAX),
    }
}

pub(super) fn bootstrap_reply(reply: Reply) -> Result<BootstrapReply, HandshakeError> {
    if let Reply::Bootstrap(reply) = reply { Ok(reply) } else { Err(unexpected(reply)) }
}

fn unexpected(reply: Reply) -> HandshakeError {
    let Reply::Refuse { reason, .. } = reply else { return HandshakeError::Malformed };
    HandshakeError::Declined(reason)
}
