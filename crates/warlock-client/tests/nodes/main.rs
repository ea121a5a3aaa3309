//! The client against nodes that misbehave on purpose, over real sockets.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod calls;
mod distance;
mod failures;
mod identities;
mod locks;
mod logins;
mod members;
mod node;
mod once;
mod watches;
