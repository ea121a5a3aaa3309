//! Client for Warlock: locks, permits and elections that survive node failures, writes that are
//! executed exactly once, watches, and any other command, with errors that tell whether it was
//! executed.
//!
//! ```no_run
//! use std::time::Duration;
//! use warlock_client::{Client, Command, Options};
//!
//! # async fn example() -> Result<(), warlock_client::Error> {
//! let client = Client::new(Options::new(["10.0.0.1:6379", "10.0.0.2:6379", "10.0.0.3:6379"]));
//! let visits: u64 = client.query_once(&Command::new("INCR").arg("visits")).await?;
//!
//! let session = client.session(Duration::from_secs(10)).await?;
//! let guard = session.lock("account").wait().await?;
//! guard.section(async |section| {
//!     let balance: Option<i64> = section.read(&Command::new("GET").arg("balance")).await?;
//!     let balance = balance.unwrap_or(0) + 5;
//!     section.write(Command::new("SET").arg("balance").arg(balance.to_string()));
//!     Ok::<_, warlock_client::Error>(())
//! }).await?;
//!
//! let guard = session.lock("report").wait().await?;
//! tokio::select! {
//!     () = write_report(guard.token()) => guard.release().await?,
//!     loss = guard.lost() => eprintln!("stopped: {}", guard.explain(loss)),
//! }
//! # Ok(())
//! # }
//! # async fn write_report(_: warlock_client::Token) {}
//! ```
//!
//! | for | use | in `examples/` |
//! |---|---|---|
//! | mutual exclusion | [`Session::lock`] | `mutex` |
//! | writes that commit with the release | [`Guard::section`] | |
//! | a scheduled job on several machines | [`Session::once`] | `nightly` |
//! | logs and metrics of locks | [`Client::with_lock_hook`] | `nightly` |
//! | readers and writers | [`Lock::shared`] | |
//! | a semaphore | [`Lock::permits`] | `permits` |
//! | leader election | [`Client::election`] | `election` |
//! | a write that is retried, and executed once | [`Client::query_once`] | `watch` |
//! | following the changes of keys | [`Client::watch`] | `watch` |
//! | inspecting and forcing | [`Client::locks`], [`Client::sessions`], [`Client::force`] | |
//!
//! A [`Client`] is a cheap handle: clone it and call it from many tasks. Their commands share one
//! connection and are written together, so there is no pool to size. A command that blocks, such
//! as `BLPOP`, delays the commands after it: give it a client of its own. Waiting for a lock blocks
//! nothing.
//!
//! Sessions, locks and exactly-once calls need Warlock 0.7.0, with feature version 7 in force.
//! Other commands and watches work with nodes of any version.
//!
//! # Users and TLS
//!
//! An address such as `rediss://billing:PASSWORD@node1:6379` logs in over TLS, and trusts the
//! system's certificate authorities. [`Client::with_credentials`] takes another authority, a client
//! certificate, or a [credentials file](Credentials). The client verifies the name of each node,
//! logs in on every connection, and never falls back to a connection without TLS.
//!
//! # One client, one cluster
//!
//! One address is enough: the client [learns the others](Client::with_discovery) from that node.
//!
//! A client belongs to the first cluster that it reaches. It checks the cluster's id on every
//! connection, and treats a node of any other cluster as unreachable. `warlockd restore` and
//! `warlockd recover` make a new cluster, which may lack writes: it needs a new [`Client`].
//!
//! # What a guard guarantees
//!
//! - While [`Guard::remaining`] is not zero, no conflicting holder has the lock, unless another
//!   client force-released it, released it or closed its session. The time counts from *before* the
//!   last confirmed renewal was sent, less 5 % for clocks that differ in rate. It keeps
//!   running while the machine is suspended.
//! - The cluster reports a force-released lock at once, and [`Guard::explain`] tells who forced it
//!   and why. The user needs no right to any channel.
//! - No grant leaks. A request with an unknown outcome is repeated under the same owner, and keeps
//!   its grant or its queue position. If an old attempt is granted after the caller has given up,
//!   the session releases the lock.
//!
//! No guard can stop a process that is paused between checking it and doing the work. Do work that
//! must never happen twice with [`Guard::query`], or have the protected resource check
//! [`Guard::token`].
//!
//! # What an error says about the command
//!
//! | [`Error`] | the command |
//! |---|---|
//! | `Connect`, `Refused`, `Usage` | was definitely not executed |
//! | `Server` | had no effect; outside a section, a script that fails midway keeps its writes |
//! | `Lost` | has no lasting effect: its lock or its session is gone |
//! | `Unknown`, `Protocol` | may have been executed, or may still be |
//! | `Mismatch` | was executed, and its reply is not of the type asked for |
//!
//! A command that was definitely not executed because no node or no master was available is retried
//! on the next node until its deadline. [`Client::call`] never retries a command whose outcome is
//! unknown: only the caller knows whether that is safe. [`Client::call_once`] does, and the cluster
//! executes it once.

mod app;
mod calls;
mod claims;
mod client;
mod clock;
mod command;
mod connection;
mod election;
mod error;
mod identity;
mod inspect;
mod keeper;
pub mod limits;
mod link;
mod lock;
mod lock_events;
mod login;
mod members;
mod names;
mod once;
mod options;
mod place;
mod reply;
mod serials;
mod session;
mod subscriber;
#[doc(hidden)]
pub mod text_file;
mod watch;

pub use claims::{Claim, SessionId, Token};
pub use client::Client;
pub use command::Command;
pub use election::{Election, Leader, Observer};
pub use error::{ConnectFailure, Error, Loss};
pub use identity::Identity;
pub use inspect::{LockInfo, Mark, SessionInfo};
pub use lock::{Guard, Lock, Section, Turn};
pub use lock_events::{LockEvent, LockEventKind};
pub use login::credentials::{Credentials, CredentialsError};
pub use options::Options;
pub use reply::FromValue;
pub use session::Session;
pub use warlock_resp::{ReplyLimits, Value};
pub use watch::{Change, ChangeKind, Event, FeedInfo, Position, Reset, State, Watch, Watcher};

/// For Warlock's own programs, which also make blocking connections. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::app::files::{AppFiles, FilesError};
    pub use crate::app::{App, AppError, Existing};
    pub use crate::login::Login;
    pub use crate::login::address::{Address, is_socket_path};
    pub use crate::login::tls::{AUTHORITY_NAME, BUILT_IN_ALPN, Tls};
    pub use crate::login::{pem, records};
    pub use crate::names::connect;
    pub use crate::serials::{CallReply, Serials};
}

/// Compiles the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
