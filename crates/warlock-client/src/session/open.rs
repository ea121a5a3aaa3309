//! Opens a session in a cluster that has the lock protocol of this library.

use std::time::Duration;

use tokio::time::Instant;
use warlock_resp::Value;

use crate::claims::SessionId;
use crate::client::Client;
use crate::command::Command;
use crate::error::{ConnectFailure, Error, NEEDS_UPGRADE, NO_MAJORITY};
use crate::identity::Identity;
use crate::reply::{FromValue, field};

/// The feature version with `SESSION.WATCH`, `SESSION.CALL` and `LOCK.COMMIT`.
const FEATURE_VERSION: u64 = 7;

impl Client {
    /// Returns the id, and a time by `clock::now` from which the TTL counts.
    pub(crate) async fn open_session(
        &self,
        ttl: Duration,
        name: &str,
        deadline: Instant,
    ) -> Result<(SessionId, Duration), Error> {
        let open = Command::new("SESSION.OPEN").arg(ttl.as_millis().to_string());
        let commands = [open.arg("NAME").arg(name), Identity::open_question()];
        // A session whose reply was lost holds nothing, and ends by itself.
        let opened = self.repeat_all(&|| commands[..].into(), Duration::ZERO, deadline).await;
        let replies = opened.result.map_err(|error| self.unavailable(error))?;
        let (id, mut hello) = <(SessionId, Value)>::from_value(replies)?;
        if !is_upgraded(&hello) {
            // A node that was behind has applied the log by the time that it names the session.
            hello = self.repeat_until(&commands[1], deadline).await.result?;
        }
        if !is_upgraded(&hello) {
            let close = Command::new("SESSION.CLOSE").arg(id.to_string());
            let _or_by_its_ttl = self.repeat_until(&close, deadline).await;
            return Err(Error::Usage(NEEDS_UPGRADE));
        }
        Ok((id, opened.sent))
    }

    /// Turns a failure to open a session into a connection error. No command of the caller was
    /// executed, and a node that accepts the connection but opens no session lacks a majority.
    pub(super) fn unavailable(&self, error: Error) -> Error {
        let (Error::Refused(reason) | Error::Unknown(reason)) = &error else { return error };
        let reason = format!("{NO_MAJORITY} no session could be opened: {reason}");
        let address = self.addresses().join(", ");
        Error::Connect { failures: vec![ConnectFailure { address, reason }] }
    }
}

fn is_upgraded(hello: &Value) -> bool {
    field(hello, "feature_version").is_some_and(|it: u64| it >= FEATURE_VERSION)
}
