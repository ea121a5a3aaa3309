//! Clients that log in, and administrators who change their users meanwhile.
//!
//! A [`Person`] drives one connection at a time, like an actor, and records in a
//! ledger what it was told. Each write names its key after its request, so the keys that exist
//! in the end show which requests had an effect.

mod administrator;
mod member;
mod person;

pub(crate) use person::{Duty, Person};
