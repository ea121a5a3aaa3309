//! Who sends a request (G3). The node gives every verdict; the gateway only remembers what to show.

mod addresses;
mod caller;
mod gates;
mod gateway;
mod header;
mod logins;
mod passes;
#[cfg(test)]
mod tests;
mod tokens;

pub use caller::{Caller, Seating, Visit, peer};
pub use gateway::Gateway;
pub use logins::LoginKey;
