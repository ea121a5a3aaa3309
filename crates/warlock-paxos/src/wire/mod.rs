//! The messages between nodes and the records on disk, with their encoding and validation.

pub(crate) mod batch;
pub(crate) mod boots;
pub(crate) mod codec;
mod display;
pub(crate) mod horizon;
pub(crate) mod message;
pub(crate) mod record;
