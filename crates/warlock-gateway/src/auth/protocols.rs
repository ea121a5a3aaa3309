//! Logins for the clients of another protocol, whose requests do not pass the gateway's server.

use std::sync::Arc;

use super::caller::{Caller, invalid_token, pin, verify};
use super::gateway::Gateway;
use super::header::password;
use super::passes::Purpose;
use crate::limits::TOKEN_TTL;
use crate::link::{Command, Exclusive, Identity, Login, Peer};
use crate::problem::Problem;

/// Equal for all callers whom the node treats alike.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LoginKey(Identity);

/// A connection on which the node pushes. To drop it ends the subscription.
pub struct Subscription(Exclusive);

impl Gateway {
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
        self.issue_shared(Purpose::Token, peer, &pin(&login, user), TOKEN_TTL).await
    }
}

impl Caller {
    /// The user of a client's certificate, or user 0.
    #[must_use]
    pub fn of_peer(gateway: &Gateway, peer: &Peer) -> Self {
        let login = Login { certificate: peer.certificate.clone(), ..Login::default() };
        Self::granted(gateway, peer, Arc::new(login), None)
    }

    /// The holder of a token.
    ///
    /// # Errors
    /// The token has ended, or the node cannot tell.
    pub async fn of_token(gateway: &Gateway, peer: &Peer, secret: &[u8]) -> Result<Self, Problem> {
        let token = gateway.find_token(secret, peer).await?.ok_or_else(invalid_token)?;
        Ok(Self::granted(gateway, peer, Arc::clone(&token.login), Some(token)))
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

    /// Sends a command that subscribes to one channel.
    ///
    /// # Errors
    /// The reply is an error, or there is none.
    pub async fn subscribe(&self, command: Command) -> Result<Subscription, Problem> {
        let mut connection = self.pool.exclusive()?;
        self.noted(connection.subscribe(command).await).map(|()| Subscription(connection))
    }
}

impl Subscription {
    /// Waits for messages, and drops them. Returns `false` once the node has closed the connection.
    pub async fn has_news(&mut self) -> bool {
        !self.0.pushes().await.is_empty()
    }
}
