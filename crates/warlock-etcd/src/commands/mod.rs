//! Turns requests into the `ETCD.*` commands of the store, and their replies into responses.

mod replies;
mod requests;

pub(crate) use self::replies::{Outcome, Page, list, numbers};
pub(crate) use self::requests::{Operation, Words, span};
