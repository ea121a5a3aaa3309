//! The handshake: who talks to whom, and in which version.
//!
//! ```text
//! "WLCKPEER" | length u16 | body | crc32c u32 of body     (little endian)
//! string:  length u16 | UTF-8
//!
//! dialler:  knock:   version_min u16 | version_max u16 | cluster u128, 0 if it has none | nonce
//!                    | line feed
//! acceptor: welcome: 0 u8 | version u16 | nonce               refuse: see below, without a proof
//! dialler:  hello:   cluster's name | from u16 | incarnation u128 | to u16 | lease_ns u64
//!                    | clock_error_per_mille u64 | software version | client address | back end
//!                    | lane u8 | what the lane needs | life | date u64 until which its cluster
//!                    worked | membership in force, of length 0 if none | newest feature
//!                    version u32; a hello that ends before it means 1
//! acceptor: accept:  0 u8 | incarnation u128 | software version | client address | lanes u8
//!                    | life
//!           refuse:  1 u8 | reason | misfit | membership in force, if the dialler is not part of
//!                    it
//!           join:    2 u8 | member 0 u8; elsewhere 1 u8, address; later 2 u8, reason; refused
//!                    3 u8, reason | key of the cluster and membership, once it is part of it
//!           (to a member that only calls, as one does that cannot start: accept)
//!           found:   3 u8 | heard 0 u8, incarnation u128; in force 1 u8; differs 2 u8, reason;
//!                    taken 3 u8
//!           goes on: 4 u8 | date u64 until which its cluster worked | membership in force
//! life:     starts that are not listed u64 | count u16 | number u64 of each other start
//!           | view u64 | round u64 | node u16 of its ballot | highest slot u64 | amnesia u8
//! misfit:   0 u8 none; 1 u8 older copy; 2 u8 second copy, address; 3 u8 its cluster has ended,
//!           address of the one that began with its state; then for ever u8
//! ```
//! Between members each body from the welcome on ends with a proof that its sender knows the
//! secret of the cluster: nobody takes anything from, or tells anything to, whoever does not. A
//! node that belongs to no cluster proves nothing, and can only ask to join or to found one. It is
//! called back at its address before it is admitted. A member of the cluster that ended when this
//! one began with its state is told so, under the secret of that.
//!
//! Bytes after the known fields are ignored, so a later version can append fields; but not behind
//! a refusal or an answer to a join that lacks its optional end, as they would be read as that.
//! A hello must stay readable in version 1 whatever the welcome says: while release 0.1.0 waits
//! for callers it repeats the dialler's newest version.

use std::fmt;
use std::io;

use bytes::{Buf, BufMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use warlock_node::{
    BootstrapReply, JoinReply, Rejection, Statement, Transcript, compare_clusters, incarnation_of,
};
use warlock_paxos::{
    BootReport, Boots, Durable, Incarnation, Membership, MembershipRecord, NodeId, Span,
    decode_membership, encode_membership,
};
use warlock_wal::{ClusterId, ClusterKey, Lineage, Secret};

use super::limits::{HANDSHAKE_LENGTH_MAX, STRING_LENGTH_MAX, VERSION_MAX, VERSION_MIN};
use super::lives::{put_life, put_rejection, take_life, take_rejection};

const MAGIC: [u8; 8] = *b"WLCKPEER";

/// What a node says of itself to every peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalIdentity {
    /// Name of the cluster.
    pub(crate) cluster: String,
    /// The node.
    pub(crate) node: NodeId,
    /// Its data directory.
    pub(crate) incarnation: Incarnation,
    /// Its length of the lease: a grant protects only a master that counts on the same (L1).
    pub(crate) lease: Span,
    /// Its bound of clock errors; must be equal for the same reason.
    pub(crate) clock_error_per_mille: u64,
    /// Version of `warlockd`.
    pub(crate) version: String,
    /// Where its clients connect, `host:port`.
    pub(crate) client_address: String,
    /// What keeps its data.
    pub(crate) backend: String,
}

/// A number that was never used before.
pub(super) type Nonce = [u8; 32];

/// The very first word of a dialler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Knock {
    /// Oldest version of the peer protocol that the dialler speaks.
    pub(super) version_min: u16,
    /// Newest version that it speaks.
    pub(super) version_max: u16,
    /// The cluster that it belongs to.
    pub(super) cluster: Option<ClusterId>,
    pub(super) nonce: Nonce,
}

/// The answer to a [`Knock`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Welcome {
    pub(super) version: u16,
    pub(super) nonce: Nonce,
}

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// What is small and useless when late: signs of life, votes, answers.
    Main,
    /// Parts of snapshots, which nothing else shall wait behind.
    Snapshots,
    /// One question of a node that is no member, and its answer.
    Join,
    /// The statement of a founder, and its answer.
    Found,
    /// What is or may be large, and what keeps its order with that. Opened behind the main lane.
    Content,
    /// The question who listens at an address, and its answer.
    Call,
}

