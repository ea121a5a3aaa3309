//! `token`: creates, lists and revokes the tokens with which new nodes join.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use warlock_client::Client;

use super::enrol::Invitation;
use crate::cli::{LoginFlags, Stored, TokenAction};
use crate::cluster::query::{parse, warlock};
use crate::machine::Machine;
use crate::machine::settings::{Found, SharedSettings};
use crate::output::failure::Failure;
use crate::output::{Output, counted, render};

/// A new token. Its JSON form is a public interface.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Created {
    pub(super) id: String,
    pub(super) token: String,
    pub(super) ttl_seconds: u64,
    pub(super) uses: u64,
}

/// All tokens. Its JSON form is a public interface.
#[derive(Debug, Deserialize, Serialize)]
struct Listed {
    tokens: Vec<Token>,
}

#[derive(Debug, Deserialize, Serialize)]
struct Token {
    id: String,
    /// `unused`, `used` or `expired`.
    state: String,
    expires: String,
    /// How many more nodes it admits.
    uses_left: u16,
    /// The member that has used it.
    node: Option<u16>,
}

pub(super) async fn run(
    action: &TokenAction,
    login: &LoginFlags,
    client: &Client,
    output: &Output,
) -> Result<(), Failure> {
    let command = warlock("TOKEN");
    match action {
        TokenAction::Create { ttl, uses } => {
            let shared = match &login.stored {
                Stored::Used(_) if let Found::Written(file) = Found::on(&Machine::this())? => {
                    Some(file.settings.shared)
                }
                Stored::Used(_) | Stored::Unused | Stored::OnlyForRoot | Stored::Unusable => None,
            };
            let is_for_machines = shared.is_some();
            let created = create(client, *ttl, *uses, shared).await?;
            // Standard output has only the token, so that it can go straight into a file.
            output.show(&created, &format!("{}\n", created.token));
            if !output.json && is_for_machines {
                let advice = "On a new machine, run `sudo warlock-admin join` with this token.";
                output.remark(&format!("{advice} {}", created.terms()), &json!({}));
            } else if !output.json {
                let Created { id, ttl_seconds, uses, .. } = created;
                let nodes = if uses == 1 { "one node".to_owned() } else { counted(uses, "node") };
                let advice = format!(
                    "token {id} admits {nodes} within {ttl_seconds} s: put it into the file that \
                     cluster.token_file names there"
                );
                output.remark(&advice, &json!({}));
            }
        }
        TokenAction::List => {
            let listed: Listed = parse(&client.call(&command.arg("LIST")).await?, "TOKEN")?;
            let mut table = output.table(&["ID", "STATE", "EXPIRES", "NODE"]);
            for Token { id, state, expires, node, .. } in &listed.tokens {
                let node = node.map(|node| format!("n{node}")).unwrap_or_default();
                table.add_row([id, state, expires, &node]);
            }
            let is_empty = listed.tokens.is_empty();
            output.show(&listed, &if is_empty { "no tokens\n".to_owned() } else { render(&table) });
        }
        TokenAction::Revoke { id } => {
            client.call(&command.args(["REVOKE", id])).await?;
            output.show(&json!({ "revoked": id }), &format!("token {id} is revoked\n"));
        }
    }
    Ok(())
}

/// Creates a token. With the `shared` settings of the cluster, it is one for `join TOKEN`.
pub(super) async fn create(
    client: &Client,
    ttl: Duration,
    uses: u16,
    shared: Option<SharedSettings>,
) -> Result<Created, Failure> {
    let seconds = ttl.as_millis().div_ceil(1000).to_string();
    let words = ["CREATE", "TTL", &seconds, "USES", &uses.to_string()];
    let mut created: Created = parse(&client.call(&warlock("TOKEN").args(words)).await?, "TOKEN")?;
    if let Some(shared) = shared {
        created.token = Invitation::new(created.token, shared, client).await?.expose();
    }
    Ok(created)
}

impl Created {
    /// What a token for `join TOKEN` allows.
    pub(super) fn terms(&self) -> String {
        let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
        let unit = units.into_iter().find(|(length, _)| self.ttl_seconds.is_multiple_of(*length));
        let (length, unit) = unit.unwrap_or((1, "second"));
        format!(
            "The token admits {} and expires in {}. Keep it secret: root on a machine that joins \
             becomes an administrator.",
            counted(self.uses, "machine"),
            counted(self.ttl_seconds / length, unit)
        )
    }
}
