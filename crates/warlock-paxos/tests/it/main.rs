//! Tests of whole clusters and of single roles, in one binary.

mod acceptor;
mod distance;
mod exploration;
mod full_load;
mod hostile;
mod membership;
mod promises;
mod properties;
mod replica;
mod rivals;
mod support;
mod transcripts;