impl Lane {
    /// How many there are between members.
    pub(super) const COUNT: u8 = 2;

    fn of(number: u8) -> Option<Self> {
        let all = [Self::Main, Self::Snapshots, Self::Join, Self::Found, Self::Content, Self::Call];
        all.into_iter().find(|lane| *lane as u8 == number)
    }
}

/// What a dialler says of itself.
#[derive(Clone, Debug)]
pub(super) struct Hello {
    pub(super) identity: LocalIdentity,
    /// Who the dialler believes it talks to.
    pub(super) to: NodeId,
    pub(super) purpose: Purpose,
    /// The starts of its directory; only members compare them.
    pub(super) life: BootReport,
    /// The membership in force where the dialler is: whoever is called may have missed it, and
    /// know nobody any more who could tell.
    pub(super) record: Option<MembershipRecord>,
    /// Until when the cluster of the dialler worked, as far as that knows, or the one did with
    /// whose state its own began: a date, in microseconds.
    pub(super) worked_until: u64,
    /// The newest feature version that the dialler supports.
    pub(super) feature_version: u32,
}

/// What a connection is for, with what is said on its lane only.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    /// To carry messages between members.
    Messages(Lane),
    /// The dialler wants to be a member.
    Join {
        /// Where it listens for peers.
        address: String,
        /// It wants no vote.
        observer: bool,
        /// Proves that it has the data directory of this incarnation.
        seed: Secret,
    },
    /// The dialler founds a cluster.
    Found(Statement),
    /// A member looks whether a node that wants to join is where it says, or whether another member
    /// is there.
    Call,
}

/// The answer to a [`Hello`].
#[derive(Clone, Debug)]
pub(super) enum Reply {
    Accept(Accept),
    Refuse {
        reason: String,
        /// What is wrong with the start of the dialler's directory.
        rejection: Option<Rejection>,
        /// The membership in force, for who is not part of it.
        record: Option<MembershipRecord>,
    },
    /// To [`Purpose::Join`], with the key of the cluster once the dialler is part of it.
    Join(JoinReply, Option<Admission>),
    /// To [`Purpose::Found`] and [`Purpose::Call`].
    Found(BootstrapReply),
    /// To a node that has begun a cluster with the state of this one.
    GoesOn(Original),
}

/// What a node gets once it is a member.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    pub(crate) key: ClusterKey,
    pub(crate) lineage: Lineage,
}

// The other half is for the membership.
const _: () = assert!(2 * Lineage::LENGTH_MAX <= HANDSHAKE_LENGTH_MAX);

/// A member of a cluster with whose state another one has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Original {
    /// Until when that cluster worked, as far as the member knows: a date, in microseconds.
    pub(crate) worked_until: u64,
    /// The membership that is in force where it is.
    pub(crate) record: MembershipRecord,
}

/// What somebody is to a node that has begun a cluster with the state of another one.
#[derive(Debug)]
pub(crate) enum Kin {
    /// A member of that other one.
    Original(Original),
    /// It has begun one with the same state, and its claim is better; with what it says.
    Heir(String),
}

impl Original {
    /// Whether that cluster worked after this date, which another clock has shown.
    pub(crate) const fn went_on_after(&self, date_micros: u64) -> bool {
        self.worked_until > date_micros.saturating_add(CLOCKS_APART_MICROS)
    }
}

/// What a node says that serves, to one that has begun a cluster with the same state later.
pub(crate) const GIVES_WAY: &str = "this node gives way";

/// By how much clocks may differ that are synchronised.
const CLOCKS_APART_MICROS: u64 = 1_000_000;

/// What the accepting node says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Accept {
    pub(super) incarnation: Incarnation,
    pub(super) software: String,
    pub(super) backend: String,
    pub(super) client_address: String,
    /// How many lanes it accepts.
    pub(super) lanes: u8,
    /// The starts of its directory.
    pub(super) life: BootReport,
}

/// Why a handshake failed.
#[derive(Debug)]
pub(super) enum HandshakeError {
    /// The other end closed, or the network broke.
    Io(io::Error),
    /// The first bytes are not those of a peer.
    Magic,
    /// A length is above its limit, or the fields do not fill the body.
    Malformed,
    /// The checksum does not match.
    Checksum,
    /// The other side does not prove that it belongs to the cluster; it may have said why.
    Unproven(Option<String>),
}

/// How the reason begins if it is none that the other side gave.
pub(super) const LOST: &str = "connection lost in the handshake";

