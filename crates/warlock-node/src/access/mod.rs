//! Access control on every port of a node: who gets in, and what operators are told about that.
//!
//! The users and the policy are replicated state, in [`warlock_store::access`].

pub mod logins;
pub(crate) mod old_passwords;
pub mod opening;
pub mod openness;
pub(crate) mod restrictions;
pub(crate) mod secrets;
pub mod status;
pub mod throttle;
