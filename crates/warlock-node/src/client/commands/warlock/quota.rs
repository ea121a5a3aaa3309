//! `WARLOCK QUOTA`: limits the size of the keys with a prefix.

use serde_json::json;
use warlock_resp::text::decode;
use warlock_resp::units::parse_size;
use warlock_store::access::Change;
use warlock_store::limits::QUOTA_PREFIX_MAX;

use crate::client::commands::call::{Call, Outcome};

const USAGE: &str = "ERR syntax error: use WARLOCK QUOTA SET prefix bytes, DEL prefix or LIST";
const NO_SIZE: &str = "ERR a quota is a number of bytes, or a size such as 512mb";

pub(super) fn quota(call: &mut Call<'_>) -> Outcome {
    let verb = call.args.next()?.to_ascii_uppercase();
    let (prefix, max_bytes) = match (&verb[..], &Vec::from_iter(call.args.rest().take(3))[..]) {
        (b"LIST", []) => return list(call),
        (b"SET", [prefix, size]) => (*prefix, Some(parse_size(size).map_err(|_| NO_SIZE)?)),
        (b"DEL", [prefix]) => (*prefix, None),
        _ => return Err(USAGE.into()),
    };
    if prefix.len() > QUOTA_PREFIX_MAX {
        return Err(format!("ERR a prefix has at most {QUOTA_PREFIX_MAX} bytes").into());
    }
    let text = match max_bytes {
        Some(bytes) => format!("WARLOCK QUOTA SET {} {bytes}", decode(prefix)),
        None => format!("WARLOCK QUOTA DEL {}", decode(prefix)),
    };
    call.act(text, vec![Change::Quota { prefix: prefix.to_vec(), max_bytes }])
}

fn list(call: &mut Call<'_>) -> Outcome {
    let quotas = call.node.shared.store.quotas().into_iter().map(|quota| {
        let mut listed = json!({
            "prefix": decode(&quota.prefix),
            "max_bytes": quota.max_bytes,
            "used_bytes": quota.used_bytes,
            "counted": quota.is_counted,
        });
        if let Some(usage) = quota.app_usage {
            listed["app_bytes"] = usage.named().collect();
        }
        listed
    });
    call.bulk(json!({ "quotas": Vec::from_iter(quotas) }).to_string())
}
