//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! Gives a node of `warlock-node` its sockets, threads, clocks and disk. A module imports only
//! those below it.
//!
//! | module | contents |
//! |---|---|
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

#![expect(missing_docs, reason = "items are public only for warlock-daemon")]
#![expect(rustdoc::private_intra_doc_links, reason = "it is documented with its private items")]

pub mod backend;
pub mod gateway;
pub mod http;
pub mod keyring;
pub mod metrics;
pub mod peer;
pub mod process;
pub mod resp;
pub mod runtime;
pub mod tls;
