//! The bytes of handshake messages. Every release reads and writes them, so they never change.
//!
//! ```text
//! preamble: version_min u16 | version_max u16 | cluster u128, or 0 | nonce | line feed
//!           | within TLS: the fingerprint of each secret that the dialer accepts
//! welcome:  0 u8 | version u16 | nonce; or a refusal without a proof
//! hello:    cluster name | from u16 | incarnation u128 | to u16 | lease_ns u64
//!           | clock_error_per_mille u64 | software version | client address | backend
//!           | purpose u8 | fields of the purpose | boots | worked_until u64
//!           | membership, of length 0 if none | feature version u32, 1 if absent
//!           | optional new peer address
//! reply:    accept     0 u8 | incarnation u128 | software version | client address | lanes u8
//!                      | boots | backend | lacks a certificate u8, 0 if absent
//!           refuse     1 u8 | reason | rejection | optional membership
//!                      | after a membership of length 0, the warrants of a successor
//!           join       2 u8 | member 0, elsewhere 1, later 2 or refused 3 u8 | address or reason
//!                      | optional cluster key, lineage and membership | optional keyring
//!           bootstrap  3 u8 | heard 0 u8, incarnation u128; in force 1 u8; differs 2 u8, reason;
//!                      taken 3 u8
//!           former     4 u8 | worked_until u64 | membership
//!           keys       16 u8 | keyring
//! boots:    unlisted boots u64 | count u16 | number u64 of each listed boot | view u64
//!           | round u64 | node u16 of the ballot | highest slot u64 | state lost u8
//! rejection: none 0 u8; or older copy 1 u8; second copy 2 u8, address; cluster ended 3 u8,
//!           address of its successor; each then final u8
//! string:   length u16 | UTF-8                                       (all little endian)
//! ```
//! Bytes after the known fields are ignored, so a later version can append fields, except where an
//! optional field is absent. A hello must stay readable in version 1 whatever the welcome says:
//! while release 0.1.0 waits for callers, it repeats the dialer's newest version.

use bytes::{Buf, BufMut};
use warlock_node::{BootstrapReply, JoinReply, Rejection, StartRejection, Statement, Terms};
use warlock_paxos::{
    Ballot, BootReport, Boots, Durable, Incarnation, Membership, MembershipRecord, NodeId, Slot,
    Span, View, decode_membership, encode_membership,
};
use warlock_wal::{ClusterId, ClusterKey, Lineage, Secret};

use super::{
    Accept, Admission, FormerMember, HandshakeError, Hello, Lane, LocalIdentity, Preamble, Purpose,
    Reply, Welcome,
};
use crate::keyring::Keys;
use crate::peer::limits::{SECRETS_MAX, STRING_LENGTH_MAX, VERSION_MAX, VERSION_MIN};

/// The purposes that are not a [`Lane`]. Both share one byte.
const JOIN: u8 = 2;
const BOOTSTRAP: u8 = 3;
const PROBE: u8 = 5;
/// As [`JOIN`], followed by the secret of the token.
const JOIN_WITH_TOKEN: u8 = 6;
/// As [`BOOTSTRAP`], followed by the terms. An older founder, which would ignore them, refuses it.
const BOOTSTRAP_WITH_TERMS: u8 = 7;
const KEYS: u8 = 16;
/// Followed by the lane.
const RENEWAL: u8 = 17;

impl Preamble {
    pub(in crate::peer) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_u16_le(self.version_min);
        body.put_u16_le(self.version_max);
        body.put_u128_le(self.cluster.map_or(0, ClusterId::bits));
        body.put_slice(&self.nonce);
        // A client port reads a whole line before it answers that it is not a peer port.
        body.put_u8(b'\n');
        body.extend(self.secrets.iter().flatten());
        body
    }

    pub(in crate::peer) fn decode(mut body: &[u8]) -> Result<Self, HandshakeError> {
        Self::take(&mut body).ok_or(HandshakeError::Malformed)
    }

    fn take(body: &mut &[u8]) -> Option<Self> {
        let version_min = body.try_get_u16_le().ok()?;
        let version_max = body.try_get_u16_le().ok()?;
        let cluster = body.try_get_u128_le().ok()?;
        let cluster = Some(cluster).filter(|bits| *bits != 0).map(ClusterId::new);
        let nonce = take_bytes(body)?;
        let secrets = body.get(1..).unwrap_or_default().as_chunks().0;
        let secrets = secrets.iter().copied().take(SECRETS_MAX).collect();
        Some(Self { version_min, version_max, cluster, nonce, secrets })
    }
}

