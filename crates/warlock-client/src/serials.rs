//! The client's side of `SESSION.CALL` and `LOCK.COMMIT`, without any I/O: the serials of a
//! session, and what a reply says about a call.

use std::collections::BTreeSet;

use warlock_resp::Value;

use crate::limits::ONCE_CALLS_MAX;

/// The cluster refuses a serial that exceeds the lowest one by this much.
const WINDOW: u64 = ONCE_CALLS_MAX as u64;

/// Numbers the exactly-once calls of one session.
///
/// Send a call as `SESSION.CALL id serial lowest after command...`, and repeat it under the same
/// serial until its [`CallReply`] is final.
#[derive(Clone, Debug, Default)]
pub struct Serials {
    /// The serial of the latest call.
    latest: u64,
    /// The calls that the client still waits for.
    pending: BTreeSet<u64>,
}

/// What the reply to one attempt says about a call.
#[derive(Clone, PartialEq, Debug)]
pub enum CallReply {
    /// The call was executed. The elements are its result: for `SESSION.CALL` the one reply of the
    /// command, which may be an error.
    Decided(Vec<Value>),
    /// The call must be sent again, to any node.
    Repeat {
        /// Whether this attempt may have been executed. Also true after a lost connection.
        is_unknown: bool,
        /// The error reply.
        error: String,
    },
    /// The outcome is unknown, and no repetition can tell it.
    Unknown(String),
    /// The attempt was not executed, and a repetition would get the same error. If an earlier
    /// attempt had an unknown outcome, so has the call.
    Rejected(String),
}

impl Serials {
    /// Numbers a new call. `None` while too many calls have begun since the oldest pending one.
    pub fn begin(&mut self) -> Option<u64> {
        self.has_capacity().then(|| {
            self.latest += 1;
            self.pending.insert(self.latest);
            self.latest
        })
    }

    /// Records that the client no longer waits for a call, which is decided or given up.
    pub fn finish(&mut self, serial: u64) {
        self.pending.remove(&serial);
    }

    /// The lowest serial that the client waits for, or else the next one. Once the cluster has seen
    /// this number, it executes no call below it.
    #[must_use]
    pub fn lowest(&self) -> u64 {
        self.pending.first().copied().unwrap_or(self.latest + 1)
    }

    /// Whether [`begin`](Self::begin) would succeed.
    #[must_use]
    pub fn has_capacity(&self) -> bool {
        self.latest + 1 < self.lowest() + WINDOW
    }
}

impl From<Value> for CallReply {
    fn from(reply: Value) -> Self {
        if let Value::Array(result) = reply {
            return Self::Decided(result);
        }
        let Value::Error(error) = reply else {
            return Self::Unknown("the reply to a call is not an array".to_owned());
        };
        match error.split(' ').next() {
            Some("CLUSTERDOWN" | "LOADING" | "SERIAL" | "TRYAGAIN") => {
                Self::Repeat { is_unknown: false, error }
            }
            Some("UNKNOWN") => Self::Repeat { is_unknown: true, error },
            Some("NOREPLY") => Self::Unknown(error),
            _ => Self::Rejected(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{CallReply, Serials, Value, WINDOW};

    #[test]
    fn the_oldest_pending_call_sets_the_lowest_serial_and_the_window() {
        let mut serials = Serials::default();
        assert_eq!((serials.lowest(), serials.begin()), (1, Some(1)));
        for serial in 2..=WINDOW {
            assert_eq!(serials.begin(), Some(serial));
            serials.finish(serial);
        }
        assert_eq!((serials.lowest(), serials.begin()), (1, None));
        serials.finish(1);
        assert_eq!((serials.lowest(), serials.begin()), (WINDOW + 1, Some(WINDOW + 1)));
    }

    #[test]
    fn only_an_array_decides_a_call() {
        let error = |text: &str| Value::Error(text.to_owned());
        let kept = vec![error("CLUSTERDOWN from a script")];
        assert_eq!(CallReply::from(Value::Array(kept.clone())), CallReply::Decided(kept));
        let bare = |text| CallReply::from(error(text));
        assert!(matches!(bare("CLUSTERDOWN no"), CallReply::Repeat { is_unknown: false, .. }));
        assert!(matches!(bare("UNKNOWN lost"), CallReply::Repeat { is_unknown: true, .. }));
        assert!(matches!(bare("NOREPLY dropped"), CallReply::Unknown(_)));
        assert!(matches!(bare("NOSESSION over"), CallReply::Rejected(_)));
    }
}
