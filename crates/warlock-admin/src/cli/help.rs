//! The examples and exit statuses at the end of `--help`.

use warlock_errors::AdminExit;

pub(super) const MAIN: &str = "\
Examples:
  sudo warlock-admin init                       found a secured cluster on this machine
  warlock-admin status                          show the cluster, asking the local node
  warlock-admin --addr 10.0.0.2:6379 status     ask another node
  warlock-admin -h 10.0.0.2 -p 6379 status      the same, with the flags of redis-cli
  warlock-admin wait-ready --timeout 1m         wait in a script before the first request
  warlock-admin --json status | jq .master      print the master, or null if there is none
  warlock-admin remove n3 --dry-run             preview a membership change
  warlock-admin --addr new:6379 join n1:7379    add a node that was just started
  warlock-admin exec SET greeting \"hello\"       send any Redis command
  warlock-admin lock nightly -- ./report.sh     run a program under a lock
  warlock-admin watch config:                   print the changes of keys
  warlock-admin backup monday.backup            back up a running cluster
  warlock-admin import redis://old:6379         copy all data from Redis";

pub(super) const CHECK: &str = "\
Examples:
  warlock-admin check --can-stop && sudo systemctl restart warlockd
  warlock-admin --json check n3 | jq .can_stop";

pub(super) const READDRESS: &str = "\
Examples:
  sudo warlock-admin readdress                  this machine has moved
  warlock-admin readdress n3 10.0.1.3:7379
  sudo warlock-admin readdress n1 10.0.1.1 n2 10.0.1.2 n3 10.0.1.3";

pub(super) const REMOVE: &str = "\
Examples:
  warlock-admin remove n3 --dry-run             show the required quorums and the risk
  warlock-admin remove n3";

pub(super) const BACKUP: &str = "\
Examples:
  warlock-admin backup /backups --keep 14       a dated file; older ones are deleted
  warlock-admin --json backup all.backup --overwrite | jq .applied
  (umask 077; warlock-admin backup - | gzip >all.gz)
                                                use set -o pipefail in a script
  warlock-admin verify all.backup               check the file and show its contents
  sudo warlock-admin init --restore all.backup  start a new cluster from it";

pub(super) const EXPORT: &str = "\
Examples:
  warlock-admin export dump.rdb
  warlock-admin export redis://old:6379         copy into a running server
  warlock-admin export dump.rdb --for valkey-9  keep the deadlines of hash fields
  (umask 077; warlock-admin export - | gzip >dump.rdb.gz)
                                                use set -o pipefail in a script
  warlock-admin export dump.rdb --from all.backup
  warlock-admin --json export dump.rdb | jq .left_out";

pub(super) const IMPORT: &str = "\
Examples:
  warlock-admin --addr new:6379 import dump.rdb
  warlock-admin --addr new:6379 import dump.rdb.gz
  zstd -dc dump.rdb.zst | warlock-admin --addr new:6379 import -
  warlock-admin --addr new:6379 import /var/lib/redis/appendonlydir
  warlock-admin --addr new:6379 import redis://old:6379 --verify
  REDISCLI_AUTH=secret warlock-admin --addr new:6379 import redis://old:6379 --follow
  warlock-admin --credentials admin.credentials import rediss://old:6379 --source-ca ca.pem --users
  warlock-admin --addr new:6379 import etcd://old:2379
  warlock-admin import night.backup --match 'shop:*'

To move a running application from Redis:
  1. Import with --follow, and wait until the progress shows \"level\".
  2. Stop the clients that write to Redis.
  3. Press Ctrl-C or send SIGTERM. The import copies the last writes and exits.
  4. Start the application with the address of the cluster.";

pub(super) const LOCK: &str = "\
Examples:
  warlock-admin lock deploy -- ./deploy.sh                 run one at a time
  warlock-admin lock deploy --wait 0 -- ./deploy.sh        skip the run if the lock is held
  warlock-admin lock nightly --once-in 20h -- ./report.sh  run on one machine each night
  warlock-admin lock builds --permits 4 -- make            run four at a time

Environment of the program:
  WARLOCK_LOCK   the name of the lock
  WARLOCK_TOKEN  the fencing token, which increases with every grant

Output:
  Standard output belongs to the program. With --json, the grant is a line on standard error:
  {\"lock\":\"nightly\",\"token\":1798250000000001}
  A run that --once-in skips prints this line instead:
  {\"lock\":\"nightly\",\"skipped\":true}";

pub(super) const EXEC: &str = "\
Examples:
  warlock-admin exec GET greeting
  warlock-admin exec SET job:7 me NX PX 30000
  warlock-admin --json exec MGET a b             {\"reply\":[\"1\",null]}";

pub(super) const COMPLETIONS: &str = "\
Examples:
  source <(warlock-admin completions bash)      for this shell only
  warlock-admin completions bash >~/.local/share/bash-completion/completions/warlock-admin
  warlock-admin completions zsh >\"${fpath[1]}/_warlock-admin\"
  warlock-admin completions fish >~/.config/fish/completions/warlock-admin.fish";

/// Appends to `text` the exit statuses of every command, and those that the catalogue marks as
/// specific to `command`. `first` is the row for success.
pub(super) fn with_exits(text: &str, command: &str, first: &str) -> String {
    let rows = AdminExit::ALL.iter().filter_map(|(_, exit)| {
        let (only, cause) = exit.cause.split_once("`: ").unwrap_or((command, exit.cause));
        let is_meant = only.split(", ").any(|it| it.trim_matches('`') == command);
        is_meant.then(|| format!("\n  {:<3}  {cause}", exit.code))
    });
    format!("{text}\n\nExit status:\n  {first}{}", rows.collect::<String>())
}