impl Welcome {
    pub(in crate::peer) fn encode(&self) -> Vec<u8> {
        [&[0][..], &self.version.to_le_bytes(), &self.nonce].concat()
    }

    pub(in crate::peer) fn decode(body: &[u8]) -> Result<Self, HandshakeError> {
        let Some(mut body) = body.strip_prefix(&[0]) else {
            let Reply::Refuse { reason, .. } = Reply::decode(body)? else {
                return Err(HandshakeError::Malformed);
            };
            return Err(HandshakeError::Refused(reason));
        };
        let version = body.try_get_u16_le().map_err(|_| HandshakeError::Malformed)?;
        if !(VERSION_MIN..=VERSION_MAX).contains(&version) {
            return Err(HandshakeError::Version(version));
        }
        Ok(Self { version, nonce: take_bytes(&mut body).ok_or(HandshakeError::Malformed)? })
    }
}

impl Hello {
    pub(in crate::peer) fn encode(&self) -> Vec<u8> {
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
            Purpose::Renewal(lane) => body.put_slice(&[RENEWAL, *lane as u8]),
            Purpose::Keys => body.put_u8(KEYS),
            Purpose::Join { address, observer, seed, token } => {
                body.put_u8(if token.is_some() { JOIN_WITH_TOKEN } else { JOIN });
                put_string(&mut body, address);
                body.put_u8((*observer).into());
                body.put_slice(seed.expose());
                body.extend(token.iter().flat_map(Secret::expose));
            }
            Purpose::Bootstrap(statement) if statement.terms == Terms::default() => {
                body.put_u8(BOOTSTRAP);
                put_statement(&mut body, statement);
            }
            Purpose::Bootstrap(statement) => {
                body.put_u8(BOOTSTRAP_WITH_TERMS);
                put_statement(&mut body, statement);
                statement.terms.encode(&mut body);
            }
            Purpose::Probe => body.put_u8(PROBE),
        }
        put_boots(&mut body, &self.boots);
        body.put_u64_le(self.worked_until);
        match &self.record {
            Some(record) => put_record(&mut body, record),
            None => body.put_u16_le(0),
        }
        body.put_u32_le(self.feature_version);
        self.identity.moved_to.iter().for_each(|address| put_string(&mut body, address));
        body
    }

    pub(in crate::peer) fn decode(mut body: &[u8]) -> Result<Self, HandshakeError> {
        Self::take(&mut body).ok_or(HandshakeError::Malformed)
    }

    fn take(body: &mut &[u8]) -> Option<Self> {
        let cluster = take_string(body)?;
        let node = NodeId::new(body.try_get_u16_le().ok()?);
        let incarnation = Incarnation::new(body.try_get_u128_le().ok()?);
        let to = NodeId::new(body.try_get_u16_le().ok()?);
        let lease = Span::from_nanos(body.try_get_u64_le().ok()?);
        let clock_error_per_mille = body.try_get_u64_le().ok()?;
        let version = take_string(body)?;
        let (client_address, backend) = (take_string(body)?, take_string(body)?);
        let purpose = match body.try_get_u8().ok()? {
            RENEWAL => Purpose::Renewal(lane(body.try_get_u8().ok()?)?),
            KEYS => Purpose::Keys,
            kind @ (JOIN | JOIN_WITH_TOKEN) => {
                let (address, observer) = (take_string(body)?, body.try_get_u8().ok()? != 0);
                let seed = Secret::new(take_bytes(body)?);
                let token = if kind == JOIN { None } else { Some(Secret::new(take_bytes(body)?)) };
                Purpose::Join { address, observer, seed, token }
            }
            BOOTSTRAP => Purpose::Bootstrap(take_statement(body, node, incarnation)?),
            BOOTSTRAP_WITH_TERMS => {
                let statement = take_statement(body, node, incarnation)?;
                Purpose::Bootstrap(Statement { terms: Terms::decode(body)?, ..statement })
            }
            PROBE => Purpose::Probe,
            number => Purpose::Messages(lane(number)?),
        };
        let boots = take_boots(body)?;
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
            moved_to: take_string(body).filter(|it| !it.is_empty()),
        };
        Some(Self { identity, to, purpose, boots, record, worked_until, feature_version })
    }
}

