//! The arguments of `local-reads` and `priority`.

use clap::{Args, Subcommand};

use super::values;

pub(super) const LOCAL_READS: &str = "\
Examples:
  warlock-admin local-reads add n3              n3 answers reads without asking the master
  warlock-admin local-reads list
  warlock-admin local-reads remove n3           writes no longer wait for n3";

pub(super) const PRIORITY: &str = "\
Examples:
  warlock-admin priority n1 100                 n1 is the master whenever it is healthy
  warlock-admin priority n2 50                  and otherwise n2
  warlock-admin priority                        list the priorities
  warlock-admin priority n1 0                   back to the default";

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum LocalReadsAction {
    /// Give a voter or an observer a read lease.
    ///
    /// The command returns when the node holds its lease. If the node is down or takes longer than
    /// a few seconds, the command says why and succeeds: the node takes the lease when it can.
    Add {
        /// The node, as n3 or 3.
        #[arg(value_parser = values::node)]
        node: u16,
    },
    /// Take the read lease from a node. Its reads then ask the master, and stay linearizable.
    #[command(alias = "rm")]
    Remove {
        /// The node, as n3 or 3.
        #[arg(value_parser = values::node)]
        node: u16,
    },
    /// List the nodes that should hold a read lease, and whether each holds it now.
    #[command(alias = "ls")]
    List,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Priority {
    /// A voter, as n3 or 3; or list, to show all priorities.
    #[arg(value_parser = subject, default_value = "list")]
    pub(crate) node: Subject,
    /// Its new priority, from 0 to 4294967295. Without it, the current one is shown.
    #[arg(value_name = "N", value_parser = priority, allow_negative_numbers = true)]
    pub(crate) priority: Option<u32>,
}

/// Whose priority is meant.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject {
    All,
    Voter(u16),
}

fn priority(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| format!("write a whole number from 0, the default, to {}", u32::MAX))
}

fn subject(text: &str) -> Result<Subject, String> {
    match text {
        "list" | "ls" => Ok(Subject::All),
        _ => values::node(text).map(Subject::Voter),
    }
}