impl fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => write!(f, "{LOST}: {error}"),
            Self::Magic => f.write_str(
                "the first bytes are not those of a Warlock peer: is that the port for peers, \
                 7379 by default?",
            ),
            Self::Malformed => f.write_str("malformed handshake"),
            Self::Checksum => f.write_str("handshake with a wrong checksum"),
            Self::Unproven(None) => f.write_str("no proof that it belongs to this cluster"),
            Self::Unproven(Some(reason)) => write!(f, "the peer refuses: {reason}"),
        }
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Knock {
    /// The first word of a member of `cluster`, or of a node that has none.
    pub(super) const fn new(cluster: Option<ClusterId>, nonce: Nonce) -> Self {
        Self { version_min: VERSION_MIN, version_max: VERSION_MAX, cluster, nonce }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_u16_le(self.version_min);
        body.put_u16_le(self.version_max);
        body.put_u128_le(self.cluster.map_or(0, ClusterId::bits));
        body.put_slice(&self.nonce);
        // A port for clients waits for the end of a line before it says that it is none for peers.
        body.put_u8(b'\n');
        body
    }

    pub(super) fn decode(mut body: &[u8]) -> Option<Self> {
        let version_min = body.try_get_u16_le().ok()?;
        let version_max = body.try_get_u16_le().ok()?;
        let cluster = body.try_get_u128_le().ok()?;
        let cluster = Some(cluster).filter(|bits| *bits != 0).map(ClusterId::new);
        Some(Self { version_min, version_max, cluster, nonce: take_bytes(&mut body)? })
    }

    /// The version that both speak, or why a node of the cluster `own` does not talk to the sender.
    pub(super) fn judge(&self, own: Option<ClusterId>) -> Result<u16, String> {
        compare_clusters(self.cluster, own)?;
        self.negotiate()
    }

    /// The newest version that both speak, or why there is none.
    pub(super) fn negotiate(&self) -> Result<u16, String> {
        let version = self.version_max.min(VERSION_MAX);
        if version < self.version_min.max(VERSION_MIN) {
            return Err(format!(
                "version mismatch: you speak {} to {} of the peer protocol, this node \
                 {VERSION_MIN} to {VERSION_MAX}: upgrade the older",
                self.version_min, self.version_max
            ));
        }
        Ok(version)
    }
}

impl Welcome {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = vec![0];
        body.put_u16_le(self.version);
        body.put_slice(&self.nonce);
        body
    }

    /// The welcome, or why there is none.
    pub(super) fn decode(mut body: &[u8]) -> Result<Self, String> {
        let malformed = || "malformed answer to the handshake".to_owned();
        if body.first() != Some(&0) {
            let Some(Reply::Refuse { reason, .. }) = Reply::decode(body) else {
                return Err(malformed());
            };
            return Err(format!("the peer refuses: {reason}"));
        }
        body.advance(1);
        let version = body.try_get_u16_le().map_err(|_| malformed())?;
        if !(VERSION_MIN..=VERSION_MAX).contains(&version) {
            return Err(format!(
                "the peer chose version {version}, this node offered {VERSION_MIN} to {VERSION_MAX}"
            ));
        }
        Ok(Self { version, nonce: take_bytes(&mut body).ok_or_else(malformed)? })
    }
}

/// What each side says after the first word, with proofs if it belongs to a cluster.
pub(super) struct Talk(Option<Transcript>);

impl Talk {
    /// Begins after `first`, the knock, under the key of the cluster that it names.
    pub(super) fn new(key: Option<&ClusterKey>, first: &[u8]) -> Self {
        Self(key.map(|key| Transcript::new(&key.secret, first)))
    }

    /// Whether the other side proves what it is.
    pub(super) const fn is_proven(&self) -> bool {
        self.0.is_some()
    }

    pub(super) async fn write(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        body: Vec<u8>,
    ) -> Result<(), HandshakeError> {
        write(stream, &self.sealed(body)).await
    }

    /// What this side says next, with the proof behind it.
    pub(super) fn sealed(&mut self, mut body: Vec<u8>) -> Vec<u8> {
        self.0.iter_mut().for_each(|transcript| transcript.seal(&mut body));
        body
    }

    pub(super) async fn read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> Result<Vec<u8>, HandshakeError> {
        self.open(&read_body(stream).await?)
    }

    /// Takes note of what was said under another key.
    pub(super) fn pass(&mut self, body: &[u8]) {
        self.0.iter_mut().for_each(|transcript| transcript.note(body));
    }

    /// What the other side said, if it has proven what it is.
    pub(super) fn open(&mut self, body: &[u8]) -> Result<Vec<u8>, HandshakeError> {
        let Some(transcript) = &mut self.0 else { return Ok(body.to_vec()) };
        transcript.open(body).map(<[u8]>::to_vec).ok_or_else(|| {
            // Without a proof there are only words for the log.
            let refusal = Reply::decode(body).and_then(Reply::reason);
            HandshakeError::Unproven(refusal)
        })
    }
}

