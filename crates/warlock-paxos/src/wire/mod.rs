//! The messages between nodes and the records on disk, with their encoding and validation.

mod batch;
mod boots;
mod codec;
mod display;
mod horizon;
mod message;
mod record;

pub use batch::*;
pub use boots::*;
pub use codec::*;
pub use horizon::Horizon;
pub use message::*;
pub use record::*;
