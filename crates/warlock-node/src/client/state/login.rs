//! Who a connection is, and what the users of the local state allow it.

use std::sync::Arc;
use std::{fmt, mem};

use sha2::{Digest as _, Sha256};
use warlock_paxos::Instant;
use warlock_resp::{Request, RequestSpans};
use warlock_store::access::{Access, Account, Basis, Bearer, Denial};
use warlock_store::entry::User;
use warlock_store::{
    Class, CommandSpec, Flag, Group, Property, Reader, Renewal, authorize, lookup,
};

use super::origin::Origin;
use crate::access::old_passwords::PasswordId;
use crate::access::openness::{Demand, Openness, Port};
use crate::access::throttle::Wait;
use crate::client::limits::LOGIN_MAX;

/// The user of a connection. It keeps the users by which it was last judged, so that a command pays
/// only for a comparison of their version.
#[derive(Debug)]
pub(crate) struct Login {
    origin: Origin,
    user: User,
    access: Arc<Access>,
    /// The account in `access` whose rights it has.
    account: Option<Arc<Account>>,
    standing: Standing,
    /// What the user was found by, while it has to be judged again at each version of the users:
    /// until it is confirmed, and always for the gateway, where each request shows it anew (G3).
    credential: Option<Box<Credential>>,
    /// The password with which the client has logged in, also by way of a token.
    password: Option<PasswordId>,
    /// The login does not rest on a state that no master has confirmed (A2).
    is_confirmed: bool,
    /// Since when the connection has had to log in.
    barred_since: Option<Instant>,
    /// The place of a throttled attempt to log in, in the queue of its address (A8).
    wait: Option<Wait>,
    /// An administrative act is in the log, and whether it makes a login necessary.
    act: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// The cluster has no users: anybody may do everything.
    Open,
    /// Its user may do everything.
    Unrestricted,
    Restricted,
    /// It may only renew etcd leases, as far as its user may (A6).
    Renewing,
    Barred(Bar),
    /// The connection must close (A4).
    Revoked,
}

/// Why a connection may run next to nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bar {
    NoLogin,
    Protected,
    NoTls,
    /// The login of the present caller of a shared link has ended. The link stays open for others.
    Ended,
}

enum Credential {
    Password {
        user: User,
        password: Vec<u8>,
    },
    Certificate,
    App,
    /// A token or a ticket of the gateway.
    Bearer(Bearer),
}

/// Why a request is not run.
#[derive(Debug)]
pub(crate) enum Refusal {
    Barred(Bar),
    Denied(Denial),
    /// The node does not have the state for it yet: the error reply, unless the request waits.
    Loading(String),
    /// For a reason that has nothing to do with the user: the error reply.
    Other(String),
}

impl Login {
    /// A connection that has not logged in, unless by its certificate.
    pub(crate) fn new(origin: Origin, access: Arc<Access>, now: Instant) -> Self {
        let mut login = Self {
            origin,
            user: User::ANONYMOUS,
            access,
            account: None,
            standing: Standing::Open,
            credential: None,
            password: None,
            is_confirmed: true,
            barred_since: None,
            wait: None,
            act: None,
        };
        login.reset(now);
        login
    }

    /// The present caller of a shared link. Its API asks for a master's confirmation by itself.
    pub(crate) fn of_caller(
        origin: Origin,
        bearer: Option<Bearer>,
        store: &Reader,
        now: Instant,
    ) -> Self {
        let mut login = Self::new(origin, store.access(), now);
        if let Some(bearer) = bearer {
            login.log_in_as(bearer, true, now);
        }
        if login.is_revoked() || login.has_lost_token(store) {
            login.standing = Standing::Barred(Bar::Ended);
        }
        Self { is_confirmed: true, ..login }
    }

    /// Undoes a login by password.
    pub(crate) fn reset(&mut self, now: Instant) {
        let certificate = self.origin.certificate.as_ref().map(|_| Credential::Certificate);
        let credential = self.origin.app_user.as_ref().map(|_| Credential::App).or(certificate);
        (self.is_confirmed, self.password) = (credential.is_none(), None);
        (self.user, self.credential) = (User::ANONYMOUS, credential.map(Box::new));
        self.assess(now);
    }