impl Reply {
    pub(in crate::peer) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        match self {
            Self::Accept(accept) => {
                body.put_u8(0);
                body.put_u128_le(accept.incarnation.bits());
                put_string(&mut body, &accept.software);
                put_string(&mut body, &accept.client_address);
                body.put_u8(accept.lanes);
                put_boots(&mut body, &accept.boots);
                put_string(&mut body, &accept.backend);
                body.put_u8(accept.lacks_certificate.into());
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
            Self::Bootstrap(answer) => {
                body.put_u8(3);
                put_bootstrap_reply(&mut body, answer);
            }
            Self::Former(FormerMember { worked_until, record }) => {
                body.put_u8(4);
                body.put_u64_le(*worked_until);
                put_record(&mut body, record);
            }
            Self::Keys(keys) => {
                body.put_u8(KEYS);
                keys.encode(&mut body);
            }
        }
        body
    }

    pub(in crate::peer) fn decode(mut body: &[u8]) -> Result<Self, HandshakeError> {
        Self::take(&mut body).ok_or(HandshakeError::Malformed)
    }

    fn take(body: &mut &[u8]) -> Option<Self> {
        match body.try_get_u8().ok()? {
            0 => Some(Self::Accept(Accept {
                incarnation: Incarnation::new(body.try_get_u128_le().ok()?),
                software: take_string(body)?,
                client_address: take_string(body)?,
                lanes: body.try_get_u8().ok()?,
                boots: take_boots(body)?,
                backend: take_string(body)?,
                lacks_certificate: body.try_get_u8().is_ok_and(|it| it != 0),
            })),
            1 => {
                let reason = take_string(body)?;
                let rejection = take_rejection(body)?;
                Some(Self::Refuse { reason, rejection, record: take_record(body) })
            }
            2 => take_join_reply(body).map(|(reply, key)| Self::Join(reply, key)),
            3 => take_bootstrap_reply(body).map(Self::Bootstrap),
            4 => {
                let worked_until = body.try_get_u64_le().ok()?;
                Some(Self::Former(FormerMember { worked_until, record: take_record(body)? }))
            }
            KEYS => Keys::decode(body).map(|keys| Self::Keys(Box::new(keys))),
            _ => None,
        }
    }
}

/// The refusal by which a successor says that the receiver's cluster has ended.
pub(in crate::peer) fn ending(reason: &str, rejection: Rejection, warrants: &[Secret]) -> Vec<u8> {
    let (reason, rejection) = (reason.to_owned(), Some(rejection));
    let mut body = Reply::Refuse { reason, rejection, record: None }.encode();
    if !warrants.is_empty() {
        body.put_u16_le(0);
        body.extend(warrants.iter().flat_map(Secret::expose));
    }
    body
}

/// The warrants in an [`ending`].
pub(in crate::peer) fn warrants(body: &[u8]) -> Vec<Secret> {
    let mut rest = body.get(1..).unwrap_or_default();
    let skipped = take_string(&mut rest).and_then(|_| take_rejection(&mut rest));
    let list = skipped.and_then(|_| rest.strip_prefix(&[0, 0])).unwrap_or_default();
    list.as_chunks().0.iter().copied().take(SECRETS_MAX).map(Secret::new).collect()
}

fn lane(number: u8) -> Option<Lane> {
    [Lane::Main, Lane::Snapshots, Lane::Content].into_iter().find(|lane| *lane as u8 == number)
}

fn put_boots(body: &mut Vec<u8>, boots: &BootReport) {
    let (numbers, memory) = (boots.starts.numbers(), boots.memory);
    body.put_u64_le(boots.starts.dropped());
    body.put_u16_le(u16::try_from(numbers.len()).expect("the list of starts is limited"));
    numbers.iter().for_each(|number| body.put_u64_le(*number));
    body.put_u64_le(memory.ballot.view.number());
    body.put_u64_le(memory.ballot.round);
    body.put_u16_le(memory.ballot.node.number());
    body.put_u64_le(memory.slot.position());
    body.put_u8(boots.state_lost.into());
}

