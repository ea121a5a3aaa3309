//! Who sends a request (G3). The node gives every verdict; the gateway only remembers what to show.

mod caller;
mod gates;
mod gateway;
mod header;
mod passes;
mod protocols;
pub(crate) mod routes;
#[cfg(test)]
mod tests;
mod tokens;

pub use caller::{Caller, Visit};
pub(crate) use caller::{DATABASE, TICKET, peer};
pub use gateway::Gateway;
pub use protocols::{LoginKey, Subscription};