impl Hello {
    pub(super) fn new(identity: &LocalIdentity, to: NodeId, lane: Lane, life: BootReport) -> Self {
        let purpose = Purpose::Messages(lane);
        let identity = identity.clone();
        let feature_version = warlock_store::FEATURE_VERSION;
        Self { identity, to, purpose, life, record: None, worked_until: 0, feature_version }
    }

    /// The question of a node that belongs to no cluster yet.
    pub(super) fn ask(identity: &LocalIdentity, purpose: Purpose) -> Self {
        let life = BootReport { starts: Boots::NONE, memory: Durable::NONE, state_lost: false };
        Self { purpose, ..Self::new(identity, NodeId::new(0), Lane::Main, life) }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        put_string(&mut body, &self.identity.cluster);
        body.put_u16_le(self.identity.node.number());
        body.put_u128_le(self.identity.incarnation.bits());
        body.put_u16_le(self.to.number());
        body.put_u64_le(self.identity.lease.nanos());
        body.put_u64_le(self.identity.clock_error_per_mille);
        put_string(&mut body, &self.identity.version);
        put_string(&mut body, &self.identity.client_address);
        put_string(&mut body, &self.identity.backend);
        match &self.purpose {
            Purpose::Messages(lane) => body.put_u8(*lane as u8),
            Purpose::Join { address, observer, seed } => {
                body.put_u8(Lane::Join as u8);
                put_string(&mut body, address);
                body.put_u8((*observer).into());
                body.put_slice(seed.expose());
            }
            Purpose::Found(statement) => {
                body.put_u8(Lane::Found as u8);
                put_statement(&mut body, statement);
            }
            Purpose::Call => body.put_u8(Lane::Call as u8),
        }
        put_life(&mut body, &self.life);
        body.put_u64_le(self.worked_until);
        match &self.record {
            Some(record) => put_record(&mut body, record),
            None => body.put_u16_le(0),
        }
        body.put_u32_le(self.feature_version);
        body
    }

    pub(super) fn decode(mut body: &[u8]) -> Option<Self> {
        let body = &mut body;
        let cluster = take_string(body)?;
        let node = NodeId::new(body.try_get_u16_le().ok()?);
        let incarnation = Incarnation::new(body.try_get_u128_le().ok()?);
        let to = NodeId::new(body.try_get_u16_le().ok()?);
        let lease = Span::from_nanos(body.try_get_u64_le().ok()?);
        let clock_error_per_mille = body.try_get_u64_le().ok()?;
        let version = take_string(body)?;
        let (client_address, backend) = (take_string(body)?, take_string(body)?);
        let purpose = match Lane::of(body.try_get_u8().ok()?)? {
            lane @ (Lane::Main | Lane::Snapshots | Lane::Content) => Purpose::Messages(lane),
            Lane::Join => {
                let (address, observer) = (take_string(body)?, body.try_get_u8().ok()? != 0);
                Purpose::Join { address, observer, seed: Secret::new(take_bytes(body)?) }
            }
            Lane::Found => Purpose::Found(take_statement(body, node, incarnation)?),
            Lane::Call => Purpose::Call,
        };
        let life = take_life(body)?;
        let worked_until = body.try_get_u64_le().ok()?;
        let record = take_record(body);
        let feature_version = body.try_get_u32_le().unwrap_or(1);
        let identity = LocalIdentity {
            cluster,
            node,
            incarnation,
            lease,
            clock_error_per_mille,
            version,
            client_address,
            backend,
        };
        Some(Self { identity, to, purpose, life, record, worked_until, feature_version })
    }

    /// Why `local` does not talk to the sender, if it does not.
    ///
    /// Whether the sender is a member, and with this incarnation, is for the caller to say.
    pub(super) fn judge(&self, local: &LocalIdentity) -> Result<(), String> {
        let remote = &self.identity;
        if matches!(self.purpose, Purpose::Call) {
            // Who only asks who is there need not agree with anything.
            return Ok(());
        }
        if remote.cluster != local.cluster {
            return Err(format!(
                "cluster.name differs: {:?} on {}, {:?} on {}",
                remote.cluster, remote.node, local.cluster, local.node
            ));
        }
        match &self.purpose {
            Purpose::Messages(_) if self.to != local.node => {
                return Err(format!("wrong node: you want {}, this is {}", self.to, local.node));
            }
            Purpose::Join { seed, .. } if incarnation_of(seed) != remote.incarnation => {
                return Err("the data directory is not the one that it says to be".to_owned());
            }
            Purpose::Messages(_) | Purpose::Join { .. } | Purpose::Found(_) | Purpose::Call => {}
        }
        let has_side = [remote, local].iter().any(|it| it.backend.starts_with("redis"));
        if has_side && remote.backend != local.backend {
            return Err(format!(
                "backend.kind differs: {:?} on {}, {:?} on {}; all nodes use redis, with the same \
                 modules, or none does",
                remote.backend, remote.node, local.backend, local.node
            ));
        }
        if remote.lease != local.lease {
            return Err(format!(
                "consensus.lease_ms differs: {} on {}, {} on {}; a lease is safe only if all agree",
                remote.lease.millis(),
                remote.node,
                local.lease.millis(),
                local.node
            ));
        }
        if remote.clock_error_per_mille != local.clock_error_per_mille {
            return Err(format!(
                "consensus.clock_error_max differs: {} per mille on {}, {} on {}",
                remote.clock_error_per_mille, remote.node, local.clock_error_per_mille, local.node
            ));
        }
        Ok(())
    }
}

