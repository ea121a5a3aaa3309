//! Logs clients in and out, for the gateway's routes and for other protocols.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use tokio::time::Instant;
use warlock_errors::{ErrorCode, HttpError};

use super::caller::{Caller, invalid_token, peer, pin, verify};
use super::gateway::Gateway;
use super::header::{Shown, password, require_privacy};
use super::passes::Purpose;
use crate::limits::{TICKET_TTL, TOKEN_TTL};
use crate::link::{Access, Identity, Login, Peer};
use crate::problem::Problem;

/// Equal for all callers whom the node treats alike.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LoginKey(Identity);

impl Gateway {
    /// Makes a token for a request, whose body may have a `name` and a `secret`. Returns the token
    /// and the name of its user.
    pub async fn log_in(
        &self,
        parts: &Parts,
        name: Option<&[u8]>,
        secret: Option<&[u8]>,
        ttl: Duration,
    ) -> Result<(String, String), Problem> {
        let peer = peer(parts)?;
        let nobody = || {
            let detail = "a token needs a password, or a client certificate that names a user";
            Problem::new(ErrorCode::NoAuth, detail)
        };
        let shown = Shown::parse(&parts.headers, peer)?;
        let password = match (name, secret, shown) {
            (user, Some(secret), _) => {
                require_privacy(peer)?;
                Some(password(user.unwrap_or_default(), secret)?)
            }
            (None, None, Shown::Password(password)) => Some(password),
            (None, None, Shown::Nothing) if peer.certificate.is_some() => None,
            _ => return Err(nobody()),
        };
        let certificate = peer.certificate.clone();
        let login = Arc::new(Login { password, certificate, ..Login::default() });
        let user = verify(self, peer, &login).await?;
        if login.password.is_none() && user.is_anonymous() {
            return Err(nobody());
        }
        let name = user.name.clone();
        let token = self.issue(Purpose::Token, peer, (pin(&login, user), None), ttl).await?;
        Ok((token, name))
    }

    /// Has the node judge a password, and makes a token that every node honours. As on the client
    /// port, the password needs TLS only if the cluster requires that.
    ///
    /// # Errors
    /// The login is refused, or the log does not take the token.
    pub async fn issue_token(
        &self,
        peer: &Peer,
        name: &[u8],
        secret: &[u8],
    ) -> Result<String, Problem> {
        let login = Arc::new(Login { password: Some(password(name, secret)?), ..Login::default() });
        let user = verify(self, peer, &login).await?;
        let (name, login) = (user.name.clone(), pin(&login, user));
        let token = self.issue_shared(Purpose::Extensible, peer, &login, TOKEN_TTL).await?;
        self.0.tokens.addresses.add(&name, peer.address.ip());
        Ok(token)
    }
}

impl Caller {
    /// Ends the token that it has shown.
    pub async fn log_out(&self, peer: &Peer) -> Result<(), Problem> {
        let detail = "send the token to end, as `Authorization: Bearer TOKEN`";
        let missing = || Problem::new(HttpError::InvalidToken, detail);
        self.gateway.end_token(self.token.as_ref().ok_or_else(missing)?, peer).await
    }

    /// Makes a ticket for the user that the node now takes it for.
    pub async fn issue_ticket(&self, peer: &Peer) -> Result<String, Problem> {
        let user = self.noted(self.pool.user().await)?;
        let granted = (pin(&self.pool.identity().login, user), self.token.clone());
        self.gateway.issue(Purpose::Ticket, peer, granted, TICKET_TTL).await
    }

    /// The user of a client's certificate, or user 0.
    #[must_use]
    pub fn of_peer(gateway: &Gateway, peer: &Peer) -> Self {
        let login = Login { certificate: peer.certificate.clone(), ..Login::default() };
        Self::granted(gateway, peer, Arc::new(login), None)
    }

    /// Nobody, for what the API asks of its node by itself. No client's request delays it.
    #[must_use]
    pub fn of_node(gateway: &Gateway) -> Self {
        // With TLS, so that the node does not take it for a plain client.
        let address = (Ipv4Addr::LOCALHOST, 0).into();
        let peer = Peer { address, is_local: false, is_tls: true, certificate: None, app: None };
        Self::of_peer(gateway, &peer).accepting_stale().renewing()
    }

    /// Has the node judge the login by all acknowledged changes of users, if it has a master.
    ///
    /// # Errors
    /// The login is refused, or the node cannot tell.
    pub async fn confirm(&self) -> Result<(), Problem> {
        self.noted(self.pool.confirm().await)
    }

    /// The holder of a token.
    ///
    /// # Errors
    /// The token has ended, or the node cannot tell.
    pub async fn of_token(gateway: &Gateway, peer: &Peer, secret: &[u8]) -> Result<Self, Problem> {
        let token = gateway.find_token(secret, peer).await?.ok_or_else(invalid_token)?;
        Ok(Self::granted(gateway, peer, Arc::clone(&token.login), Some(token)))
    }

    /// The owner of an etcd lease, if that user has logged in at the address of `peer`, with the
    /// right to renew and no other. There is none if the lease has ended.
    ///
    /// # Errors
    /// `WRONGPASS` if the address has no right to the lease.
    pub async fn of_lease(
        gateway: &Gateway,
        peer: &Peer,
        id: i64,
    ) -> Result<Option<Self>, Problem> {
        let (stranger, id) = (Identity::new(peer, Arc::default()), id.to_string());
        let option = [&b"LESSEE"[..], id.as_bytes()];
        let reply = gateway.0.links.ask_about_pass(&stranger, Access::Read, &option).await?;
        let bearer = reply.as_bytes().ok_or_else(|| Problem::unexpected("HELLO"))?;
        let login = Arc::new(Login { bearer: Some(bearer.to_vec().into()), ..Login::default() });
        Ok((!bearer.is_empty()).then(|| Self::granted(gateway, peer, login, None).renewing()))
    }

    /// Notes a use of a token from [`Gateway::issue_token`], which extends it now and then, and
    /// at each new address of its user. The request does not wait for that.
    pub fn keep_token_alive(&self, peer: &Peer) {
        let Some(token) = &self.token else { return };
        let is_new = self.gateway.0.tokens.addresses.add(token.owner(), peer.address.ip());
        if token.takes_extension(Instant::now()) || is_new {
            tokio::spawn(self.gateway.clone().extend_token(Arc::clone(token), peer.clone()));
        }
    }

    /// The same caller, on connections that carry only renewals.
    #[must_use]
    pub fn renewing(&self) -> Self {
        let mut caller = self.clone();
        caller.pool = self.pool.varied(|identity| identity.is_urgent = true);
        caller
    }

    /// The same caller, whose reads are those of `READONLY ANY`.
    #[must_use]
    pub fn accepting_stale(&self) -> Self {
        let mut caller = self.clone();
        caller.pool = self.pool.varied(|identity| identity.accepts_stale = true);
        caller
    }

    /// The same caller, whose login ends with its password or its user, but not with its token.
    #[must_use]
    pub fn beyond_token(&self) -> Self {
        let (mut caller, old) = (self.clone(), &self.pool.identity().login);
        if let bearer @ Some(_) = old.lasting_bearer.clone() {
            let login = Arc::new(Login { bearer, user: old.user.clone(), ..Login::default() });
            (caller.pool, caller.token) =
                (self.pool.varied(|identity| identity.login = login), None);
        }
        caller
    }

    /// What tells its login from others.
    #[must_use]
    pub fn login_key(&self) -> LoginKey {
        LoginKey(self.pool.identity().standing())
    }
}
