//! What a cluster is compared with.

use std::net::SocketAddr;

use super::System;
use super::redis::Redis;
use super::warlock::Warlock;
use crate::Result;
use crate::report::Floor;

/// The other side of a comparison.
#[derive(Clone, Copy, Debug)]
pub enum Rival<'a> {
    /// Redis or Valkey.
    Redis(&'a Redis),
    /// A cluster of another `warlockd`.
    Baseline(&'a Warlock),
}

impl<'a> Rival<'a> {
    /// Its name in a row of the report.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Redis(server) => server.name(),
            Self::Baseline(_) => "baseline",
        }
    }

    /// The system that takes the load.
    pub fn system(self) -> &'a dyn System {
        match self {
            Self::Redis(server) => server,
            Self::Baseline(cluster) => cluster,
        }
    }

    /// Where its clients connect.
    pub fn address(self) -> Result<SocketAddr> {
        match self {
            Self::Redis(server) => Ok(server.address()),
            Self::Baseline(cluster) => Ok(cluster.named_master()?.client),
        }
    }

    /// Targets are ratios to Valkey. The other ratios are for information.
    pub fn target(self, floor: Floor) -> Floor {
        if matches!(self, Self::Redis(server) if server.is_valkey()) { floor } else { Floor::None }
    }
}
