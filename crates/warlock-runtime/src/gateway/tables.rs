//! Shows the node the tables that the users of an API share.

use std::collections::BTreeMap;
use std::sync::Arc;

use warlock_bridge::places::Places;
use warlock_gateway::server::Statistics;
use warlock_node::statistics::users::{ApiTables, TableUse};

/// The gateway's thread adds the table of its connections to the statistics.
#[derive(Debug)]
pub(super) struct GatewayTables(pub(super) Arc<Statistics>, pub(super) Vec<Arc<Places>>);

#[derive(Debug)]
pub(crate) struct EtcdTables(pub(crate) Vec<Arc<Places>>);

impl ApiTables for GatewayTables {
    fn read(&self) -> Vec<TableUse> {
        self.0.users.get().into_iter().chain(&self.1).map(|it| read("gateway", it)).collect()
    }
}

impl ApiTables for EtcdTables {
    fn read(&self) -> Vec<TableUse> {
        self.0.iter().map(|it| read("etcd", it)).collect()
    }
}

fn read(api: &str, table: &Places) -> TableUse {
    let list = |counts: &BTreeMap<Arc<str>, usize>| {
        counts.iter().map(|(user, count)| (user.to_string(), *count as u64)).collect()
    };
    let counts = table.counts();
    TableUse {
        name: format!("{api}_{}", table.name()),
        used: counts.used as u64,
        max: table.limit() as u64,
        is_full: table.is_full(),
        held: list(&counts.held),
        refused: list(&counts.refused),
    }
}
