//! The bearer tokens and tickets in this node's memory: those that it keeps to itself, and the
//! tokens of the cluster that it has seen.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use warlock_errors::HttpError;

use super::addresses::Addresses;
use crate::limits::{EXTENSION_RETRY, TOKENS_MAX, TOKENS_PER_USER_MAX};
use crate::link::Login;
use crate::problem::Problem;

/// The SHA-256 of a token. The time of a look-up tells nothing about the token itself.
pub(super) type Key = [u8; 32];

/// All tokens, or all tickets.
pub(super) struct Tokens {
    prefix: &'static str,
    table: Mutex<Table>,
    pub(super) addresses: Addresses,
}

/// What a token or ticket stands for.
pub(super) struct Grant {
    /// It always names its user.
    pub(super) login: Arc<Login>,
    /// The token with which a ticket was obtained.
    pub(super) token: Option<Arc<Self>>,
    pub(super) key: Key,
    expires: Instant,
    /// From when a use extends it, in a protocol that does so.
    pub(super) extension_due: Mutex<Instant>,
    has_ended: watch::Sender<bool>,
}

#[derive(Default)]
struct Table {
    grants: HashMap<Key, Arc<Grant>>,
    by_expiry: BTreeSet<(Instant, Key)>,
    /// The oldest first.
    by_user: HashMap<String, VecDeque<Key>>,
}

impl Tokens {
    /// Every secret starts with `prefix`, so that scanners find one that has leaked.
    pub(super) fn new(prefix: &'static str) -> Self {
        Self { prefix, table: Mutex::default(), addresses: Addresses::default() }
    }

    /// Makes a secret that stands for `login` from `now` until `expires`.
    pub(super) fn issue(
        &self,
        login: Arc<Login>,
        token: Option<Arc<Grant>>,
        (now, expires): (Instant, Instant),
    ) -> Result<String, Problem> {
        let (secret, key) = self.draw()?;
        self.keep(key, login, token, (now, expires)).map(|_| secret)
    }

    /// A new secret, and its key.
    pub(super) fn draw(&self) -> Result<(String, Key), Problem> {
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(|error| {
            Problem::new(HttpError::NodeUnavailable, format!("there are no random bytes: {error}"))
        })?;
        let secret = format!("{}{}", self.prefix, hex::encode(random));
        let key = Sha256::digest(&secret).into();
        Ok((secret, key))
    }

    /// The key of a secret, if that has the form of these.
    pub(super) fn key_of(&self, secret: &[u8]) -> Option<Key> {
        let digits = secret.strip_prefix(self.prefix.as_bytes())?;
        (digits.len() == 2 * size_of::<Key>()).then(|| Sha256::digest(secret).into())
    }

    /// Has a key stand for `login` from `now` until `expires`, unless it is known already.
    pub(super) fn keep(
        &self,
        key: Key,
        login: Arc<Login>,
        token: Option<Arc<Grant>>,
        (now, expires): (Instant, Instant),
    ) -> Result<Arc<Grant>, Problem> {
        let (extension_due, has_ended) = (Mutex::new(expires), watch::Sender::new(false));
        let grant = Arc::new(Grant { login, token, key, expires, extension_due, has_ended });
        let mut table = self.table.lock();
        if let Some(known) = table.grants.get(&key).filter(|it| it.is_valid(now)) {
            return Ok(Arc::clone(known));
        }
        table.make_room(grant.owner(), now);
        if table.grants.len() == TOKENS_MAX {
            return Err(Problem::busy(TOKENS_MAX, "tokens or tickets"));
        }
        table.by_expiry.insert((expires, key));
        table.by_user.entry(grant.owner().to_owned()).or_default().push_back(key);
        table.grants.insert(key, Arc::clone(&grant));
        Ok(grant)
    }

    pub(super) fn end(&self, grant: &Grant) {
        self.table.lock().remove(&grant.key);
    }

    pub(super) fn find(&self, key: &Key, now: Instant) -> Option<Arc<Grant>> {
        self.table.lock().grants.get(key).filter(|grant| grant.is_valid(now)).cloned()
    }
}

