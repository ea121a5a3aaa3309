//! The listener's side of the handshake: admits members, and answers single requests.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use warlock_errors::Phrase;
use warlock_node::client::Endpoint;
use warlock_node::{
    BootstrapReply, Credential, JoinReply, JoinRequest, JoinToken, Rejection, StartRejection,
};
use warlock_paxos::{Boot, NodeId};
use warlock_wal::ClusterKey;

use super::context::{Context, Link, PeerEvent, tune};
use super::handshake::{
    self, Accept, Exchange, FormerMember, HandshakeError, Hello, Lane, LocalIdentity, Mismatch,
    Preamble, Purpose, Reply, Welcome, check_member,
};
use super::limits::{HANDSHAKE_TIME_MAX, SILENCE_MAX};
use super::request::NO_WARRANT;
use super::secure::{Session, Stream, Terms};
use super::{death_notice, newcomer};

/// The interval at which a handshake looks whether the node has learned of its dialer.
const MEMBERSHIP_PAUSE: Duration = Duration::from_millis(2);

/// An incoming connection from a member, after its handshake.
pub(super) struct Inbound {
    pub(super) link: Arc<Link>,
    pub(super) lane: Lane,
    /// The number of this connection among the peer's connections on this lane.
    pub(super) number: u64,
    pub(super) boot: Boot,
    pub(super) terms: Terms,
}

/// What the dialer of a single request has proven.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Proof {
    None,
    /// It has the token that the founders share, which makes nobody a member.
    Founder,
    Member,
}

