//! The requests that only a [shared link](crate::client::Origin::is_shared) of the etcd API has.
//!
//! | request | effect |
//! |---|---|
//! | `LINK.AS address channel reads bearer [certificate]` | Names the caller. It has no reply. |
//! | `LINK.CHANGES revision` | `ETCD.CHANGES revision PREV` for all keys, from the local state. |
//!
//! `channel` is `TLS` or `PLAIN`, after `LOCAL-` for a local client. `reads` is `FRESH` or `STALE`.
//! `bearer` may be empty. A certificate is its date of issue, its common name, its mapped user and
//! its URIs. A name is empty if it is missing, and else follows `=`.
//!
//! On any other connection they are unknown commands, and the API sends no command that a client
//! has chosen. So no client can speak for another (G7).

use std::net::SocketAddr;

use warlock_resp::{Request, decimal};
use warlock_store::access::Bearer;

use super::Pipeline;
use crate::client::connection::step::{Reason, Step};
use crate::client::front::endpoint::Endpoint;
use crate::client::state::ReadLevel;
use crate::client::state::login::Login;
use crate::client::state::origin::{CertificateNames, Origin};
use crate::client::worker::Turn;
use crate::client::worker::conditions::LOADING;

/// The caller of the requests that follow.
struct Introduction {
    peer: Endpoint,
    origin: Origin,
    reads: ReadLevel,
    bearer: Option<Bearer>,
}

impl Pipeline {
    /// Runs a request if it is one of these. A malformed one ends the link, so that nothing runs in
    /// the name of the previous caller.
    pub(super) fn step_of_link(&mut self, request: Request<'_>, turn: &mut Turn) -> Option<Step> {
        let step = match request.name() {
            b"LINK.AS" => Introduction::parse(request).map(|it| self.switch_caller(it, turn)),
            b"LINK.CHANGES" => {
                request.arg(1).and_then(decimal::parse).map(|it| self.read_changes(it, turn))
            }
            _ => return None,
        };
        Some(step.unwrap_or(Step::Last))
    }

    /// Requests in the log keep their user, so it need not wait for them.
    fn switch_caller(&mut self, caller: Introduction, turn: &Turn) -> Step {
        let Introduction { peer, origin, reads, bearer } = caller;
        self.state.login = Login::of_caller(origin, bearer, &turn.shared.store, turn.now);
        self.state.reads = reads;
        self.state.client.set_peer(peer);
        self.state.publish_new_login(&turn.shared.logins, turn.now);
        Step::Done
    }

    fn read_changes(&mut self, start: i64, turn: &mut Turn) -> Step {
        if self.awaits_log() {
            return Step::Waits(Reason::Order);
        }
        if let Some(step) = self.hold_while_lagging(turn) {
            return step;
        }
        let mut reply = self.reply();
        if turn.conditions.is_loading() {
            reply.error(LOADING);
        } else {
            turn.shared.store.etcd().changes(start, &mut reply);
        }
        Step::Done
    }
}

impl Introduction {
    fn parse(request: Request<'_>) -> Option<Self> {
        let mut words = request.args().skip(1);
        let peer = Endpoint::Tcp(str::from_utf8(words.next()?).ok()?.parse::<SocketAddr>().ok()?);
        let channel = words.next()?;
        let (is_local, is_tls) = (channel.starts_with(b"LOCAL-"), channel.ends_with(b"TLS"));
        let reads =
            if words.next()? == b"STALE" { ReadLevel::Any } else { ReadLevel::Linearizable };
        let bearer = match words.next()? {
            [] => None,
            bytes => Some(Bearer::decode(bytes)?),
        };
        let certificate = match words.next() {
            None => None,
            Some(issued) => Some(certificate(issued, words)?),
        };
        let origin = Origin { is_local, is_tls, certificate, ..Origin::SHARED };
        Some(Self { peer, origin, reads, bearer })
    }
}

fn certificate<'a>(
    issued: &[u8],
    words: impl Iterator<Item = &'a [u8]>,
) -> Option<CertificateNames> {
    let mut names = words.map(|word| Some(str::from_utf8(word.strip_prefix(b"=")?).ok()?.into()));
    Some(CertificateNames {
        issued: str::from_utf8(issued).ok()?.parse().ok()?,
        common_name: names.next()?,
        mapped_user: names.next()?,
        uris: names.collect::<Option<_>>()?,
    })
}
