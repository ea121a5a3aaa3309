//! The names of commands that a rule may use.

use warlock_store::Reader;
use warlock_store::access::CommandKind;

use crate::client::commands::find;

/// Commands of Redis 8 and Valkey 9 that Warlock lacks. A rule for one has no effect, and is
/// accepted so that the users of such a server can be copied.
const FOREIGN: &str = "\
    client|capa client|import-source cluster|addslots cluster|addslotsrange cluster|bumpepoch \
    cluster|cancelslotmigrations cluster|count-failure-reports cluster|countkeysinslot \
    cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslot cluster|flushslots \
    cluster|forget cluster|getkeysinslot cluster|getslotmigrations cluster|links cluster|meet \
    cluster|migrateslots cluster|migration cluster|replicate cluster|reset cluster|saveconfig \
    cluster|set-config-epoch cluster|setslot cluster|slot-stats cluster|syncslots clusterscan \
    commandlog failover hotkeys pfdebug pfselftest replicaof restore-asking slaveof trimslots \
    xcfgset xidmprecord";

/// What the name in a rule stands for. `store` knows the commands of a backing Redis' modules.
pub(super) fn kind(name: &str, store: Option<&Reader>) -> Option<CommandKind> {
    let command = |name: &str| find(name.as_bytes()).or_else(|| store?.lookup(name.as_bytes()));
    let spec = match name.split_once('|') {
        Some((family, member)) => command(family).and_then(|it| it.subcommand(member.as_bytes())),
        None => command(name),
    };
    match spec {
        Some(spec) if spec.subcommands.is_empty() => Some(CommandKind::Single),
        Some(_) => Some(CommandKind::Family),
        None => FOREIGN.split(' ').any(|it| it == name).then_some(CommandKind::Single),
    }
}