impl Reply {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        match self {
            Self::Accept(accept) => {
                body.put_u8(0);
                body.put_u128_le(accept.incarnation.bits());
                put_string(&mut body, &accept.software);
                put_string(&mut body, &accept.client_address);
                body.put_u8(accept.lanes);
                put_life(&mut body, &accept.life);
                put_string(&mut body, &accept.backend);
            }
            Self::Refuse { reason, rejection, record } => {
                body.put_u8(1);
                put_string(&mut body, reason);
                put_rejection(&mut body, rejection.as_ref());
                if let Some(record) = record {
                    put_record(&mut body, record);
                }
            }
            Self::Join(reply, key) => {
                body.put_u8(2);
                put_join_reply(&mut body, reply, key.as_ref());
            }
            Self::Found(answer) => {
                body.put_u8(3);
                put_answer(&mut body, answer);
            }
            Self::GoesOn(Original { worked_until, record }) => {
                body.put_u8(4);
                body.put_u64_le(*worked_until);
                put_record(&mut body, record);
            }
        }
        body
    }

    pub(super) fn decode(mut body: &[u8]) -> Option<Self> {
        let body = &mut body;
        match body.try_get_u8().ok()? {
            0 => Some(Self::Accept(Accept {
                incarnation: Incarnation::new(body.try_get_u128_le().ok()?),
                software: take_string(body)?,
                client_address: take_string(body)?,
                lanes: body.try_get_u8().ok()?,
                life: take_life(body)?,
                backend: take_string(body)?,
            })),
            1 => {
                let reason = take_string(body)?;
                let rejection = take_rejection(body)?;
                Some(Self::Refuse { reason, rejection, record: take_record(body) })
            }
            2 => take_join_reply(body).map(|(reply, key)| Self::Join(reply, key)),
            3 => take_answer(body).map(Self::Found),
            4 => {
                let worked_until = body.try_get_u64_le().ok()?;
                Some(Self::GoesOn(Original { worked_until, record: take_record(body)? }))
            }
            _ => None,
        }
    }

    fn reason(self) -> Option<String> {
        if let Self::Refuse { reason, .. } = self { Some(reason) } else { None }
    }
}

fn put_record(body: &mut Vec<u8>, record: &MembershipRecord) {
    let bytes = encode_membership(record);
    body.put_u16_le(u16::try_from(bytes.len()).expect("members and addresses are limited"));
    body.put_slice(&bytes);
}

fn take_record(body: &mut &[u8]) -> Option<MembershipRecord> {
    let length = usize::from(body.try_get_u16_le().ok()?);
    let (bytes, rest) = body.split_at_checked(length)?;
    *body = rest;
    decode_membership(bytes).ok()
}

fn put_join_reply(body: &mut Vec<u8>, reply: &JoinReply, key: Option<&Admission>) {
    let (kind, text, membership) = match reply {
        JoinReply::Member(membership) => (0, "", Some(membership)),
        JoinReply::Elsewhere(address) => (1, address.as_str(), None),
        JoinReply::Later(reason, membership) => (2, reason.as_str(), membership.as_ref()),
        JoinReply::Refused(reason) => (3, reason.as_str(), None),
    };
    body.put_u8(kind);
    put_string(body, text);
    if let Some((membership, Admission { key, lineage })) = membership.zip(key) {
        key.encode(body);
        lineage.encode(body);
        put_record(body, membership.record());
    }
}

fn take_join_reply(body: &mut &[u8]) -> Option<(JoinReply, Option<Admission>)> {
    let (kind, text) = (body.try_get_u8().ok()?, take_string(body)?);
    let admitted = match body.is_empty() {
        true => None,
        false => {
            let (key, lineage) = (ClusterKey::decode(body)?, Lineage::decode(body)?);
            Some((Admission { key, lineage }, Membership::from_record(take_record(body)?).ok()?))
        }
    };
    let (key, membership) = admitted.unzip();
    let reply = match kind {
        0 => JoinReply::Member(membership?),
        1 => JoinReply::Elsewhere(text),
        2 => JoinReply::Later(text, membership),
        3 => JoinReply::Refused(text),
        _ => return None,
    };
    Some((reply, key))
}

