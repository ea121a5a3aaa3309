//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The Warlock daemon gives a node of `warlock-node` its sockets, threads, clocks and disk. Each
//! module imports only those below it in this table.
//!
//! | module | contents |
//! |---|---|
//! | `cli` | the command line, and the development cluster |
//! | `daemon` | the lifecycle of a node: start, run, stop |
//! | `cluster` | bootstrap, join, restore, recover, migrate, and the detection of rival clusters |
//! | `security` | the audit file, `reset-admin`, and new keys for administrative commands |
//! | `first_release` | a reader for the data directories of the first release |
//! | `runtime` | the tasks of the roles, the router between them, and the disk threads |
//! | `gateway` | the threads of the HTTP and etcd APIs, their TLS, and their way to the workers |
//! | `http` | metrics, health checks and the status page |
//! | `resp` | client connections and the I/O workers |
//! | `peer` | connections with other nodes |
//! | `tls` | the certificates of the node, and the built-in certificate authority |
//! | `keyring` | the private keys of the certificate authority, and the secrets of the cluster |
//! | `backend` | the engine of the `disk` backend, and the backing Redis |
//! | `metrics` | the counters of the log and the peer connections |
//! | `process` | clocks, signals, limits, logging, systemd and the watcher |
//! | `settings` | the settings, from a file, variables and flags |

mod backend;
pub mod cli;
mod cluster;
mod daemon;
mod first_release;
mod gateway;
mod http;
mod keyring;
mod metrics;
mod peer;
mod process;
mod resp;
mod runtime;
mod security;
pub mod settings;
mod tls;
