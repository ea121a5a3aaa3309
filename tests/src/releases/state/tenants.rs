//! Quotas, what a user holds, and locks with one claim, which are stored without a queue.

use serde_json::Value as Json;

use super::{Kinds, LONG_MS, describe};
use crate::releases::server::elements;
use crate::{Client, Node, eventually, text};

pub(super) fn fill(node: &Node, part: &str, kinds: Kinds) {
    let mut client = node.connect();
    let mut run = |command: String| client.ok(&Vec::from_iter(command.split(' ')));
    run("CONFIG SET batch-budget 3145728 etcd-renew-by-address no".to_owned());
    run(format!("LOCK.ACQUIRE {part}:single holder PX {LONG_MS}"));
    run(format!("LOCK.ACQUIRE {part}:shrunk holder PX {LONG_MS}"));
    run(format!("LOCK.ACQUIRE {part}:shrunk gone PX {LONG_MS} QUEUE 0"));
    run(format!("LOCK.CANCEL {part}:shrunk gone"));
    if kinds.is_native {
        run(format!("SETRANGE {part}:full:first 2000 x"));
        run(format!("WARLOCK QUOTA SET {part}:full: 1kb"));
        run(format!("WARLOCK QUOTA SET {part}:large: 64mb"));
    }

    run(format!("ACL SETUSER {part}-team on >secret ~* &* +@all"));
    run(format!("AUTH {part}-team secret"));
    run(format!("LOCK.ACQUIRE {part}:of-team holder PX {LONG_MS}"));
    if kinds.is_native {
        run(format!("FEED.CREATE {part}:team-feed PREFIX {part}:team:"));
    }
    let lease = run(format!("ETCD.LEASE GRANT 0 {} FROM 127.0.0.7", &LONG_MS[..LONG_MS.len() - 3]));
    run(format!("SET {part}:etcd:addressed {}", text(&elements(&lease)[0])));
    eventually("the quotas are counted", || match client.text(&["WARLOCK", "QUOTA", "LIST"]) {
        list if list.contains("false") => Err(list),
        _ => Ok(()),
    });
}

/// Describes the quotas by the size of their keys. From feature version 7, the quota of an app
/// also counts what the app holds beside keys.
pub(super) fn quotas(client: &mut Client) -> String {
    let reply = client.text(&["WARLOCK", "QUOTA", "LIST"]);
    let mut list: Json = serde_json::from_str(&reply).expect("the list is JSON");
    for quota in list["quotas"].as_array_mut().into_iter().flatten() {
        let parts = quota.as_object_mut().and_then(|quota| quota.remove("app_bytes"));
        if let Some(Json::Object(parts)) = parts {
            let beside_keys: u64 = parts.values().filter_map(Json::as_u64).sum();
            let used = quota["used_bytes"].as_u64().expect("a quota has a size");
            quota["used_bytes"] = (used - beside_keys).into();
        }
    }
    list.to_string().as_bytes().escape_ascii().to_string()
}

/// Describes the usage of the user, and the lease that has an address.
pub(super) fn contents(client: &mut Client, part: &str) -> [(String, String); 2] {
    let name = format!("{part}-team");
    let usage: Json = serde_json::from_str(&client.text(&["WARLOCK", "USAGE"])).expect("JSON");
    let user = usage["users"].as_array().into_iter().flatten().find(|it| it["user"] == *name);
    let held = user.map(|it| format!("locks {}, feeds {}", it["locks"], it["feeds"]));
    let id = client.text(&["GET", &format!("{part}:etcd:addressed")]);
    let granted = describe(&elements(&client.ok(&["ETCD.LEASE_RO", "TTL", &id]))[2]);
    [
        (format!("usage of {name}"), held.unwrap_or_default()),
        (format!("etcd lease {id}"), format!("granted for {granted}s")),
    ]
}