impl Table {
    fn make_room(&mut self, owner: &str, now: Instant) {
        while let Some(&(_, key)) = self.by_expiry.first().filter(|(expires, _)| *expires <= now) {
            self.remove(&key);
        }
        let full = self.by_user.get(owner).filter(|keys| keys.len() == TOKENS_PER_USER_MAX);
        if let Some(&oldest) = full.and_then(VecDeque::front) {
            self.remove(&oldest);
        }
    }

    fn remove(&mut self, key: &Key) {
        let Some(grant) = self.grants.remove(key) else { return };
        grant.has_ended.send_replace(true);
        self.by_expiry.remove(&(grant.expires, *key));
        if let Some(keys) = self.by_user.get_mut(grant.owner()) {
            keys.retain(|it| it != key);
            if keys.is_empty() {
                self.by_user.remove(grant.owner());
            }
        }
    }
}

impl Grant {
    pub(super) fn is_valid(&self, now: Instant) -> bool {
        let is_backed = self.token.as_ref().is_none_or(|token| token.is_valid(now));
        now < self.expires && !*self.has_ended.borrow() && is_backed
    }

    /// Whether a use at this time is the one that extends it.
    pub(super) fn takes_extension(&self, now: Instant) -> bool {
        let mut due = self.extension_due.lock();
        let is_due = *due <= now;
        if is_due {
            *due = now + EXTENSION_RETRY;
        }
        is_due
    }

    /// Whether the cluster keeps it.
    pub(super) fn is_shared(&self) -> bool {
        self.login.bearer.is_some()
    }

    /// Completes when it expires or is ended.
    pub(super) async fn ended(&self) {
        let mut has_ended = self.has_ended.subscribe();
        _ = timeout_at(self.expires, has_ended.wait_for(|it| *it)).await;
    }

    pub(super) fn owner(&self) -> &str {
        self.login.user.as_ref().map_or("", |user| &user.name)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::link::User;

    const SECOND: Duration = Duration::from_secs(1);

    fn key(secret: &str) -> Key {
        Sha256::digest(secret).into()
    }

    fn issue(tokens: &Tokens, name: &str, now: Instant) -> Result<String, Problem> {
        let user = Some(User { name: name.to_owned(), stamp: String::new() });
        tokens.issue(Arc::new(Login { user, ..Login::default() }), None, (now, now + SECOND))
    }

    #[test]
    fn a_token_ends_with_its_time_and_a_ticket_with_its_token() {
        let (tokens, tickets, now) = (Tokens::new("a-"), Tokens::new("b-"), Instant::now());
        let secret = issue(&tokens, "bob", now).unwrap();
        assert!(tokens.find(&key(&secret), now + SECOND).is_none());
        let token = tokens.find(&key(&secret), now).unwrap();
        let (login, life) = (Arc::clone(&token.login), (now, now + SECOND));
        let ticket = tickets.issue(login, Some(Arc::clone(&token)), life).unwrap();
        assert!(tickets.find(&key(&ticket), now).is_some());
        tokens.end(&token);
        assert!(tokens.find(&key(&secret), now).is_none());
        assert!(tickets.find(&key(&ticket), now).is_none());
    }

    #[test]
    fn a_user_displaces_only_its_own_tokens_and_a_full_table_refuses() {
        let (tokens, now) = (Tokens::new(""), Instant::now());
        let name = |number: usize| (number / TOKENS_PER_USER_MAX).to_string();
        let all: Vec<_> =
            (0..TOKENS_MAX).map(|it| issue(&tokens, &name(it), now).unwrap()).collect();
        assert!(issue(&tokens, "other", now).unwrap_err().is(HttpError::GatewayBusy));
        issue(&tokens, "1", now).unwrap();
        let ended = (0..TOKENS_MAX).filter(|it| tokens.find(&key(&all[*it]), now).is_none());
        assert_eq!(ended.collect::<Vec<_>>(), [TOKENS_PER_USER_MAX]);
        issue(&tokens, "other", now + SECOND).unwrap();
        let table = tokens.table.lock();
        assert_eq!((table.grants.len(), table.by_expiry.len(), table.by_user.len()), (1, 1, 1));
    }
}