    /// Logs in with a password that `account` has accepted.
    pub(crate) fn log_in(
        &mut self,
        account: &Account,
        password: &[u8],
        is_confirmed: bool,
        now: Instant,
    ) {
        // Otherwise `AUTH default anything` would pass protected mode.
        let proves_nothing = account.number() == User::DEFAULT && account.has_no_password();
        let user = if proves_nothing { User::ANONYMOUS } else { account.number() };
        let password = if account.has_no_password() { &[] } else { password };
        let credential = || Box::new(Credential::Password { user, password: password.to_vec() });
        let is_kept = !proves_nothing && (!is_confirmed || self.origin.is_gateway);
        (self.user, self.credential) = (user, is_kept.then(credential));
        self.is_confirmed = is_confirmed || proves_nothing;
        self.password = Some(PasswordId::of(&Sha256::digest(password).into()));
        self.assess(now);
    }

    /// Logs in with a token or a ticket that is valid.
    pub(crate) fn log_in_as(&mut self, bearer: Bearer, is_confirmed: bool, now: Instant) {
        (self.user, self.credential) = (bearer.user, Some(Box::new(Credential::Bearer(bearer))));
        self.is_confirmed = is_confirmed;
        self.password = if let Basis::Password(hash) = &bearer.basis {
            Some(PasswordId::of(hash))
        } else {
            None
        };
        self.assess(now);
    }

    /// Its login, for a token or a ticket. That of an app has none.
    pub(crate) fn bearer(&self) -> Option<Bearer> {
        let basis = match self.credential.as_deref() {
            _ if self.is_by_lease_address() => return None,
            Some(Credential::Bearer(bearer)) => return Some(*bearer),
            Some(Credential::App) => return None,
            Some(Credential::Certificate) if !self.is_anonymous() => {
                Basis::Certificate(self.access.policy.certificate_user)
            }
            Some(Credential::Password { password, .. }) if !self.account()?.has_no_password() => {
                Basis::Password(Sha256::digest(password).into())
            }
            Some(Credential::Certificate | Credential::Password { .. }) | None => Basis::Nothing,
        };
        Some(Bearer { user: self.user, times_off: self.account()?.times_off(), basis, token: None })
    }

    /// Judges the connection by the users that `store` has now.
    pub(crate) fn follow(&mut self, store: &Reader, now: Instant) {
        if self.origin.is_shared {
            *self = Self::of_caller(mem::take(&mut self.origin), self.shown_bearer(), store, now);
            return;
        }
        let access = store.access();
        if self.has_lost_token(store) {
            self.revoke();
        }
        let was_off = |it: &Account| self.account.as_ref().is_some_and(|old| it.was_off_since(old));
        let (user, was_let_in, is_gateway) = (self.user, self.is_let_in(), self.origin.is_gateway);
        if (self.is_confirmed || is_gateway) && access.users.numbered(user).is_some_and(was_off) {
            self.revoke();
        }
        self.access = access;
        self.assess(now);
        // The gateway then logs in again, and so learns what its clients have become.
        if is_gateway && was_let_in && (self.user != user || !self.is_let_in()) {
            self.revoke();
        }
    }

    /// Records that a master has confirmed the users that the connection follows.
    pub(crate) fn confirm(&mut self) {
        self.is_confirmed = true;
        self.credential.take_if(|_| !self.origin.is_gateway);
    }

    pub(crate) const fn revoke(&mut self) {
        self.standing = Standing::Revoked;
    }

    pub(crate) const fn keep_wait(&mut self, wait: Wait) {
        self.wait = Some(wait);
    }

    pub(crate) const fn take_wait(&mut self) -> Option<Wait> {
        self.wait.take()
    }

    /// Records an administrative act on its way to the log.
    pub(crate) const fn begin_act(&mut self, ends_anonymity: bool) {
        self.act = Some(ends_anonymity);
    }

