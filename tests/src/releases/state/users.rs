//! Users, their locks, and the audit trail of their creation.

use serde_json::Value as Json;

use super::LONG_MS;
use crate::{Client, Node, text};

pub(super) fn fill(node: &Node, part: &str) {
    let mut client = node.connect();
    for command in [
        format!(
            "ACL SETUSER {part}-user on >first >second ~{part}:* %R~public:* &{part}:* +@read \
             +@lock -@hash +acl|whoami +@connection +warlock|membership (+set %W~written)"
        ),
        format!("ACL SETUSER {part}-user-off off >first ~* +@all"),
        format!("ACL SETUSER {part}-user-deleted on >first"),
        format!("ACL DELUSER {part}-user-deleted"),
        format!("AUTH {part}-user first"),
        format!("LOCK.ACQUIRE {part}:of-user holder PX {LONG_MS}"),
    ] {
        client.ok(&Vec::from_iter(command.split(' ')));
    }
}

/// What the node allows the users, and their audit records.
pub(super) fn contents(node: &Node, part: &str) -> Vec<(String, String)> {
    let mut client = node.connect();
    let mut lines = audit_records(&mut client, &format!("{part}-user"));
    let commands = [
        format!("LOCK.CANCEL {part}:of-user holder"),
        format!("AUTH {part}-user second"),
        // It returns the token of a lock that is held, and leaves the lock as it is.
        format!("LOCK.CANCEL {part}:of-user holder"),
        format!("GET {part}:renamed"),
        format!("HGET {part}:hash c"),
        "GET foreign".to_owned(),
    ];
    for (step, command) in commands.iter().enumerate() {
        let reply = client.call(&Vec::from_iter(command.split(' '))).expect("the node answers");
        let first_word = text(&reply).split(' ').take(1).collect();
        lines.push((format!("rights in {part} {step}, {command}"), first_word));
    }
    lines
}

fn audit_records(client: &mut Client, user: &str) -> Vec<(String, String)> {
    let trail = client.text(&["WARLOCK", "AUDIT", "1000"]);
    let records: Vec<Json> = serde_json::from_str(&trail).expect("the trail is a JSON array");
    let about_user = records.iter().filter(|record| record.to_string().contains(user));
    about_user.map(|record| (format!("audit {}", record["number"]), record.to_string())).collect()
}
