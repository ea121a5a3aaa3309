//! The measured round trips to a node's peers, and the waits that follow from them.

use alloc::vec::Vec;

use crate::base::{NodeId, Span};

/// How long a message and its reply need between this node and each peer, in whole milliseconds.
///
/// A wait for a peer is the time that suits a LAN, plus twice the round trip for each exchange that
/// it covers. Safety never depends on these values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RoundTrips(Vec<(NodeId, Span)>);

impl RoundTrips {
    /// No peer has answered yet.
    pub const NONE: Self = Self(Vec::new());

    /// The round trip to `node`; `None` if it has never answered.
    #[must_use]
    pub fn to(&self, node: NodeId) -> Option<Span> {
        self.iter().find(|(peer, _)| *peer == node).map(|(_, span)| span)
    }

    /// The round trip to the farthest peer; zero if none has answered.
    #[must_use]
    pub fn longest(&self) -> Span {
        self.iter().map(|(_, span)| span).max().unwrap_or(Span::ZERO)
    }

    /// How long to wait for a reply of `node`, if `on_lan` is enough without distance.
    #[must_use]
    pub fn wait_for(&self, node: NodeId, on_lan: Span) -> Span {
        on_lan.with_round_trips(1, self.to(node).unwrap_or(Span::ZERO))
    }

    /// Each peer that has answered, with its round trip.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, Span)> + '_ {
        self.0.iter().copied()
    }
}

impl FromIterator<(NodeId, Span)> for RoundTrips {
    fn from_iter<T: IntoIterator<Item = (NodeId, Span)>>(measured: T) -> Self {
        Self(measured.into_iter().collect())
    }
}