    /// Takes the outcome of the act. Whoever has given `default` a password stays logged in (A1),
    /// except on a connection of the gateway, which other clients share.
    pub(crate) fn end_act(&mut self, has_succeeded: bool, store: &Reader, now: Instant) {
        let access = store.access();
        let stays = self.act.take() == Some(true) && has_succeeded && self.is_anonymous();
        let stays = stays && !self.origin.is_gateway;
        if stays && access.users.acting(User::DEFAULT).is_ok_and(|it| !it.has_no_password()) {
            self.user = User::DEFAULT;
        }
        self.follow(store, now);
    }

    /// Checks a request in database `db`.
    #[inline]
    pub(crate) fn judge(
        &self,
        spec: &CommandSpec,
        request: Request<'_>,
        db: u8,
    ) -> Result<(), Refusal> {
        let is_greeting =
            || matches!(spec.class, Class::Connection(_)) && spec.has_flag(Flag::NoAuth);
        match self.standing {
            Standing::Open | Standing::Unrestricted => Ok(()),
            Standing::Barred(Bar::NoTls) if !spec.has(Property::Quits) => {
                Err(Refusal::Barred(Bar::NoTls))
            }
            _ if is_greeting() => Ok(()),
            Standing::Barred(bar) => Err(Refusal::Barred(bar)),
            Standing::Revoked => Err(Refusal::Barred(Bar::NoLogin)),
            Standing::Renewing
                if spec.group != Group::Etcd || spec.renewal(&request) != Renewal::Only =>
            {
                Err(Refusal::Barred(Bar::NoLogin))
            }
            Standing::Restricted | Standing::Renewing => {
                let account = self.account.as_ref().ok_or(Refusal::Barred(Bar::NoLogin))?;
                authorize(account, spec, &request, db).or_else(|denial| {
                    let is_free =
                        spec.specific(&request).unwrap_or(spec).has(Property::NeedsNoRight);
                    is_free.ok_or(Refusal::Denied(denial))
                })
            }
        }
    }

    /// Whether it was judged by the users that `store` has now.
    #[inline]
    pub(crate) fn is_current(&self, store: &Reader) -> bool {
        self.access.version == store.security().version()
    }

    pub(crate) const fn access(&self) -> &Arc<Access> {
        &self.access
    }

    pub(crate) const fn origin(&self) -> &Origin {
        &self.origin
    }

    /// The user in whose name its commands are executed.
    pub(crate) const fn user(&self) -> User {
        self.user
    }

    pub(crate) const fn password(&self) -> Option<PasswordId> {
        self.password
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        self.user == User::ANONYMOUS
    }

    /// The name of its user, which is `default` without a login.
    pub(crate) fn name(&self) -> &str {
        self.account.as_deref().map_or(Account::DEFAULT_NAME, Account::name)
    }

    /// A text that changes when its user is turned off, or is deleted and created again.
    pub(crate) fn stamp(&self) -> String {
        format!("{}.{}", self.user.0, self.account.as_deref().map_or(0, Account::times_off))
    }

    pub(crate) fn account(&self) -> Option<&Account> {
        self.account.as_deref()
    }

    pub(crate) fn may_monitor(&self) -> bool {
        const MONITOR: &[u8] = b"monitor";
        let mut spans = RequestSpans::default();
        spans.push(0..MONITOR.len());
        lookup(MONITOR).is_some_and(|spec| self.judge(spec, spans.request(MONITOR), 0).is_ok())
    }

    pub(crate) const fn bar(&self) -> Option<Bar> {
        if let Standing::Barred(bar) = self.standing { Some(bar) } else { None }
    }

    /// Whether it has the limits of a client that may use the node.
    pub(crate) const fn is_let_in(&self) -> bool {
        !matches!(self.standing, Standing::Barred(_)) || self.origin.is_shared
    }

    /// Whether the cluster has no users, as far as this node knows.
    pub(crate) fn is_open(&self) -> bool {
        self.standing == Standing::Open
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.standing == Standing::Revoked
    }

    pub(crate) const fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    pub(crate) const fn awaits_act(&self) -> bool {
        self.act.is_some()
    }

