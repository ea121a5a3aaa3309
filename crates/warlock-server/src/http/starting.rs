//! What HTTP shows of a node that has not read its disk yet.

use std::fmt;

use prometheus_client::encoding::text;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::facts::{HAS_MASTER, IS_MASTER, RECOVERED, STOPPING};
use crate::metrics::PREFIX;

/// What a starting node is doing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Phase {
    /// It waits until the server at `backend.address` answers.
    AwaitingBackend,
    /// It reads its data directory.
    #[default]
    Recovering,
}

impl Phase {
    /// Why the node is not ready.
    pub(super) const fn reason(self) -> &'static str {
        match self {
            Self::AwaitingBackend => "this node waits for the Redis at backend.address",
            Self::Recovering => "this node recovers from its disk",
        }
    }
}

/// The metrics whose values are known before the disk is read. The others are absent: a zero for
/// the number of keys or the applied slot would be wrong.
pub(super) fn metrics() -> Result<String, fmt::Error> {
    let mut registry = Registry::with_prefix(PREFIX);
    for (name, help) in [IS_MASTER, HAS_MASTER, RECOVERED, STOPPING] {
        registry.register(name, help, ConstGauge::new(0_i64));
    }
    let mut out = String::new();
    text::encode(&mut out, &registry)?;
    Ok(out)
}
