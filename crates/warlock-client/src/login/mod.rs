//! What every connection of a client does before its first command: TLS, and the login.

pub(crate) mod address;
pub(crate) mod credentials;
mod origin;
pub mod pem;
pub mod records;
pub(crate) mod tls;
mod verifier;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use warlock_resp::text::escape;

use self::address::{Address, is_socket_path};
use self::credentials::Credentials;
use self::origin::Origin;
use self::tls::Tls;
use crate::error::is_denial;

/// Credentials and addresses, combined and checked. It holds for all nodes of a client, also for
/// those that it learns of later: nothing turns TLS off again.
#[derive(Clone, Default)]
pub struct Login {
    user: Option<Vec<u8>>,
    password: Option<Vec<u8>>,
    tls: Option<Tls>,
    has_certificate: bool,
    database: Option<u8>,
    origin: Option<Arc<Origin>>,
    /// What was added to the credentials, in order.
    additions: Vec<Addition>,
}

#[derive(Clone, PartialEq)]
enum Addition {
    Address { user: Option<Vec<u8>>, password: Option<Vec<u8>> },
    Fallback(Option<Vec<u8>>),
}

impl Login {
    /// Prepares `credentials`.
    ///
    /// # Errors
    /// What is wrong with their certificates or their key.
    pub fn new(credentials: &Credentials) -> Result<Self, &'static str> {
        let origin = Some(Origin::new(credentials.clone()));
        Ok(Self { origin, ..Self::of_parts(credentials.clone(), Tls::if_wanted(credentials)?) })
    }

    fn of_parts(credentials: Credentials, tls: Option<Tls>) -> Self {
        let (user, password) = (credentials.user, credentials.password);
        let (user, password) = (user.map(String::into_bytes), password.map(String::into_bytes));
        let has_certificate = credentials.certificate.is_some();
        Self { user, password, tls, has_certificate, ..Self::default() }
    }

    /// The login for a new connection, with what the files of the credentials hold now. If reading
    /// them takes longer than `timeout`, it has their last usable version.
    pub(crate) async fn current(self, timeout: Duration) -> Self {
        let Some(origin) = &self.origin else { return self };
        let Some((credentials, tls)) = origin.changed(timeout).await else { return self };
        let mut login = Self::of_parts(credentials, tls.or(self.tls));
        for addition in self.additions {
            login.add(addition);
        }
        Self { database: self.database, ..login }
    }

    fn add(&mut self, addition: Addition) {
        match addition.clone() {
            Addition::Address { user: None, password: None } => return,
            Addition::Address { user, password } => {
                let is_other = user.is_some() && self.user.is_some() && user != self.user;
                self.password = password.or_else(|| self.password.take().filter(|_| !is_other));
                self.user = user.or_else(|| self.user.take());
            }
            Addition::Fallback(password) => self.password = self.password.take().or(password),
        }
        self.additions.push(addition);
        self.additions.dedup();
    }

    /// Adds what `addresses` say. One `rediss://` turns TLS on for all. Their user and password
    /// come first, and another user does not get the password of this one.
    ///
    /// # Errors
    /// If they contradict each other.
    pub fn at(mut self, addresses: &[Address]) -> Result<Self, &'static str> {
        let user = only(addresses.iter().map(|it| &it.user))?.cloned();
        let password = only(addresses.iter().map(|it| &it.password))?.cloned();
        self.add(Addition::Address { user, password });
        self.database = only(addresses.iter().map(|it| &it.database))?.copied().or(self.database);
        if self.tls.is_none() && addresses.iter().any(|it| it.tls) {
            self.tls = Some(Tls::new(&Credentials::default())?);
        }
        Ok(self)
    }

    /// Uses `password` if there is none yet.
    #[must_use]
    pub fn or_password(mut self, password: Option<Vec<u8>>) -> Self {
        self.add(Addition::Fallback(password));
        self
    }

    /// The TLS that connections must use, if any.
    #[must_use]
    pub const fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// The TLS for one node. Nobody can read a Unix socket, so it needs TLS only to show a client
    /// certificate.
    #[must_use]
    pub fn tls_for(&self, node: &str) -> Option<&Tls> {
        self.tls().filter(|_| !is_socket_path(node) || self.is_by_certificate())
    }

    /// The database that an address names, unless it is 0.
    #[must_use]
    pub const fn database(&self) -> Option<u8> {
        self.database
    }

    /// The user, if one is named.
    #[must_use]
    pub fn user(&self) -> Option<&[u8]> {
        self.user.as_deref()
    }

    /// The arguments of `AUTH`, unless there is no login or the certificate is the login. A user
    /// that is `nopass` takes the empty password.
    #[must_use]
    pub fn auth(&self) -> Option<[&[u8]; 2]> {
        match (self.user(), self.password.as_deref()) {
            (user, Some(password)) => Some([user.unwrap_or(b"default"), password]),
            (Some(user), None) if !self.has_certificate => Some([user, b""]),
            (_, None) => None,
        }
    }

    /// Whether the client certificate is the login.
    #[must_use]
    pub const fn is_by_certificate(&self) -> bool {
        self.has_certificate && self.password.is_none()
    }

    /// Checks the user that a node has `found` the connection to be. Otherwise a certificate that
    /// logs nobody in would work as `default`, without a word.
    ///
    /// # Errors
    /// A denial, as a node would word it.
    pub fn confirm(&self, found: &[u8]) -> Result<(), String> {
        let Some(user) = self.user().filter(|user| *user != found) else { return Ok(()) };
        Err(format!(
            "NOAUTH the client certificate does not log in {}: check that the user is on, and \
             that tls-auth-clients-user is CN",
            escape(user)
        ))
    }

    /// A server's error reply to the login, without the password that it may quote.
    #[must_use]
    pub fn censor(&self, reply: &str) -> String {
        match &self.password {
            Some(password) if !password.is_empty() && !is_denial(reply) => {
                // Redis quotes the arguments of a command that it lacks, and may cut them off.
                let reply = reply.split(", with args").next().unwrap_or(reply);
                reply.replace(&*String::from_utf8_lossy(password), "***")
            }
            _ => reply.to_owned(),
        }
    }

    /// Whether the connection may be that of a user whose rights are limited.
    pub(crate) const fn names_user(&self) -> bool {
        self.user.is_some() || self.has_certificate
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.user().map(String::from_utf8_lossy);
        let tls = self.tls.is_some();
        f.debug_struct("Login").field("user", &user).field("tls", &tls).finish_non_exhaustive()
    }
}

