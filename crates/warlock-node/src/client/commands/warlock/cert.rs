//! `WARLOCK CERT`: the built-in certificate authority (A12, A13).

use std::time::Duration;

use warlock_resp::decimal;
use warlock_store::access::{Authority, Change, Trust, TrustChange};

use super::secure::NOT_SECURED;
use crate::client::commands::call::{Call, Outcome, SYNTAX, shown};

const DAY: u64 = 24 * 60 * 60;

/// Seconds for which a client certificate is valid by default, and at most.
const LIFETIME: u64 = 365 * DAY;
const LIFETIME_MAX: u64 = 10 * LIFETIME;

pub(super) fn cert(call: &mut Call<'_>) -> Outcome {
    let verb = call.args.next()?.to_ascii_uppercase();
    let words: Vec<&[u8]> = call.args.rest().collect();
    let trust = &call.node.shared.store.access().trust;
    let newest = || trust.authorities().last().ok_or(NOT_SECURED);
    match (&verb[..], &words[..]) {
        (b"CA", []) => call.bulk(newest().map(|_| trust.bundle())?),
        (b"ISSUE", [user]) => issue(call, newest()?, user, LIFETIME),
        (b"ISSUE", [user, word, seconds]) if word.eq_ignore_ascii_case(b"TTL") => {
            let seconds = decimal::parse(seconds).and_then(|it| u64::try_from(it).ok());
            let seconds = seconds.filter(|it| (1..=LIFETIME_MAX).contains(it));
            let seconds = seconds.ok_or("ERR the TTL must be between 1 second and 10 years")?;
            issue(call, newest()?, user, seconds)
        }
        (b"ROTATE-CA", []) => rotate(call, trust),
        (b"ROTATE-CA", [word]) if word.eq_ignore_ascii_case(b"FINISH") => {
            let text = "WARLOCK CERT ROTATE-CA FINISH".to_owned();
            call.act(text, vec![Change::Trust(TrustChange::FinishRotation)])
        }
        _ => Err(SYNTAX),
    }
}

/// Replies with a certificate and its private key, in PEM.
fn issue(call: &mut Call<'_>, authority: &Authority, user: &[u8], seconds: u64) -> Outcome {
    let (access, name) = (call.node.shared.store.access(), shown(user));
    let account = access.users.named(user);
    let missing = || format!("ERR there is no user '{name}': create it with ACL SETUSER");
    if account.ok_or_else(missing)?.has_no_password() {
        let remedy = format!("run ACL SETUSER {name} resetpass first");
        return Err(format!("ERR anybody can log in as '{name}' (nopass): {remedy}").into());
    }
    let origin = call.connection.login.origin();
    if !origin.is_tls && !origin.is_local {
        return Err("ERR the private key would cross the network in clear: connect with TLS".into());
    }
    let [earliest, lifetime] = [access.revoked_before(&name), seconds].map(Duration::from_secs);
    let issued = call.node.shared.secrets()?.issue(authority, &name, earliest, lifetime);
    let (certificate, key) = issued.map_err(|why| format!("ERR {why}"))?;
    call.reply.bulk([certificate, key].concat().as_bytes());
    Ok(call.recorded(format!("WARLOCK CERT ISSUE {name} TTL {seconds}")))
}

/// Announces the next authority.
fn rotate(call: &Call<'_>, trust: &Trust) -> Outcome {
    let after = Some(trust.authority.as_ref().ok_or(NOT_SECURED)?.fingerprint);
    let made = call.node.shared.secrets()?.new_authority();
    let authority = made.map_err(|why| format!("ERR {why}"))?;
    let text = format!("WARLOCK CERT ROTATE-CA: {}", hex::encode(authority.fingerprint));
    // A secret that is still on its way to the members goes with the new authority.
    let secret = trust.pending.as_ref().and_then(|it| it.secret);
    let keys = TrustChange::Announce { authority: Some(authority), secret, after };
    call.act(text, vec![Change::Trust(keys)])
}
