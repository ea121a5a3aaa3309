//! `token`: creates, lists and revokes the tokens with which new nodes join.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use warlock_client::Client;
use warlock_errors::ErrorCode;

use super::enrol::Invitation;
use crate::cli::{LoginFlags, Stored, TokenAction};
use crate::cluster::query::{parse, warlock};
use crate::machine::Machine;
use crate::machine::settings::SharedSettings;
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
    match action {
        TokenAction::Create { ttl, uses } => {
            output.keep_private()?;
            let own = Machine::this().member().filter(|_| matches!(login.stored, Stored::Used(_)));
            let created =
                create(client, *ttl, *uses, own.map(|(it, _)| it.settings.shared)).await?;
            // Standard output has only the token, so that it can go straight into a file.
            output.show(&created, &format!("{}\n", created.token));
            if !output.json {
                let advice = format!(
                    "On a new machine, run `sudo warlock-admin join` with this token, or put it \
                     into the file that cluster.token_file names. Its id is {}. {}",
                    created.id,
                    created.terms()
                );
                output.remark(&advice, &json!({}));
            }
        }
        TokenAction::List => {
            let listed = list(client).await?;
            let mut table = output.table(&["ID", "STATE", "EXPIRES", "NODE"]);
            for Token { id, state, expires, node, .. } in &listed.tokens {
                let node = node.map(|node| format!("n{node}")).unwrap_or_default();
                table.add_row([id, state, expires, &node]);
            }
            let is_empty = listed.tokens.is_empty();
            output.show(&listed, &if is_empty { "no tokens\n".to_owned() } else { render(&table) });
        }
        TokenAction::Revoke { id } => {
            revoke(client, id).await?;
            output.show(&json!({ "revoked": id }), &format!("token {id} is revoked\n"));
        }
    }
    Ok(())
}

async fn list(client: &Client) -> Result<Listed, Failure> {
    parse(&client.call(&warlock("TOKEN").arg("LIST")).await?, "TOKEN")
}

/// How many more machines the token with this id admits.
pub(super) async fn uses_left(client: &Client, id: &str) -> Result<u16, Failure> {
    let mut tokens = list(client).await?.tokens.into_iter();
    Ok(tokens.find(|it| it.id == id && it.state == "unused").map_or(0, |it| it.uses_left))
}

pub(super) async fn revoke(client: &Client, id: &str) -> Result<(), Failure> {
    Ok(client.call(&warlock("TOKEN").args(["REVOKE", id])).await.map(drop)?)
}

/// Creates a token. Without the `shared` settings of the cluster, its node is asked for them.
pub(super) async fn create(
    client: &Client,
    ttl: Duration,
    uses: u16,
    shared: Option<SharedSettings>,
) -> Result<Created, Failure> {
    let seconds = ttl.as_millis().div_ceil(1000).to_string();
    let words = ["CREATE", "TTL", &seconds, "USES", &uses.to_string()];
    let mut created: Created = parse(&client.call(&warlock("TOKEN").args(words)).await?, "TOKEN")?;
    match Invitation::new(created.token.clone(), shared, client).await {
        // A user who may only create tokens still gets one for cluster.token_file.
        Err(failure) if failure.code == ErrorCode::NoPerm => {}
        invitation => created.token = invitation?.expose(),
    }
    Ok(created)
}

impl Created {
    /// What a token for `join TOKEN` allows.
    pub(super) fn terms(&self) -> String {
        let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
        let fits =
            |length: u64| self.ttl_seconds.is_multiple_of(length) || self.ttl_seconds > 5 * length;
        let unit = units.into_iter().find(|(length, _)| fits(*length));
        let (length, unit) = unit.unwrap_or((1, "second"));
        format!(
            "The token admits {} and expires in {}. Keep it secret: root on a machine that joins \
             becomes an administrator.",
            counted(self.uses, "machine"),
            counted(self.ttl_seconds / length, unit)
        )
    }
}