fn put_statement(body: &mut Vec<u8>, statement: &Statement) {
    let Statement { founders, share, recorded, node: _, incarnation: _ } = statement;
    body.put_slice(share.expose());
    body.put_u128_le(recorded.map_or(0, ClusterId::bits));
    body.put_u8(u8::try_from(founders.len()).expect("settings limit the founders"));
    for (node, address) in founders {
        body.put_u16_le(node.number());
        put_string(body, address);
    }
}

fn take_statement(body: &mut &[u8], node: NodeId, incarnation: Incarnation) -> Option<Statement> {
    let share = Secret::new(take_bytes(body)?);
    let recorded = body.try_get_u128_le().ok()?;
    let recorded = Some(recorded).filter(|bits| *bits != 0).map(ClusterId::new);
    let count = body.try_get_u8().ok()?;
    let founder = |_| Some((NodeId::new(body.try_get_u16_le().ok()?), take_string(body)?));
    let founders = (0..count).map(founder).collect::<Option<_>>()?;
    Some(Statement { node, incarnation, founders, share, recorded })
}

fn put_answer(body: &mut Vec<u8>, answer: &BootstrapReply) {
    match answer {
        BootstrapReply::Heard(incarnation) => {
            body.put_u8(0);
            body.put_u128_le(incarnation.bits());
        }
        BootstrapReply::InForce => body.put_u8(1),
        BootstrapReply::Differs(reason) => {
            body.put_u8(2);
            put_string(body, reason);
        }
        BootstrapReply::Taken => body.put_u8(3),
    }
}

fn take_answer(body: &mut &[u8]) -> Option<BootstrapReply> {
    Some(match body.try_get_u8().ok()? {
        0 => BootstrapReply::Heard(Incarnation::new(body.try_get_u128_le().ok()?)),
        1 => BootstrapReply::InForce,
        2 => BootstrapReply::Differs(take_string(body)?),
        3 => BootstrapReply::Taken,
        _ => return None,
    })
}

fn take_bytes<const LENGTH: usize>(body: &mut &[u8]) -> Option<[u8; LENGTH]> {
    let mut bytes = [0; LENGTH];
    body.try_copy_to_slice(&mut bytes).ok()?;
    Some(bytes)
}

/// A number that was never used before.
pub(super) fn nonce() -> Result<Nonce, String> {
    let mut nonce = Nonce::default();
    getrandom::fill(&mut nonce).map_err(|error| format!("no random numbers: {error}"))?;
    Ok(nonce)
}

