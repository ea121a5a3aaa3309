//! The messages between nodes and the records on disk, with their encoding and validation.

mod batch;
mod boots;
mod codec;
mod confirmation;
#[cfg(feature = "simulation")]
mod display;
mod horizon;
mod message;
mod read_lease;
mod record;

pub use self::confirmation::{Confirm, Confirmed, Poll, Polled};
pub use batch::*;
pub use boots::*;
pub use codec::*;
pub use horizon::Horizon;
pub use message::*;
pub use read_lease::*;
pub use record::*;
