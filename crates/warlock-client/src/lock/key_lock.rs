//! The lock behind the deprecated `Lock::acquire`: a plain key with a TTL.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};
use warlock_resp::Value;

use crate::claims::random_id;
use crate::client::Client;
use crate::clock;
use crate::command::Command;
use crate::error::Error;

/// A key that holds a random token and expires with the TTL. Released in the background on drop.
pub(crate) struct KeyLock {
    client: Client,
    key: Vec<u8>,
    token: String,
    ttl: Duration,
    tenure: Mutex<Tenure>,
}

#[derive(Clone, Copy)]
struct Tenure {
    /// Until when the holder may rely on the lock, on the clock of `clock::now`.
    end: Duration,
    /// Whether dropping the lock has to release it.
    releases_on_drop: bool,
}

const ENDED: Tenure = Tenure { end: Duration::ZERO, releases_on_drop: false };

impl KeyLock {
    pub(crate) async fn acquire(
        client: &Client,
        key: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Option<Self>, Error> {
        let ttl = ttl - Duration::from_nanos(u64::from(ttl.subsec_nanos() % 1_000_000));
        assert!(!ttl.is_zero(), "a lock needs a TTL of at least a millisecond");
        let key = key.as_ref();
        let token = random_id();
        // NX with GET: null when the lock is now taken, else the token of its holder.
        let command = Command::new("SET").arg(key).arg(&token).args(["NX", "GET", "PX"]);
        let command = command.arg(ttl.as_millis().to_string());
        let end = clock::now() + clock::usable(ttl);
        let deadline = Instant::now() + client.options().call_timeout;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match client.call_within(&command, left).await {
                Ok(Value::Null) => break,
                Ok(Value::Bulk(holder)) if holder == token.as_bytes() => break,
                Ok(Value::Bulk(_somebody_else)) => return Ok(None),
                Ok(_) => return Err(Error::Protocol("no reply to SET with GET".to_owned())),
                Err(error) => {
                    let wake = Instant::now() + client.options().backoff_min;
                    if !matches!(error, Error::Unknown(_)) || wake >= deadline {
                        return Err(error);
                    }
                    sleep_until(wake).await;
                }
            }
        }
        let (client, key) = (client.clone(), key.to_vec());
        let tenure = Mutex::new(Tenure { end, releases_on_drop: true });
        Ok(Some(Self { client, key, token, ttl, tenure }))
    }

    pub(crate) fn remaining(&self) -> Duration {
        self.tenure().end.saturating_sub(clock::now())
    }

    pub(crate) async fn extend(&self) -> Result<bool, Error> {
        let end = clock::now() + clock::usable(self.ttl);
        let extended = self.client.call(&self.set_if_held(&self.token, self.ttl)).await?;
        let mut tenure = self.tenure();
        if extended == Value::Null {
            *tenure = ENDED;
        } else if tenure.end != ENDED.end {
            // Otherwise a clone has released the lock since the request was sent.
            tenure.end = end;
        }
        Ok(extended != Value::Null)
    }

    pub(crate) async fn release(&self) -> Result<bool, Error> {
        *self.tenure() = ENDED;
        Ok(self.client.call(&self.release_command()).await? != Value::Null)
    }

    pub(crate) fn forget(&self) {
        self.tenure().releases_on_drop = false;
    }

    fn tenure(&self) -> MutexGuard<'_, Tenure> {
        self.tenure.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn release_command(&self) -> Command {
        self.set_if_held("", Duration::from_millis(1))
    }

    fn set_if_held(&self, value: &str, ttl: Duration) -> Command {
        let command = Command::new("SET").arg(&self.key).arg(value);
        command.arg("IFEQ").arg(&self.token).arg("PX").arg(ttl.as_millis().to_string())
    }
}

impl Drop for KeyLock {
    fn drop(&mut self) {
        let expired = self.remaining().is_zero();
        if !self.tenure().releases_on_drop || expired {
            return;
        }
        if let Ok(runtime) = Handle::try_current() {
            let (client, command) = (self.client.clone(), self.release_command());
            // Best effort: if this fails, the lock ends with its TTL.
            runtime.spawn(async move { client.call(&command).await });
        }
    }
}

/// The token is what proves the holder: it is not shown.
impl fmt::Debug for KeyLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key.escape_ascii();
        write!(f, "Lock {{ key: \"{key}\", remaining: {:?} }}", self.remaining())
    }
}
