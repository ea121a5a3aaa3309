//! Certificates, and the TLS configurations that are made of them (A10, A12, A13).
//!
//! [`Certificates`] is what the ports use. It joins two sources: the built-in [`authority`], which
//! the replicated state names, and the operator's own [`files`].

pub mod authority;
mod certificates;
mod current;
mod dates;
pub mod files;
mod hosts;
pub mod limits;
mod port;
mod renewal;
mod subject;
mod upkeep;

#[cfg(test)]
pub mod testing;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::{CryptoProvider, ring};

use crate::process::clock;

pub use certificates::Certificates;
pub use current::Current;
pub(crate) use port::{PortTls, certificate_of};

/// The first byte that a TLS client sends. No other protocol on a node's ports begins with it.
pub(crate) const FIRST_BYTE: u8 = 0x16;

/// The cryptography. It is always passed explicitly, so no other library's default counts.
#[expect(deprecated, reason = "ring lacks post-quantum key exchange, but is easy to build")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// The wall clock, from the Unix epoch.
fn date() -> Duration {
    Duration::from_micros(clock::wall().micros())
}
