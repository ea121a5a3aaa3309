//! Client for Warlock: locks, permits and elections that outlast the failure of nodes, and every
//! other command with an honest outcome.
//!
//! ```no_run
//! use std::time::Duration;
//! use warlock_client::{Client, Command, Options};
//!
//! # async fn example() -> Result<(), warlock_client::Error> {
//! let client = Client::new(Options::new(["10.0.0.1:6379", "10.0.0.2:6379", "10.0.0.3:6379"]));
//! let visits: u64 = client.query(&Command::new("INCR").arg("visits")).await?;
//!
//! let session = client.session(Duration::from_secs(10)).await?;
//! let guard = session.lock("report").wait().await?;
//! tokio::select! {
//!     () = write_report(guard.token()) => guard.release().await?,
//!     loss = guard.lost() => eprintln!("stopped: {loss}"),
//! }
//! # Ok(())
//! # }
//! # async fn write_report(_: warlock_client::Token) {}
//! ```
//!
//! | for | use | in `examples/` |
//! |---|---|---|
//! | one at a time | [`Session::lock`] | `mutex` |
//! | readers and writers | [`Lock::shared`] | |
//! | at most so many | [`Lock::permits`] | `permits` |
//! | a leader, and who it is | [`Client::election`] | `election` |
//! | looking and stepping in | [`Client::locks`], [`Client::sessions`], [`Client::force`] | |
//!
//! A [`Client`] is a cheap handle: clone it and call it from many tasks. Their commands share one
//! connection and are written together, so there is no pool to size. A command that blocks, such
//! as `BLPOP`, holds up those behind it: give it a client of its own. Waiting for a lock blocks
//! nothing.
//!
//! # What a guard guarantees
//!
//! - While [`Guard::remaining`] is not zero, nobody holds the lock who would exclude this holder,
//!   unless the lock was forced, or released or its session closed from outside. The time counts
//!   from *before* the last confirmed renewal was sent, less 5 % for clocks that differ in rate.
//!   On Linux it goes on while the machine is suspended.
//! - A lock that is taken away is reported by the node at once. If that message is lost, the
//!   session finds out when it has connected again.
//! - Nothing is left behind. A request with an unknown outcome is repeated under the same owner,
//!   and keeps its grant or its place. Should an old attempt be granted when nobody wants the lock
//!   any more, the session gives it back.
//!
//! No guard can stop a process that is paused between looking at it and doing the work. What must
//! never happen twice is done by [`Guard::query`], or checks [`Guard::token`] where it happens.
//!
//! # What an error says about the command
//!
//! | [`Error`] | the command |
//! |---|---|
//! | `Connect`, `Refused`, `Server`, `Usage` | was definitely not executed |
//! | `Lost` | has no lasting effect: its lock or its session is gone |
//! | `Unknown`, `Protocol` | may have been executed, or may still be |
//! | `Mismatch` | was executed, and its reply is not of the type asked for |
//!
//! A command that was definitely not executed for want of a node or of a master is repeated on
//! the next node until its deadline. A command of the caller whose outcome is unknown is never
//! repeated: only the caller knows whether that is safe.

mod client;
mod clock;
mod command;
mod connection;
mod election;
mod error;
mod inspect;
mod key_lock;
mod ledger;
pub mod limits;
mod link;
mod lock;
mod options;
mod reply;
mod session;

pub use client::Client;
pub use command::Command;
pub use election::{Election, Leader, Observer};
pub use error::{ConnectFailure, Error, Loss};
pub use inspect::{Claim, LockInfo, SessionId, SessionInfo, Token};
pub use lock::{Guard, Lock};
pub use options::Options;
pub use reply::FromValue;
pub use session::Session;
pub use warlock_resp::{ReplyLimits, Value};

/// Compiles the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
