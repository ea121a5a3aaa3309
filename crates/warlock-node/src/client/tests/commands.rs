//! Looking commands up, admitting them, and describing them.

use super::*;

#[test]
fn a_command_is_admitted_before_it_is_queued() {
    let mut desk = Desk::new();
    assert_eq!(desk.ask("MULTI\r\nSET k v"), "+OK\r\n+QUEUED\r\n");
    desk.turn.shared.recovered.store(false, Ordering::Relaxed);
    assert!(desk.ask("SET k v").starts_with("-LOADING"));
    assert!(desk.ask("EXEC").starts_with("-EXECABORT"));
}

#[test]
fn command_list_has_subcommands_and_filters() {
    let mut desk = Desk::new();
    assert!(desk.ask("WARLOCK DRAIN").starts_with("-ERR unknown subcommand"));
    assert_eq!(desk.ask("COMMAND LIST FILTERBY PATTERN CLIENT|K*"), "*1\r\n$11\r\nclient|kill\r\n");
    assert!(desk.ask("COMMAND LIST").contains("\r\nconfig|get\r\n"));
    assert!(desk.ask("COMMAND LIST FILTERBY ACLCAT Scripting").contains("\r\nscript|load\r\n"));
    assert_eq!(desk.ask("COMMAND LIST FILTERBY MODULE x"), "*0\r\n");
}

#[test]
fn a_data_command_can_have_connection_subcommands() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    assert_eq!(desk.ask("MEMORY PURGE\r\nMEMORY USAGE k"), "+OK\r\n$-1\r\n");
    assert_eq!(desk.ask("MEMORY x"), "-ERR unknown subcommand 'x'. Try MEMORY HELP.\r\n");
    let help = desk.ask("MEMORY HELP");
    assert!(help.contains("+DOCTOR\r\n") && help.contains("+USAGE\r\n"), "{help}");
}

#[test]
fn command_describes_connection_commands_as_redis_does() {
    let mut desk = Desk::new();
    let echo =
        "*1 *10 $4 echo :2 *3 +loading +stale +fast :0 :0 :0 *2 +@fast +@connection *0 *0 *0 ";
    assert_eq!(desk.ask("COMMAND INFO echo"), echo.replace(' ', "\r\n"));
    assert!(desk.ask("COMMAND INFO ping").contains("request_policy:all_shards"));
    assert!(desk.ask("COMMAND HELP").contains("+COUNT\r\n+    Get total number of Redis"));
    assert_eq!(desk.ask("COMMAND COUNT"), format!(":{}\r\n", command_table().len()));
}
