//! Clients that log in, and administrators who change their users meanwhile.
//!
//! A [`Person`] drives one connection at a time, like an [actor](crate::actors), and records in a
//! [`Ledger`] what it was told. Each write names its key after its request, so the keys that exist
//! in the end show which requests had an effect.

mod administrator;
mod ledger;
mod member;
mod person;

pub(crate) use ledger::{Account, Act, Answer, Ledger, Request, RequestId, Right};
#[cfg(test)]
pub(crate) use ledger::{Change, Rights};
pub(crate) use person::{Duty, Person};
