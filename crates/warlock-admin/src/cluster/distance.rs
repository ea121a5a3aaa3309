//! Extends this program's own time limits by the measured round trips.
//!
//! Those limits only serve to move on from a node that hangs. They suit a LAN, and must never end a
//! request that is merely on a long way.

use std::time::Duration;

use warlock_client::Client;

use super::query::{parse, warlock};
use super::status::Status;
use crate::output::failure::Failure;

/// How long a node on the LAN may take to report its status, or to begin to listen.
pub(crate) const REQUEST_MAX: Duration = Duration::from_secs(3);

/// The most round trips of one request: connecting, TLS and a login, or else rounds of consensus.
const ROUND_TRIPS: u32 = 8;

/// A round trip from this program to a node and on to the farthest of its peers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Distance(Duration);

impl Distance {
    /// What `client` has measured so far.
    pub(crate) fn of(client: &Client) -> Self {
        Self(client.round_trip())
    }

    /// The same, and on to the peers of the node whose `status` this is.
    pub(crate) fn through(client: &Client, status: &Status) -> Self {
        let peers = status.nodes.iter().filter_map(|node| node.round_trip_ms).max();
        Self::of(client).and_on(peers)
    }

    /// Connects, and asks for the round trips between the nodes. Nodes that refuse the connection
    /// are given up after `patience`.
    pub(crate) async fn measure(client: &Client, patience: Duration) -> Result<Self, Failure> {
        client.reach(patience).await?;
        let own = Self::of(client);
        // The command itself may need no right to the status.
        let reply = client.call_within(&warlock("STATUS"), own.within(client, REQUEST_MAX)).await;
        let status = reply.ok().and_then(|reply| parse::<Status>(&reply, "STATUS").ok());
        Ok(status.map_or(own, |status| Self::through(client, &status)))
    }

    /// With a further round trip of so many milliseconds, if it is known.
    pub(crate) fn and_on(self, milliseconds: Option<u64>) -> Self {
        Self(self.0 + Duration::from_millis(milliseconds.unwrap_or(0)))
    }

    /// The time for a request that takes at most `on_lan` without distance.
    pub(crate) fn extend(self, on_lan: Duration) -> Duration {
        on_lan.saturating_add(self.0.saturating_mul(ROUND_TRIPS))
    }

    /// The same, but no more than the call timeout of `client`.
    pub(crate) fn within(self, client: &Client, on_lan: Duration) -> Duration {
        self.extend(on_lan).min(client.options().call_timeout)
    }
}