    /// Whether it has used up its time to log in. An attempt that `is_throttled` may take longer.
    pub(crate) fn is_overdue(&self, now: Instant, is_throttled: bool) -> bool {
        let has_turn = is_throttled && self.wait.is_some_and(Wait::has_turn);
        !has_turn && self.barred_since.is_some_and(|since| now.since(since) > LOGIN_MAX)
    }

    fn assess(&mut self, now: Instant) {
        if self.is_revoked() {
            return;
        }
        let is_valid = match self.credential.as_deref() {
            Some(Credential::Password { user, password }) => {
                self.access.users.acting(*user).is_ok_and(|account| account.accepts(password))
            }
            Some(Credential::Certificate) => {
                self.user = self.certified().unwrap_or(User::ANONYMOUS);
                true
            }
            // Without its user, an app must not get the rights of `default`.
            Some(Credential::App) => {
                let user = self.origin.app_user.as_ref().and_then(|name| self.enabled(name));
                user.map(|user| self.user = user).is_some()
            }
            Some(Credential::Bearer(bearer)) => bearer.is_backed_by(&self.access),
            None => true,
        };
        let (openness, is_anonymous) = (Openness(&self.access), self.is_anonymous());
        let demand = openness.demand(Port::Clients, self.origin.is_local).filter(|_| is_anonymous);
        self.account = self.access.users.share(self.user);
        self.standing = match &self.account {
            _ if !is_valid => Standing::Revoked,
            None if !is_anonymous => Standing::Revoked,
            _ if openness.tls_setting(Port::Clients).is_some() && !self.origin.is_private() => {
                Standing::Barred(Bar::NoTls)
            }
            None => Standing::Barred(Bar::NoLogin),
            Some(_) if demand == Some(Demand::Protected) => Standing::Barred(Bar::Protected),
            Some(_) if self.is_by_lease_address() => Standing::Renewing,
            Some(_) if !self.access.has_users() => Standing::Open,
            Some(account) if account.is_unrestricted() => Standing::Unrestricted,
            Some(_) => Standing::Restricted,
        };
        self.barred_since = (!self.is_let_in()).then(|| self.barred_since.unwrap_or(now));
    }

    fn shown_bearer(&self) -> Option<Bearer> {
        let Some(Credential::Bearer(bearer)) = self.credential.as_deref() else { return None };
        Some(*bearer)
    }

    /// Call it after taking the users: a logout removes the token before it publishes the next
    /// version.
    fn has_lost_token(&self, store: &Reader) -> bool {
        self.shown_bearer()
            .and_then(|it| it.token)
            .is_some_and(|key| store.security().pass(&key).is_none())
    }

    fn is_by_lease_address(&self) -> bool {
        self.shown_bearer().is_some_and(|it| matches!(it.basis, Basis::LeaseAddress))
    }

    /// The enabled user that the certificate names (A13).
    fn certified(&self) -> Option<User> {
        self.origin.certificate.as_ref()?.account(&self.access).map(Account::number)
    }

    fn enabled(&self, name: &str) -> Option<User> {
        let account = self.access.users.named(name.as_bytes());
        account.filter(|account| account.is_enabled()).map(Account::number)
    }
}

/// The name of the user whom a client is before it shows a password or a token.
#[must_use]
pub fn user_without_password(origin: Origin, store: &Reader, now: Instant) -> String {
    Login::new(origin, store.access(), now).name().to_owned()
}

impl Bar {
    /// The error reply.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::NoLogin => "NOAUTH Authentication required.",
            Self::Ended => "WRONGPASS the token or ticket has ended",
            Self::Protected => {
                "DENIED Warlock is running in protected mode: clients on other machines must log \
                 in as a user. To create one, run `warlock-admin secure init` on the machine of a \
                 node. To let anybody in instead, send `CONFIG SET protected-mode no` from there, \
                 over the loopback interface."
            }
            Self::NoTls => {
                "DENIED this cluster accepts clients only over TLS (tls-clients is required): \
                 connect to the same port with rediss://, or with redis-cli --tls"
            }
        }
    }
}

impl From<String> for Refusal {
    fn from(text: String) -> Self {
        Self::Other(text)
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credential")
    }
}
