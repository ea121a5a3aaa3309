//! One record of the audit trail (A16).

use wincode::{SchemaRead, SchemaWrite};

/// An administrative act that was carried out.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct AuditRecord {
    /// Counts the records of the cluster from 1.
    pub number: u64,
    /// The slot of the log that holds the act.
    pub slot: u64,
    /// The date of that slot, in microseconds since the Unix epoch.
    pub date_us: u64,
    /// The id of the node that proposed it.
    pub node: u16,
    /// The name of the user; empty for an act of a node itself.
    pub user: String,
    /// The address of the client; empty for an act of a node itself.
    pub address: String,
    /// The command, without secrets and values.
    pub text: String,
}
