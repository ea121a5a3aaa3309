//! Connection commands: those that concern the connection or the node, not the data.
//!
//! Each is one [row] and one function, side by side in one of the files here. The function
//! gets a [`Call`](call::Call). `docs/internals/commands.md` shows how to add one.

mod acl;
mod call;
mod client;
mod command;
mod config;
mod connection;
mod diagnostics;
mod discovery;
mod info;
mod lock_history;
mod login;
mod maintenance;
mod memory;
mod migrate;
mod monitor;
mod passes;
mod replication;
mod row;
mod sections;
mod server;
mod table;
mod tracking;
mod transactions;
#[cfg(test)]
mod tutorial;
mod wait;
mod warlock;

pub use acl::parse_users_file;
pub(super) use call::{Next, NodeView, OperationReply, ReplicasReply};
pub(super) use config::configure_node;
pub use config::has_no_effect;
pub(super) use discovery::master;
pub(super) use maintenance::maintenance_notice;
pub(super) use migrate::Migrate;
pub(super) use row::{Kind, Needs};
pub(super) use sections::Commit;
pub use table::command_table;
pub(super) use table::{Command, Route, Sensitivity, find, is_connection_command, look_up};
pub(super) use transactions::is_exec_once;

/// The rows of all files, in the order in which `COMMAND` lists them.
const ROWS: &[&[row::Row]] = &[
    connection::COMMANDS,
    login::COMMANDS,
    transactions::COMMANDS,
    client::COMMANDS,
    tracking::COMMANDS,
    maintenance::COMMANDS,
    diagnostics::COMMANDS,
    discovery::COMMANDS,
    command::COMMANDS,
    monitor::COMMANDS,
    config::COMMANDS,
    info::COMMANDS,
    wait::COMMANDS,
    server::COMMANDS,
    replication::COMMANDS,
    migrate::COMMANDS,
    acl::COMMANDS,
    warlock::COMMANDS,
    memory::COMMANDS,
    lock_history::COMMANDS,
    sections::COMMANDS,
];
