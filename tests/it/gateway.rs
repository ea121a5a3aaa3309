//! The HTTP API and its applications, with real nodes.

mod description;
mod routes;
mod server;
