//! The HTTP API and its applications, with real nodes.

mod server;
