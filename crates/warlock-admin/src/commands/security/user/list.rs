//! `user list` and `user remove`.

use serde::Serialize;
use serde_json::json;
use warlock_client::{Client, Command, FromValue, Value};

use crate::cluster::operator::Operator;
use crate::commands::security::account::Account;
use crate::output::Output;
use crate::output::failure::Failure;

/// Up to feature version 6, the revoked certificates are the rules of a user with this name.
const NO_USER: &str = "revoked-certificates";

/// A user in the output of `user list`. Its JSON form is a public interface.
#[derive(Serialize)]
struct Row {
    name: String,
    enabled: bool,
    /// Whether the user can log in with any password.
    nopass: bool,
    passwords: usize,
    /// The user's own key rules, without those of further selectors.
    keys: String,
    commands: String,
}

pub(super) async fn list(client: &Client, output: &Output) -> Result<(), Failure> {
    let mut names: Vec<String> = client.query(&Command::new("ACL").arg("USERS")).await?;
    names.sort_unstable();
    let (mut rows, mut table) = (Vec::new(), output.table(&["USER", "STATE", "PASSWORDS", "KEYS"]));
    for name in names.into_iter().filter(|it| it != NO_USER) {
        let Some(account) = Account::of(client, &name).await? else { continue };
        let rules = |field: &str| {
            let bytes = account.fields.get(field).cloned().map(Vec::<u8>::from_value);
            warlock_resp::text::decode(&bytes.and_then(Result::ok).unwrap_or_default())
        };
        let row = Row {
            name,
            enabled: account.is_enabled,
            nopass: account.has_no_password,
            passwords: account.hashes.len(),
            keys: rules("keys"),
            commands: rules("commands"),
        };
        table.add_row([
            row.name.clone(),
            if row.enabled { "on" } else { "off" }.to_owned(),
            if row.nopass { "any".to_owned() } else { row.passwords.to_string() },
            row.keys.clone(),
        ]);
        rows.push(row);
    }
    output.show_table(&json!({ "users": rows }), "", &table, "");
    Ok(())
}

pub(super) async fn remove(
    name: &str,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    let reply = operator.ask(&Command::new("ACL").args(["DELUSER", name])).await?;
    let is_removed = reply != Value::Integer(0);
    let text = match is_removed {
        true => format!(
            "Removed the user {name}, and closed its connections. Its keys stay, and its locks \
             until they expire\n"
        ),
        false => {
            format!("There is no user {name}: list the names with `warlock-admin user list`\n")
        }
    };
    output.show(&json!({ "user": name, "removed": is_removed }), &text);
    Ok(())
}
