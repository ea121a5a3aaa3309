//! `token`: creates, lists and revokes the tokens with which new nodes join.

use serde::{Deserialize, Serialize};
use serde_json::json;
use warlock_client::Client;

use crate::cli::TokenAction;
use crate::cluster::query::{parse, warlock};
use crate::output::failure::Failure;
use crate::output::{Output, counted, render};

/// A new token. Its JSON form is a public interface.
#[derive(Debug, Deserialize, Serialize)]
struct Created {
    id: String,
    token: String,
    ttl_seconds: u64,
    uses: u64,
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
    client: &Client,
    output: &Output,
) -> Result<(), Failure> {
    let command = warlock("TOKEN");
    match action {
        TokenAction::Create { ttl, uses } => {
            let seconds = ttl.as_millis().div_ceil(1000).to_string();
            let words = ["CREATE", "TTL", &seconds, "USES", &uses.to_string()];
            let reply = client.call(&command.args(words)).await?;
            let created: Created = parse(&reply, "TOKEN")?;
            // Standard output has only the token, so that it can go straight into a file.
            output.show(&created, &format!("{}\n", created.token));
            if !output.json {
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