/// The one value among those that are given.
fn only<'a, T: PartialEq + 'a>(
    values: impl Iterator<Item = &'a Option<T>>,
) -> Result<Option<&'a T>, &'static str> {
    let mut values = values.flatten();
    let first = values.next();
    match values.all(|other| Some(other) == first) {
        true => Ok(first),
        false => {
            Err("the addresses name different users, passwords or databases: a client has one")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Address, Credentials, Duration, Login};

    fn login(credentials: &Credentials, addresses: &[&str]) -> Result<Login, &'static str> {
        let addresses = Vec::from_iter(addresses.iter().map(|it| Address::parse(it).unwrap()));
        Login::new(credentials)?.at(&addresses)
    }

    #[test]
    fn addresses_come_before_credentials_and_never_borrow_their_password() {
        let auth = |addresses| {
            let login = login(&Credentials::new("me", "mine"), addresses).unwrap();
            String::from_utf8(login.auth().unwrap().join(&b' ')).unwrap()
        };
        assert_eq!(auth(&["h:1", "redis://me@h"]), "me mine");
        assert_eq!(auth(&["h:1", "redis://:other@h"]), "me other");
        assert_eq!(auth(&["redis://you@h"]), "you ");
        assert!(login(&Credentials::default(), &["redis://a@h", "redis://b@h"]).is_err());
    }

    #[test]
    fn one_address_turns_tls_on_and_none_turns_it_off() {
        let secure = login(&Credentials::default(), &["redis://a", "rediss://b"]).unwrap();
        assert!(secure.at(&[Address::parse("redis://c").unwrap()]).unwrap().tls().is_some());
        assert!(login(&Credentials::default(), &["redis://a"]).unwrap().tls().is_none());
        let secure = login(&Credentials::default(), &["rediss://a", "/w.sock"]).unwrap();
        assert!(secure.tls_for("b:1").is_some() && secure.tls_for("/w.sock").is_none());
        let empty = Credentials { ca: Some(String::new()), ..Credentials::default() };
        assert!(login(&empty, &[]).is_err(), "an empty CA is neither plain nor the system's");
    }

    #[tokio::test]
    async fn a_changed_file_replaces_only_what_came_from_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app");
        Credentials::new("me", "old").write(&path).unwrap();
        let read = Credentials::read(&path).unwrap();
        let edited = Credentials { password: Some("own".to_owned()), ..read.clone() };
        let logins = [login(&read, &[]), login(&read, &["redis://:url@h"]), login(&edited, &[])];
        for text in ["user = me\npassword = new", ""] {
            std::fs::write(&path, text).unwrap();
            let mut passwords = Vec::new();
            for login in logins.clone() {
                let current = login.unwrap().current(Duration::from_secs(40)).await;
                passwords.push(current.password.unwrap());
            }
            assert_eq!(passwords.join(&b' '), b"new url own");
        }
    }

    #[test]
    fn a_quoted_password_is_removed() {
        let login = login(&Credentials::new("me", "hidden"), &[]).unwrap();
        let reply = "ERR unknown command `HELLO`, with args beginning with: `me`, `hid";
        assert_eq!(login.censor(reply), "ERR unknown command `HELLO`");
        assert_eq!(login.censor("ERR hidden is wrong"), "ERR *** is wrong");
        assert!(!format!("{login:?}").contains("hidden"));
    }
}