/// Why a connection ended with its handshake.
#[derive(Debug, thiserror::Error)]
pub(super) enum Closed {
    #[error("answered {0}")]
    Answered(NodeId),
    #[error("refused {0}: {1}")]
    Member(NodeId, Mismatch),
    #[error("refused a node that is not a member: {0}")]
    Outsider(Mismatch),
    #[error("received the death notice of {0}, boot {1}")]
    DeathNotice(NodeId, u64),
    /// The dialer's cluster and this one have a common origin.
    #[error("{0} {1}")]
    Relative(NodeId, &'static str),
    #[error("{0} is not believed: {NO_WARRANT}")]
    Unwarranted(NodeId),
    #[error("no handshake within {HANDSHAKE_TIME_MAX:?}")]
    Timeout,
    #[error("the node is stopping")]
    Stopping,
    #[error(transparent)]
    Failed(HandshakeError),
}

impl<E: Into<HandshakeError>> From<E> for Closed {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// Runs the handshake. Only the connection of a member stays open after it.
pub(super) async fn admit(
    context: &Context,
    socket: TcpStream,
) -> Result<(Inbound, Stream), Closed> {
    tune(&socket)?;
    let mut stream = context.credentials.accept(socket).await?;
    let (mut exchange, hello, terms) = authenticate(context, &mut stream).await?;
    let node = hello.identity.node;
    if let Err(mismatch) = check_terms(context, &hello, stream.session(), terms) {
        // The log should have the mismatch, even if the refusal cannot be sent.
        let _ = exchange.write(&mut stream, Reply::refusal(&mismatch).encode()).await;
        return Err(Closed::Member(node, mismatch));
    }
    match hello.purpose {
        Purpose::Messages(lane) | Purpose::Renewal(lane) => {
            let terms = terms.ok_or(HandshakeError::Unproven)?;
            Ok((admit_member(context, &mut stream, exchange, &hello, lane, terms).await?, stream))
        }
        Purpose::Join { .. } | Purpose::Bootstrap(_) | Purpose::Probe | Purpose::Keys => {
            let proof = match terms {
                Some(_) => Proof::Member,
                None if exchange.is_proven() => Proof::Founder,
                None => Proof::None,
            };
            let reply = answer(context, hello, proof, &stream).await?;
            exchange.write(&mut stream, reply.encode()).await?;
            Err(Closed::Answered(node))
        }
    }
}

/// Refuses a retired secret, and a plain connection where TLS is required. A probe without a proof
/// learns nothing that needs protection, and a node may send it before it has a certificate.
fn check_terms(
    context: &Context,
    hello: &Hello,
    session: Option<&Session>,
    terms: Option<Terms>,
) -> Result<(), Mismatch> {
    let keys = context.credentials.keyring().keys();
    if terms.zip(context.key()).is_some_and(|(it, first)| !it.has_accepted_secret(&keys, &first)) {
        return Err(Mismatch::RetiredSecret);
    }
    let is_required = match hello.purpose {
        Purpose::Probe if terms.is_none() => false,
        Purpose::Keys => true,
        Purpose::Messages(_)
        | Purpose::Renewal(_)
        | Purpose::Join { .. }
        | Purpose::Bootstrap(_)
        | Purpose::Probe => context.credentials.requires_tls(),
    };
    if session.is_none() && is_required {
        if terms.is_some() {
            context.report_refusal(hello.identity.node, &Mismatch::Plain);
        }
        return Err(Mismatch::Plain);
    }
    Ok(())
}

async fn admit_member(
    context: &Context,
    stream: &mut Stream,
    mut exchange: Exchange,
    hello: &Hello,
    lane: Lane,
    terms: Terms,
) -> Result<Inbound, Closed> {
    let node = hello.identity.node;
    let mut rejection = None;
    await_membership(context, hello).await;
    let (link, boot) = match check(context, hello, &mut rejection) {
        Ok(checked) => checked,
        Err(mismatch) => {
            let is_unknown = matches!(mismatch, Mismatch::Unknown { node, local } if node != local);
            let record = context.membership_record().filter(|_| is_unknown);
            let reply = Reply::Refuse { reason: mismatch.to_string(), rejection, record };
            // The log should have the mismatch, even if the refusal cannot be sent.
            let _ = exchange.write(stream, reply.encode()).await;
            return Err(Closed::Member(node, mismatch));
        }
    };
    if let Some(address) = hello.identity.moved_to.clone().filter(|it| !link.addresses.contains(it))
    {
        context.report(PeerEvent::Moved { node, address });
    }
    let number = if matches!(hello.purpose, Purpose::Renewal(_)) {
        *link.lane(lane).newest.borrow()
    } else {
        if lane == Lane::Main {
            // The content lane is opened after this one, so an open one is from an earlier process.
            link.content.supersede();
        }
        // The older connection delivers nothing from here on, so its messages follow no newer ones.
        link.lane(lane).supersede()
    };
    exchange.write(stream, acceptance(context).encode()).await?;
    link.lane(lane).outbox.peer_seen.notify_one();
    Ok(Inbound { link, lane, number, boot, terms })
}

/// Waits a moment for the newer membership that the dialer has, if that makes it a peer. At the
/// start of a cluster, and after a join, some member is always the first to know.
async fn await_membership(context: &Context, hello: &Hello) {
    let LocalIdentity { node, incarnation, .. } = hello.identity;
    let Some(record) = hello.record.as_ref() else { return };
    let is_newer = record.view > context.membership.lock().view();
    if !is_newer || context.link(node).is_some() || hello.check(&context.local).is_err() {
        return;
    }
    context.report_membership(node, Some(record.clone()));
    let is_peer =
        || context.link(node).is_some() && context.membership.lock().admits(node, incarnation);
    let learned = async {
        while !is_peer() {
            sleep(MEMBERSHIP_PAUSE).await;
        }
    };
    // If it does not come, the refusal says so.
    let _ = timeout(SILENCE_MAX / 4, learned).await;
}

/// Reads up to the hello, revealing nothing. The dialer proves that it belongs to this cluster, or
/// says that it belongs to none; then there are no terms.
async fn authenticate(
    context: &Context,
    stream: &mut Stream,
) -> Result<(Exchange, Hello, Option<Terms>), Closed> {
    let body = handshake::read_body(stream).await?;
    let (key, accepted) = (context.key(), context.accepted_keys());
    if let Some((node, start)) = accepted.iter().find_map(|key| death_notice::read(key, &body)) {
        context.report(PeerEvent::Died { node, start });
        return Err(Closed::DeathNotice(node, start.count));
    }
    let preamble = Preamble::decode(&body)?;
    let version = match preamble.check(key.as_ref().map(|key| key.id)) {
        Ok(version) => version,
        Err(mismatch) => {
            if let Some(cluster) = preamble.cluster.filter(|_| key.is_none()) {
                let from = stream.socket().peer_addr()?.ip();
                *context.sought_by.lock() =
                    Some(format!("a member of the cluster {cluster} at {from}"));
            }
            if let Some(former) = context.boots.former(preamble.cluster) {
                let exchange = Exchange::on(stream, Some(&former), &body);
                return Err(answer_former(context, stream, exchange, &preamble, mismatch).await?);
            }
            let _ = handshake::write(stream, &Reply::refusal(&mismatch).encode()).await;
            return Err(Closed::Outsider(mismatch));
        }
    };
    let first = key.filter(|_| preamble.cluster.is_some());
    let is_negotiated = first.is_some() && stream.session().is_some();
    let key = if is_negotiated { preamble.choose(accepted) } else { first.clone() };
    if is_negotiated && key.is_none() {
        let _ = handshake::write(stream, &Reply::refusal(&Mismatch::RetiredSecret).encode()).await;
        return Err(Closed::Outsider(Mismatch::RetiredSecret));
    }
    let terms = key.as_ref().map(|key| Terms::of(stream, key));
    let is_founder = preamble.offers_token() && stream.session().is_some();
    let token = preamble.choose(context.credentials.founders_key().into_iter().collect());
    if is_founder && token.is_none() {
        let _ = handshake::write(stream, &Reply::refusal(&Mismatch::OtherToken).encode()).await;
        return Err(Closed::Outsider(Mismatch::OtherToken));
    }
    let key = if is_founder { token } else { key };
    let mut exchange = Exchange::on(stream, key.as_ref(), &body);
    let mut successor = Exchange::on(stream, first.as_ref().map(ClusterKey::ended).as_ref(), &body);
    let welcome = exchange.seal(Welcome { version, nonce: handshake::nonce()? }.encode());
    handshake::write(stream, &welcome).await?;
    successor.skip(&welcome);
    let body = handshake::read_body(stream).await?;
    match exchange.open(&body) {
        Ok(hello) => Ok((exchange, Hello::decode(&hello)?, terms)),
        Err(error) => {
            let node = Hello::decode(&successor.open(&body).map_err(|_| error)?)?.identity.node;
            Err(answer_successor(context, stream, successor, node).await?)
        }
    }
}

/// Checks a dialer that has proven that it knows the cluster's key. Sets `rejection` if its data
/// directory was rolled back or runs twice.
fn check(
    context: &Context,
    hello: &Hello,
    rejection: &mut Option<Rejection>,
) -> Result<(Arc<Link>, Boot), Mismatch> {
    let (local, LocalIdentity { node, incarnation, .. }) =
        (context.local.node, hello.identity.clone());
    hello.check(&context.local)?;
    context.report_membership(node, hello.record.clone());
    let link = context.link(node).ok_or(Mismatch::Unknown { node, local })?;
    let checked = check_member(&context.membership.lock(), node, incarnation);
    checked
        .and_then(|()| hello.check_program(context.store.feature_version()))
        .inspect_err(|mismatch| context.report_refusal(node, mismatch))?;
    if context.boots.is_barred() {
        return Err(Mismatch::Barred(local));
    }
    context.boots.judge(node, &hello.boots).map_err(|found| {
        context.report_refusal(node, &found.misfit.told_by_others());
        Mismatch::Boot(rejection.insert(found).misfit.to_string())
    })?;
    Ok((link, hello.boots.starts.newest().ok_or(Mismatch::NoBoot)?))
}

fn acceptance(context: &Context) -> Reply {
    let LocalIdentity { incarnation, version, backend, client_address, .. } = context.local.clone();
    let (lanes, boots) = (Lane::COUNT, context.boots.report());
    let (software, lacks_certificate) = (version, context.credentials.lacks_certificate());
    Reply::Accept(Accept {
        incarnation,
        software,
        backend,
        client_address,
        lanes,
        boots,
        lacks_certificate,
    })
}

/// Answers a probe, a request to join or for keys, or the statement of another initial member.
async fn answer(
    context: &Context,
    hello: Hello,
    proof: Proof,
    stream: &Stream,
) -> Result<Reply, Closed> {
    let (is_proven, session) = (proof == Proof::Member, stream.session());
    if let Err(mismatch) = hello.check(&context.local) {
        return Ok(Reply::refusal(&mismatch));
    }
    let program = hello.check_program(context.store.feature_version());
    let LocalIdentity { node, incarnation, .. } = hello.identity;
    Ok(match hello.purpose {
        Purpose::Join { address, observer, token, .. } => {
            if let Err(mismatch) = program {
                return Ok(Reply::Join(JoinReply::Refused(mismatch.to_string()), None));
            }
            let (from, to) = (stream.socket().peer_addr()?, stream.socket().local_addr()?);
            let is_local = Endpoint::from(from).is_local_to(to.into());
            let credential = match token {
                Some(_) if session.is_none() => return Err(HandshakeError::Malformed.into()),
                Some(token) => Credential::Token(JoinToken::hash(&token)),
                None if is_proven => Credential::Secret,
                None => Credential::None { is_local },
            };
            let node = Some(node).filter(|node| node.number() > 0);
            let request = JoinRequest { node, incarnation, address, observer, credential };
            newcomer::answer::join(context, request).await.ok_or(Closed::Stopping)?
        }
        Purpose::Bootstrap(mut statement) => {
            if let Err(mismatch) = program {
                return Ok(Reply::refusal(&mismatch));
            }
            statement.terms.has_token = proof == Proof::Founder;
            let (reply, replied) = oneshot::channel();
            context.report(PeerEvent::Bootstrap { statement, reply });
            Reply::Bootstrap(replied.await.map_err(|_| Closed::Stopping)?)
        }
        Purpose::Probe if is_proven => acceptance(context),
        Purpose::Probe if context.key().is_some() => Reply::Bootstrap(BootstrapReply::Taken),
        Purpose::Probe => Reply::Bootstrap(BootstrapReply::Heard(context.local.incarnation)),
        Purpose::Keys if is_proven && session.is_some() => {
            match check_member(&context.membership.lock(), node, incarnation) {
                Ok(()) => Reply::Keys(Box::new((*context.credentials.keyring().keys()).clone())),
                Err(mismatch) => Reply::refusal(&mismatch),
            }
        }
        Purpose::Keys => return Err(HandshakeError::Unproven.into()),
        Purpose::Messages(_) | Purpose::Renewal(_) => return Err(HandshakeError::Malformed.into()),
    })
}

/// Tells a node that was restored or recovered from this cluster whether this one still works.
async fn answer_successor(
    context: &Context,
    stream: &mut Stream,
    mut exchange: Exchange,
    node: NodeId,
) -> Result<Closed, HandshakeError> {
    let boots = &context.boots;
    let reply = match context.membership_record().filter(|_| !boots.is_barred()) {
        Some(record) => Reply::Former(FormerMember { worked_until: boots.worked_until(), record }),
        None => Reply::refusal("this node is not an active member of its cluster"),
    };
    exchange.write(stream, reply.encode()).await?;
    // The successor may answer that this cluster has ended, since members may dial it at an old
    // address. Anyone with a backup could say that, so it does not end a cluster that works.
    let last = exchange.read(stream).await.unwrap_or_default();
    if let Ok(Reply::Refuse { rejection: Some(rejection), .. }) = Reply::decode(&last)
        && !boots.works()
    {
        let keys = context.credentials.keyring().keys();
        if !context.key().is_some_and(|key| keys.yields_to(key.id, &handshake::warrants(&last))) {
            return Ok(Closed::Unwarranted(node));
        }
        boots.note_rejection(node, Some(rejection)).await;
    }
    Ok(Closed::Relative(node, "starts a new cluster from the state of this one"))
}

/// Tells a member of the cluster from which this one was restored or recovered that its cluster has
/// ended. Otherwise such members could form a majority, and both clusters would grant each lock. If
/// they never stopped, this cluster has to end instead (`BootBook::ends`).
async fn answer_former(
    context: &Context,
    stream: &mut Stream,
    mut exchange: Exchange,
    preamble: &Preamble,
    mismatch: Mismatch,
) -> Result<Closed, HandshakeError> {
    let welcome = Welcome { version: preamble.negotiate()?, nonce: handshake::nonce()? };
    exchange.write(stream, welcome.encode()).await?;
    let hello = Hello::decode(&exchange.read(stream).await?)?;
    let (node, local) = (hello.identity.node, context.local.node);
    if context.boots.is_sibling(&hello) {
        return Ok(Closed::Relative(node, "is or was a member of this cluster"));
    }
    let membership = context.membership.lock().clone();
    if !context.boots.ends(&hello, membership.has_only_had(local)) {
        exchange.write(stream, Reply::refusal(Phrase::GivesWay.text()).encode()).await?;
        return Ok(Closed::Relative(node, "has a better claim to the state of this cluster"));
    }
    let address = membership.member(local).map(|it| it.address.clone()).unwrap_or_default();
    let rejection = Rejection { misfit: StartRejection::Ended(address), is_final: true };
    let keys = context.credentials.keyring().keys();
    let warrants = preamble.cluster.map_or_else(Vec::new, |former| keys.warrants(former));
    exchange.write(stream, handshake::ending(&mismatch.to_string(), rejection, &warrants)).await?;
    Ok(Closed::Relative(node, "belongs to the cluster that ended, and was told so"))
}
