//! The HTTP API and its applications, with real nodes.

mod description;
mod registry;
mod routes;
mod server;
