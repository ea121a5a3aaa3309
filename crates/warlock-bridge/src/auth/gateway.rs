//! What all requests share.

use std::fmt;
use std::sync::Arc;

use super::gates::Gates;
use super::tokens::Tokens;
use crate::budget::Budget;
use crate::limits::STREAMS_MAX;
use crate::link::{Links, Node, Sharing};
use crate::places::Places;

/// The state of the routers: the connections to the node, and the tokens that it has issued.
#[derive(Clone)]
pub struct Gateway(pub(super) Arc<Shared>);

pub(super) struct Shared {
    pub(super) links: Arc<Links>,
    pub(super) gates: Gates,
    pub(super) tokens: Tokens,
    pub(super) tickets: Tokens,
    pub(super) streams: Arc<Places>,
}

impl Gateway {
    /// A gateway of `node`, with at most `links` connections to it. It connects when a request
    /// needs it, on the runtime of that request.
    pub fn new(node: Arc<dyn Node>, links: usize, budget: Arc<Budget>) -> Self {
        Self::with(Links::new(node, links, budget, Sharing::ByIdentity), "warlock-token-")
    }

    /// The same for another protocol, whose tokens begin with `prefix` and are valid only there.
    /// Its callers share links, so it must send no command that a client has chosen (G7).
    #[must_use]
    pub fn of_protocol(
        node: Arc<dyn Node>,
        links: usize,
        budget: Arc<Budget>,
        prefix: &'static str,
    ) -> Self {
        Self::with(Links::new(node, links, budget, Sharing::ByUser), prefix)
    }

    fn with(links: Links, prefix: &'static str) -> Self {
        Self(Arc::new(Shared {
            links: Arc::new(links),
            gates: Gates::default(),
            tokens: Tokens::new(prefix),
            tickets: Tokens::new("warlock-ticket-"),
            streams: Places::new("streams", STREAMS_MAX),
        }))
    }

    /// The tables that its users share: of links, waits, readers of feeds, and streams.
    #[must_use]
    pub fn tables(&self) -> [Arc<Places>; 4] {
        let [links, waits, feed_readers] = self.0.links.tables();
        [links, waits, feed_readers, &self.0.streams].map(Arc::clone)
    }

    /// The node that it runs in.
    pub fn node(&self) -> &dyn Node {
        self.0.links.node()
    }
}

impl fmt::Debug for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Gateway")
    }
}
