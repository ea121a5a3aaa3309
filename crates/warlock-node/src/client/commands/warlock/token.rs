//! `WARLOCK TOKEN`: creates, lists and revokes join tokens (A11).

use serde_json::json;
use warlock_resp::decimal;
use warlock_store::access::{Change, Token, TokenChange};
use warlock_wal::Secret;

use crate::client::commands::call::{Call, Next, Outcome, SYNTAX};
use crate::cluster::token::JoinToken;
use crate::limits::{TOKEN_TTL_DEFAULT_S, TOKEN_TTL_MAX_S, TOKEN_USES_MAX};
use crate::util::date::Date;

const NO_AUTHORITY: &str = "ERR a join token pins the certificate authority, and this cluster has \
                            none: run `warlock-admin secure init` first";
const NO_ID: &str =
    "ERR the id of a token is 12 hexadecimal digits: see `warlock-admin token list`";

pub(super) fn token(call: &mut Call<'_>) -> Outcome {
    let words = Vec::from_iter(call.args.rest().take(6).map(<[u8]>::to_ascii_lowercase));
    match Vec::from_iter(words.iter().map(Vec::as_slice))[..] {
        [b"create", ref options @ ..] => create(call, options),
        [b"list"] => list(call),
        [b"revoke", id] => revoke(call, id),
        _ => Err(SYNTAX),
    }
}

fn create(call: &Call<'_>, options: &[&[u8]]) -> Outcome {
    let (mut ttl_s, mut uses) = (TOKEN_TTL_DEFAULT_S, 1);
    for option in options.chunks(2) {
        match option {
            [b"ttl", seconds] => {
                let given = decimal::parse(seconds).and_then(|it| u64::try_from(it).ok());
                let wrong = || format!("ERR the TTL must be from 1 to {TOKEN_TTL_MAX_S} seconds");
                ttl_s = given.filter(|it| (1..=TOKEN_TTL_MAX_S).contains(it)).ok_or_else(wrong)?;
            }
            [b"uses", number] => {
                let given = decimal::parse(number).and_then(|it| u16::try_from(it).ok());
                let wrong = || format!("ERR a token has from 1 to {TOKEN_USES_MAX} uses");
                uses = given.filter(|it| (1..=TOKEN_USES_MAX).contains(it)).ok_or_else(wrong)?;
            }
            _ => return Err(SYNTAX),
        }
    }
    let access = call.node.shared.store.access();
    let pins = Vec::from_iter(access.trust.authorities().map(|it| it.fingerprint));
    if pins.is_empty() {
        return Err(NO_AUTHORITY.into());
    }
    let secret = call.node.shared.secrets()?.random().map_err(|why| format!("ERR {why}"))?;
    let token = JoinToken { secret: Secret::new(secret), pins };
    let hash = JoinToken::hash(&token.secret);
    let id = Token::id(&hash);
    let several = if uses > 1 { format!(" USES {uses}") } else { String::new() };
    let text = format!("WARLOCK TOKEN CREATE TTL {ttl_s}{several}, with the id {id}");
    let next = call.act(text, vec![Change::Tokens(TokenChange::Create { hash, ttl_s, uses })])?;
    let Next::Act(act) = next else { return Ok(next) };
    let reply = json!({ "id": id, "token": token.expose(), "ttl_seconds": ttl_s, "uses": uses });
    Ok(Next::Reveal { act, reply: reply.to_string() })
}

fn list(call: &mut Call<'_>) -> Outcome {
    let shared = call.node.shared;
    let date_us = shared.date_us(call.node.now);
    let (access, membership) = (shared.store.access(), shared.membership.lock().clone());
    let describe = |token: &Token| {
        let mut members = membership.members().iter();
        let member = members.find(|it| Some(it.incarnation.bits()) == token.directory);
        let state = match token.directory {
            Some(_) => "used",
            None if token.is_expired(date_us) => "expired",
            None => "unused",
        };
        json!({
            "id": Token::id(&token.hash),
            "state": state,
            "expires": Date(token.expires_us).to_string(),
            "uses_left": token.uses_left,
            "node": member.map(|it| it.node.number()),
        })
    };
    call.bulk(json!({ "tokens": Vec::from_iter(access.tokens.iter().map(describe)) }).to_string())
}

fn revoke(call: &Call<'_>, id: &[u8]) -> Outcome {
    // Anything else may be a token that was given by mistake, and must not enter the log.
    if id.len() != 12 || !id.iter().all(u8::is_ascii_hexdigit) {
        return Err(NO_ID.into());
    }
    let id = String::from_utf8_lossy(id).into_owned();
    call.act(format!("WARLOCK TOKEN REVOKE {id}"), vec![Change::Tokens(TokenChange::Revoke(id))])
}