fn take_boots(body: &mut &[u8]) -> Option<BootReport> {
    let dropped = body.try_get_u64_le().ok()?;
    let count = body.try_get_u16_le().ok()?;
    let numbers = (0..count).map(|_| body.try_get_u64_le().ok()).collect::<Option<_>>()?;
    let boots = Boots::new(dropped, numbers)?;
    let (view, round) = (View::new(body.try_get_u64_le().ok()?), body.try_get_u64_le().ok()?);
    let ballot = Ballot { view, round, node: NodeId::new(body.try_get_u16_le().ok()?) };
    let slot = Slot::new(body.try_get_u64_le().ok()?);
    let state_lost = body.try_get_u8().ok()? != 0;
    Some(BootReport { starts: boots, memory: Durable { ballot, slot }, state_lost })
}

fn put_rejection(body: &mut Vec<u8>, rejection: Option<&Rejection>) {
    let Some(Rejection { misfit, is_final }) = rejection else { return body.put_u8(0) };
    match misfit {
        StartRejection::OlderCopy | StartRejection::Barred => body.put_u8(1),
        StartRejection::SecondCopy(address) => {
            body.put_u8(2);
            put_string(body, address);
        }
        StartRejection::Ended(address) => {
            body.put_u8(3);
            put_string(body, address);
        }
    }
    body.put_u8((*is_final).into());
}

#[expect(clippy::option_option, reason = "there may be none, and it may be malformed")]
fn take_rejection(body: &mut &[u8]) -> Option<Option<Rejection>> {
    let misfit = match body.try_get_u8().ok()? {
        0 => return Some(None),
        1 => StartRejection::OlderCopy,
        2 => StartRejection::SecondCopy(take_string(body)?),
        3 => StartRejection::Ended(take_string(body)?),
        _ => return None,
    };
    Some(Some(Rejection { misfit, is_final: body.try_get_u8().ok()? != 0 }))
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
    if let Some((membership, Admission { key, lineage, keys })) = membership.zip(key) {
        key.encode(body);
        lineage.encode(body);
        put_record(body, membership.record());
        keys.iter().for_each(|keys| keys.encode(body));
    }
}

fn take_join_reply(body: &mut &[u8]) -> Option<(JoinReply, Option<Admission>)> {
    let (kind, text) = (body.try_get_u8().ok()?, take_string(body)?);
    let admitted = match body.is_empty() {
        true => None,
        false => {
            let (key, lineage) = (ClusterKey::decode(body)?, Lineage::decode(body)?);
            let membership = Membership::from_record(take_record(body)?).ok()?;
            let keys = if body.is_empty() { None } else { Some(Box::new(Keys::decode(body)?)) };
            Some((Admission { key, lineage, keys }, membership))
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
    let Statement { founders, share, recorded, node: _, incarnation: _, terms: _ } = statement;
    body.put_slice(share.expose());
    body.put_u128_le(recorded.map_or(0, ClusterId::bits));
    body.put_u8(u8::try_from(founders.len()).expect("settings limit the initial members"));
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
    Some(Statement { node, incarnation, founders, share, recorded, terms: Terms::default() })
}

fn put_bootstrap_reply(body: &mut Vec<u8>, answer: &BootstrapReply) {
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

fn take_bootstrap_reply(body: &mut &[u8]) -> Option<BootstrapReply> {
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

/// Appends `text`, truncated to the length limit.
fn put_string(body: &mut Vec<u8>, text: &str) {
    let end = text.floor_char_boundary(STRING_LENGTH_MAX);
    body.put_u16_le(u16::try_from(end).expect("the limit of strings is below 64 KiB"));
    body.put_slice(&text.as_bytes()[..end]);
}

fn take_string(body: &mut &[u8]) -> Option<String> {
    let length = usize::from(body.try_get_u16_le().ok()?);
    if length > STRING_LENGTH_MAX {
        return None;
    }
    let (text, rest) = body.split_at_checked(length)?;
    *body = rest;
    String::from_utf8(text.to_vec()).ok()
}
