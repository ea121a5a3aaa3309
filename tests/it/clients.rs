//! What clients see: the protocol, locks, blocking commands and client libraries.

mod acl;
mod actors;
mod any_node;
mod batching;
mod blocking;
mod conversations;
mod discovery;
mod eviction;
mod expiry;
mod grants;
mod hostile;
mod largest;
mod libraries;
mod locking;
mod logins;
mod one_server;
mod protocol;
mod rust;
mod secured;
mod slow_readers;
mod starting;
mod supervision;
mod unix_socket;
