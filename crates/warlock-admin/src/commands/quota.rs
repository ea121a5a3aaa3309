//! `quota`: limits the size of the keys with a prefix.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;
use warlock_client::Value;
use warlock_errors::ErrorCode;

use super::repeatable;
use crate::cli::quota::QuotaAction;
use crate::cluster::operator::Operator;
use crate::cluster::query::{parse, warlock};
use crate::output::failure::Failure;
use crate::output::{Output, bytes, render};

/// The reply to `WARLOCK QUOTA LIST`. Its JSON form is a public interface.
#[derive(Debug, Deserialize, Serialize)]
struct Listed {
    quotas: Vec<Quota>,
}

#[derive(Debug, Deserialize, Serialize)]
struct Quota {
    prefix: String,
    max_bytes: u64,
    used_bytes: u64,
    counted: bool,
    /// The parts of `used_bytes` other than keys, for the quota of an app.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    app_bytes: BTreeMap<String, u64>,
}

impl Quota {
    fn state(&self) -> String {
        match u128::from(self.used_bytes) * 100 / u128::from(self.max_bytes.max(1)) {
            _ if !self.counted => "counting: not enforced yet".to_owned(),
            100.. => "full: writes are refused".to_owned(),
            percent => format!("{percent}% used"),
        }
    }

    /// A line with the parts of the use, if an app holds anything beside keys.
    fn breakdown(&self) -> Option<String> {
        let held: u64 = self.app_bytes.values().sum();
        let parts = self.app_bytes.iter().filter(|(_, used)| **used > 0);
        let parts =
            parts.map(|(name, used)| format!(", {} {}", name.replace('_', " "), bytes(*used)));
        let (prefix, keys) = (&self.prefix, bytes(self.used_bytes.saturating_sub(held)));
        (held > 0).then(|| format!("'{prefix}' has keys {keys}{}\n", String::from_iter(parts)))
    }
}

pub(super) async fn quota(
    action: Option<&QuotaAction>,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    match action {
        Some(QuotaAction::Set { prefix, size }) => set(prefix, *size, operator, output).await?,
        Some(QuotaAction::Del { prefix }) => {
            // The reply to a repeated DEL would not tell whether there was a quota.
            find(prefix, operator, output).await?;
            ask(&["DEL", prefix], operator, output).await?;
            let text = format!("deleted the quota of '{prefix}'\n");
            output.show(&json!({ "prefix": prefix, "deleted": true }), &text);
        }
        Some(QuotaAction::List) | None => show(&list(operator, output).await?, output),
    }
    Ok(())
}

async fn set(prefix: &str, size: u64, operator: &Operator, output: &Output) -> Result<(), Failure> {
    ask(&["SET", prefix, &size.to_string()], operator, output).await?;
    let quota = loop {
        let quota = find(prefix, operator, output).await?;
        if quota.counted {
            break quota;
        }
        let found = bytes(quota.used_bytes);
        operator.pause(&format!("the quota is set; counting its keys: {found} so far")).await?;
    };
    let (used, limit) = (bytes(quota.used_bytes), bytes(quota.max_bytes));
    let user = match quota.app_bytes.is_empty() {
        true => format!("the keys under '{}' take", quota.prefix),
        false => format!("the app's data under '{}' takes", quota.prefix),
    };
    let text = format!("{user} {used} of {limit} ({})\n", quota.state());
    output.show(&quota, &(text + &overcommitment(operator, output).await.unwrap_or_default()));
    Ok(())
}

/// A warning if the memory can fill although all quotas have room.
async fn overcommitment(operator: &Operator, output: &Output) -> Option<String> {
    let limit = operator.status().await.ok()?.memory?.max_bytes?;
    let quotas = list(operator, output).await.ok()?.quotas;
    let sum = quotas.iter().map(|quota| quota.max_bytes).fold(0, u64::saturating_add);
    (sum >= limit).then(|| {
        let (sum, limit) = (bytes(sum), bytes(limit));
        format!("warning: the quotas add up to {sum}, so the memory limit of {limit} comes first\n")
    })
}

fn show(listed: &Listed, output: &Output) {
    if listed.quotas.is_empty() {
        return output.show(listed, "no quotas\n");
    }
    let mut table = output.table(&["PREFIX", "USED", "LIMIT", "STATE"]);
    for quota in &listed.quotas {
        let (used, limit) = (bytes(quota.used_bytes), bytes(quota.max_bytes));
        table.add_row([&quota.prefix, &used, &limit, &quota.state()]);
    }
    let breakdowns = String::from_iter(listed.quotas.iter().filter_map(Quota::breakdown));
    output.show(listed, &(render(&table) + &breakdowns));
}

async fn find(prefix: &str, operator: &Operator, output: &Output) -> Result<Quota, Failure> {
    let listed = list(operator, output).await?;
    listed.quotas.into_iter().find(|quota| quota.prefix == prefix).ok_or_else(|| {
        Failure::new(ErrorCode::InvalidUsage, format!("the prefix '{prefix}' has no quota"))
            .advise("List the quotas with `warlock-admin quota`.")
    })
}

async fn list(operator: &Operator, output: &Output) -> Result<Listed, Failure> {
    parse(&ask(&["LIST"], operator, output).await?, "QUOTA")
}

async fn ask(words: &[&str], operator: &Operator, output: &Output) -> Result<Value, Failure> {
    repeatable::ask(operator, &warlock("QUOTA").args(words.iter().copied()), output).await
}
