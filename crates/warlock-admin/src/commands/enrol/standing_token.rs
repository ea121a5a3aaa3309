//! The token that `init` prints. A repeated `init` prints it again while it is valid.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use warlock_client::Client;
use warlock_node::status::MembershipFacts;

use super::Invitation;
use crate::cli::enrol::Init;
use crate::cluster::query::describe;
use crate::commands::security::Report;
use crate::commands::token::{self, Created};
use crate::machine::settings::SharedSettings;
use crate::machine::{Machine, write_file};
use crate::output::failure::Failure;

/// Beside the settings. Only root can read it.
const FILE: &str = "root.token";

#[derive(Deserialize, Serialize)]
struct Stored {
    token: Created,
    created: SystemTime,
}

/// The token for this request, and whether it is new. `None` with `--uses 0`.
pub(super) async fn get(
    machine: &Machine,
    client: &Client,
    request: &Init,
    shared: &SharedSettings,
) -> Result<Option<(Created, bool)>, Failure> {
    if request.uses == 0 {
        return Ok(None);
    }
    let path = machine.settings_directory().join(FILE);
    let stored = fs::read(&path).ok().and_then(|it| serde_json::from_slice::<Stored>(&it).ok());
    if let Some(Stored { token, created }) = stored
        && let uses @ 1.. = token::uses_left(client, &token.id).await?
    {
        let is_same = token.uses == u64::from(request.uses)
            && u128::from(token.ttl_seconds) == request.ttl.as_millis().div_ceil(1000);
        if is_same && is_usable(&token.token, client).await? {
            let age = created.elapsed().unwrap_or(Duration::ZERO).as_secs();
            let ttl_seconds = token.ttl_seconds.saturating_sub(age).max(1);
            return Ok(Some((Created { uses: uses.into(), ttl_seconds, ..token }, false)));
        }
        token::revoke(client, &token.id).await?;
    }
    let token = token::create(client, request.ttl, request.uses, Some(shared.clone())).await?;
    let stored = Stored { token, created: SystemTime::now() };
    write_file(&path, &serde_json::json!(stored).to_string(), 0o600)?;
    Ok(Some((stored.token, true)))
}

/// Whether the token still names only addresses of members, with that of this node, and pins
/// the authority that it shows.
async fn is_usable(token: &str, client: &Client) -> Result<bool, Failure> {
    let facts: MembershipFacts = describe(client, "MEMBERSHIP").await?;
    let is_pinned = Report::of(client).await?.authority.is_some_and(|it| token.contains(&it));
    let is_current = |it: Invitation| {
        let voters = facts.seated("voter").into_iter().filter(|node| it.names(&facts, *node));
        it.names(&facts, facts.node)
            && voters.chain([facts.node]).collect::<BTreeSet<_>>().len() == it.members.len()
    };
    Ok(is_pinned && Invitation::parse(token).is_ok_and(is_current))
}
