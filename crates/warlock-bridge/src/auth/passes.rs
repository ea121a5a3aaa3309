//! Hands out tokens and tickets, and finds them again on any node.
//!
//! The cluster keeps them, so that a load balancer may send each request to another node. A node
//! without a master keeps those that it hands out to itself: an operator must be able to log in to
//! its console.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use warlock_errors::ErrorCode;

use super::gateway::Gateway;
use super::tokens::{Grant, Key, Tokens};
use crate::limits::{EXTENSION_INTERVAL, FIRST_EXTENSION, TOKEN_TTL};
use crate::link::{Access, Identity, Login, Peer, Reply, User};
use crate::problem::Problem;

/// What a secret is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Token,
    /// A token that lasts while it is used.
    Extensible,
    Ticket,
}

/// A login, and the token with which it ends.
pub(super) type Granted = (Arc<Login>, Option<Arc<Grant>>);

impl Gateway {
    /// Makes a secret for a login that names its user.
    pub(super) async fn issue(
        &self,
        purpose: Purpose,
        peer: &Peer,
        (login, token): Granted,
        ttl: Duration,
    ) -> Result<String, Problem> {
        if login.app.is_none()
            && token.as_ref().is_none_or(|it| it.is_shared())
            && let Ok(secret) = self.issue_shared(purpose, peer, &login, ttl).await
        {
            return Ok(secret);
        }
        let now = Instant::now();
        self.table(purpose).issue(login, token, (now, now + ttl))
    }

    /// Makes a secret that the cluster keeps.
    pub(super) async fn issue_shared(
        &self,
        purpose: Purpose,
        peer: &Peer,
        login: &Arc<Login>,
        ttl: Duration,
    ) -> Result<String, Problem> {
        let ((secret, key), ttl_ms) = (self.table(purpose).draw()?, ttl.as_millis().to_string());
        let word = match purpose {
            Purpose::Token => "TOKEN",
            Purpose::Extensible => "EXTENSIBLE",
            Purpose::Ticket => "TICKET",
        };
        let option = [b"ISSUE", &key[..], word.as_bytes(), ttl_ms.as_bytes()];
        let identity = Identity::new(peer, Arc::clone(login));
        self.0.links.ask_about_pass(&identity, Access::Write, &option).await.map(|_| secret)
    }

    /// The token with this secret, unless it has ended. Its requests are judged by the node.
    pub(super) async fn find_token(
        &self,
        secret: &[u8],
        peer: &Peer,
    ) -> Result<Option<Arc<Grant>>, Problem> {
        let Some(key) = self.0.tokens.key_of(secret) else { return Ok(None) };
        match self.0.tokens.find(&key, Instant::now()) {
            Some(token) => Ok(Some(token)),
            None => Ok(self.find_shared(&key, peer).await?.and_then(|(_, token)| token)),
        }
    }

    /// Gives a token a new life in the cluster. Its next use fetches that.
    pub(super) async fn extend_token(self, token: Arc<Grant>, peer: Peer) {
        let (stranger, ttl_ms) =
            (Identity::new(&peer, Arc::default()), TOKEN_TTL.as_millis().to_string());
        let option = [b"EXTEND", &token.key[..], ttl_ms.as_bytes()];
        if self.0.links.ask_about_pass(&stranger, Access::Write, &option).await.is_ok() {
            self.0.tokens.end(&token);
        } else {
            self.0.tokens.addresses.remove(token.owner(), peer.address.ip());
        }
    }

    /// Uses up a ticket.
    pub(super) async fn redeem(
        &self,
        secret: &[u8],
        peer: &Peer,
    ) -> Result<Option<Granted>, Problem> {
        let Some(key) = self.0.tickets.key_of(secret) else { return Ok(None) };
        if let Some(ticket) = self.0.tickets.find(&key, Instant::now()) {
            self.0.tickets.end(&ticket);
            return Ok(Some((Arc::clone(&ticket.login), ticket.token.clone())));
        }
        let Some(granted) = self.find_shared(&key, peer).await? else { return Ok(None) };
        Ok(self.end_shared(&key, peer).await?.then_some(granted))
    }

    /// Ends a token on all nodes.
    pub(super) async fn end_token(&self, token: &Grant, peer: &Peer) -> Result<(), Problem> {
        if token.is_shared() {
            self.end_shared(&token.key, peer).await?;
        }
        self.0.tokens.end(token);
        Ok(())
    }

    fn table(&self, purpose: Purpose) -> &Tokens {
        if purpose == Purpose::Ticket { &self.0.tickets } else { &self.0.tokens }
    }

    async fn find_shared(&self, key: &Key, peer: &Peer) -> Result<Option<Granted>, Problem> {
        let (stranger, asked) = (Identity::new(peer, Arc::default()), Instant::now());
        let reply =
            match self.0.links.ask_about_pass(&stranger, Access::Read, &[b"FIND", key]).await {
                Err(problem) if problem.is(ErrorCode::WrongPass) => return Ok(None),
                reply => reply?,
            };
        let Some(
            [name, stamp, bearer, lasting, Reply::Bulk(token), Reply::Integer(token_ms), term],
        ) = reply.as_array()
        else {
            return Err(Problem::unexpected("HELLO"));
        };
        let [name, stamp] = [name, stamp].map(|it| it.as_str().unwrap_or_default().to_owned());
        // The bytes of the reply would keep the whole input of their connection.
        let [bearer, lasting_bearer] =
            [bearer, lasting].map(|it| Some(it.as_bytes()?.to_vec().into()));
        let user = Some(User { name, stamp });
        let login = Arc::new(Login { bearer, lasting_bearer, user, ..Login::default() });
        let life = (asked, asked + Duration::from_millis(token_ms.unsigned_abs()));
        let token = Key::try_from(&token[..]).ok();
        let token = token.map(|key| self.0.tokens.keep(key, Arc::clone(&login), None, life));
        let wait = if *term == Reply::Integer(0) { FIRST_EXTENSION } else { EXTENSION_INTERVAL };
        let due = asked + (life.1 - asked + wait).saturating_sub(TOKEN_TTL);
        Ok(Some((login, token.transpose()?.inspect(|it| *it.extension_due.lock() = due))))
    }

    async fn end_shared(&self, key: &Key, peer: &Peer) -> Result<bool, Problem> {
        let stranger = Identity::new(peer, Arc::default());
        let reply = self.0.links.ask_about_pass(&stranger, Access::Write, &[b"END", key]).await?;
        Ok(matches!(reply, Reply::Integer(1)))
    }
}