/// Reads one body; holds at most its limit, and stops at the first byte that cannot be right.
pub(super) async fn read_body(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<Vec<u8>, HandshakeError> {
    let mut magic = [0; MAGIC.len()];
    let mut length = 0;
    while length < magic.len() {
        match stream.read(&mut magic[length..]).await? {
            0 => return Err(HandshakeError::Io(io::ErrorKind::UnexpectedEof.into())),
            count => length += count,
        }
        if magic[..length] != MAGIC[..length] {
            return Err(HandshakeError::Magic);
        }
    }
    let length = usize::from(stream.read_u16_le().await?);
    if length > HANDSHAKE_LENGTH_MAX {
        return Err(HandshakeError::Malformed);
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    if stream.read_u32_le().await? != crc32c::crc32c(&body) {
        return Err(HandshakeError::Checksum);
    }
    Ok(body)
}

/// Writes one body.
pub(super) async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    body: &[u8],
) -> Result<(), HandshakeError> {
    stream.write_all(&envelope(body)).await?;
    Ok(())
}

pub(super) fn envelope(body: &[u8]) -> Vec<u8> {
    assert!(body.len() <= HANDSHAKE_LENGTH_MAX, "strings are cut so that every body fits");
    let length = u16::try_from(body.len()).expect("the limit of handshakes is below 64 KiB");
    let mut bytes = Vec::with_capacity(MAGIC.len() + 2 + body.len() + 4);
    bytes.put_slice(&MAGIC);
    bytes.put_u16_le(length);
    bytes.put_slice(body);
    bytes.put_u32_le(crc32c::crc32c(body));
    bytes
}

/// Appends `text`, cut to what a string may have.
pub(super) fn put_string(body: &mut Vec<u8>, text: &str) {
    let end = text.floor_char_boundary(STRING_LENGTH_MAX);
    body.put_u16_le(u16::try_from(end).expect("the limit of strings is below 64 KiB"));
    body.put_slice(&text.as_bytes()[..end]);
}

pub(super) fn take_string(body: &mut &[u8]) -> Option<String> {
    let length = usize::from(body.try_get_u16_le().ok()?);
    if length > STRING_LENGTH_MAX {
        return None;
    }
    let (text, rest) = body.split_at_checked(length)?;
    *body = rest;
    String::from_utf8(text.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans};

    use super::*;

    fn life() -> BootReport {
        BootReport {
            starts: Boots::new(9, vec![11, 12]).unwrap(),
            memory: Durable::NONE,
            state_lost: false,
        }
    }

    fn identity(node: u16) -> LocalIdentity {
        LocalIdentity {
            cluster: "blue".into(),
            node: NodeId::new(node),
            incarnation: incarnation_of(&Secret::new([7; 32])),
            lease: Span::from_millis(500),
            clock_error_per_mille: 50,
            version: "0.1.0".into(),
            client_address: "127.0.0.1:6379".into(),
            backend: "memory".into(),
        }
    }

    fn hello() -> Hello {
        Hello::new(&identity(1), NodeId::new(2), Lane::Snapshots, life())
    }

    fn knock() -> Knock {
        Knock::new(Some(ClusterId::new(5)), [3; 32])
    }

    /// One of each kind.
    fn hellos() -> Vec<Hello> {
        let statement = Statement {
            node: NodeId::new(1),
            incarnation: identity(1).incarnation,
            founders: [(NodeId::new(1), "a:1".to_owned()), (NodeId::new(2), "b:1".to_owned())]
                .into(),
            share: Secret::new([4; 32]),
            recorded: Some(ClusterId::new(9)),
        };
        let seed = Secret::new([7; 32]);
        let join = Purpose::Join { address: "a:1".into(), observer: true, seed };
        let membership = Membership::new(warlock_paxos::View::new(4), [NodeId::new(1)]);
        let told = Hello { record: Some(membership.record().clone()), ..hello() };
        let asks =
            [join, Purpose::Found(statement), Purpose::Call].map(|it| Hello::ask(&identity(1), it));
        asks.into_iter().chain([hello(), told]).collect()
    }

    fn replies() -> Vec<Reply> {
        let membership = Membership::new(warlock_paxos::View::new(4), [NodeId::new(1)]);
        let key = ClusterKey { id: ClusterId::new(9), secret: Secret::new([8; 32]) };
        let accept = Accept {
            incarnation: Incarnation::new(5),
            software: "0.1.0".into(),
            backend: "disk".into(),
            client_address: "a:1".into(),
            lanes: 2,
            life: life(),
        };
        let record = Some(membership.record().clone());
        let later = |membership| JoinReply::Later("why".into(), membership);
        vec![
            Reply::Accept(accept),
            Reply::Refuse { reason: "because".into(), rejection: None, record: None },
            Reply::Refuse { reason: "because".into(), rejection: None, record },
            Reply::Join(
                JoinReply::Member(membership.clone()),
                Some(Admission { key: key.clone(), lineage: Lineage::NONE }),
            ),
            Reply::Join(JoinReply::Elsewhere("a:1".into()), None),
            Reply::Join(later(Some(membership)), Some(Admission { key, lineage: Lineage::NONE })),
            Reply::Join(later(None), None),
            Reply::Join(JoinReply::Refused("no".into()), None),
            Reply::Found(BootstrapReply::Heard(Incarnation::new(5))),
            Reply::Found(BootstrapReply::InForce),
            Reply::Found(BootstrapReply::Differs("in this".into())),
            Reply::Found(BootstrapReply::Taken),
        ]
    }

    #[test]
    fn bodies_survive_the_round_trip() {
        for hello in hellos() {
            let body = hello.encode();
            assert_eq!(Hello::decode(&body).expect("it was encoded").encode(), body, "{hello:?}");
        }
        for reply in replies() {
            let body = reply.encode();
            assert_eq!(Reply::decode(&body).expect("it was encoded").encode(), body, "{reply:?}");
        }
        assert_eq!(Knock::decode(&knock().encode()), Some(knock()));
        let welcome = Welcome { version: VERSION_MAX, nonce: [6; 32] };
        assert_eq!(Welcome::decode(&welcome.encode()), Ok(welcome));
    }

    #[test]
    fn cut_and_changed_bodies_never_panic() {
        let bodies = hellos().into_iter().map(|hello| hello.encode());
        for body in bodies.chain(replies().into_iter().map(|reply| reply.encode())) {
            for length in 0..body.len() {
                let _ = (Hello::decode(&body[..length]), Reply::decode(&body[..length]));
                let mut changed = body.clone();
                changed[length] ^= 0xff;
                let _ = (Hello::decode(&changed), Reply::decode(&changed));
                let _ = (Knock::decode(&changed[..length]), Welcome::decode(&changed[..length]));
            }
        }
    }

    #[test]
    fn a_port_for_clients_answers_a_peer() {
        let mut parser = RequestParser::new(RequestLimits::AUTHENTICATED);
        let progress = parser.parse(&envelope(&knock().encode()), &mut RequestSpans::default());
        assert!(!matches!(progress, Ok(Progress::Incomplete)), "it waits for more");
    }

    #[test]
    fn secrets_are_not_shown() {
        for hello in hellos() {
            let text = format!("{hello:?}");
            assert!(!text.contains("7, 7, 7") && !text.contains("4, 4, 4"), "{text}");
        }
        for reply in replies() {
            assert!(!format!("{reply:?}").contains("8, 8, 8"));
        }
    }

    #[test]
    fn strings_are_cut_at_a_character() {
        let text = format!("{}\u{e4}", "x".repeat(STRING_LENGTH_MAX - 1));
        let refusal = Reply::Refuse { reason: text, rejection: None, record: None };
        let cut = Reply::decode(&refusal.encode()).and_then(Reply::reason);
        assert_eq!(cut.map(|cut| cut.len()), Some(STRING_LENGTH_MAX - 1));
    }

    #[test]
    fn the_cluster_is_compared_before_anything_else() {
        let own = |bits| Some(ClusterId::new(bits));
        assert_eq!(knock().judge(own(5)), Ok(VERSION_MAX));
        let newer = Knock { version_min: 8, version_max: 9, ..knock() };
        assert!(newer.judge(own(6)).unwrap_err().starts_with("wrong cluster: you belong to 0"));
        assert!(newer.judge(own(5)).unwrap_err().starts_with("version mismatch: you speak 8 to 9"));
        assert_eq!(knock().judge(None), Err("this node belongs to no cluster yet".to_owned()));
        assert_eq!(Knock::new(None, [3; 32]).judge(own(5)), Ok(VERSION_MAX), "it wants to join");
    }

    #[test]
    fn newest_common_version_is_taken() {
        let next = Knock { version_max: VERSION_MAX + 1, ..knock() };
        assert_eq!(next.judge(Some(ClusterId::new(5))), Ok(VERSION_MAX), "it still speaks ours");
        let refused = Welcome { version: VERSION_MAX + 1, nonce: [6; 32] };
        assert!(Welcome::decode(&refused.encode()).unwrap_err().contains("chose version"));
    }

    #[test]
    fn every_disagreement_has_its_reason() {
        let local = identity(2);
        assert_eq!(hello().judge(&local), Ok(()));
        let refusal = |change: fn(&mut Hello)| {
            let mut hello = hello();
            change(&mut hello);
            hello.judge(&local).unwrap_err()
        };
        assert!(refusal(|h| h.identity.cluster = "red".into()).starts_with("cluster.name differs"));
        assert!(refusal(|h| h.to = NodeId::new(3)).starts_with("wrong node: "));
        let lease = refusal(|h| h.identity.lease = Span::from_millis(400));
        assert!(lease.starts_with("consensus.lease_ms differs: 400 on n1, 500 on n2"), "{lease}");
        assert!(refusal(|h| h.identity.clock_error_per_mille = 1).contains("clock_error_max"));
        let seed = Secret::new([1; 32]);
        let purpose = Purpose::Join { address: "a:1".into(), observer: false, seed };
        let impostor = Hello::ask(&identity(1), purpose).judge(&local).unwrap_err();
        assert!(impostor.starts_with("the data directory is not the one"), "{impostor}");
    }

    async fn read(bytes: &[u8]) -> Result<Vec<u8>, HandshakeError> {
        let mut input = bytes;
        read_body(&mut input).await
    }

    #[tokio::test(flavor = "current_thread")]
    async fn envelopes_are_checked() {
        let body = hello().encode();
        let good = envelope(&body);
        assert_eq!(read(&good).await.unwrap(), body);
        assert!(matches!(read(b"GET / HTTP/1.1\r\n\r\n").await, Err(HandshakeError::Magic)));
        // One wrong byte suffices: a stranger that says little is not waited for.
        assert!(matches!(read(b"*").await, Err(HandshakeError::Magic)));
        assert!(matches!(read(&good[..good.len() - 1]).await, Err(HandshakeError::Io(_))));
        let mut bad = good.clone();
        *bad.last_mut().unwrap() ^= 1;
        assert!(matches!(read(&bad).await, Err(HandshakeError::Checksum)));
        let over = u16::try_from(HANDSHAKE_LENGTH_MAX + 1).unwrap().to_le_bytes();
        let long = [&MAGIC[..], &over].concat();
        assert!(matches!(read(&long).await, Err(HandshakeError::Malformed)));
    }
}
