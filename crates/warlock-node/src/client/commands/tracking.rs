//! The `CLIENT` subcommands of client-side caching.

use warlock_store::CommandError;

use super::call::{Call, DONE, Next, NodeView, Outcome, SYNTAX};
use super::client::CLIENT;
use super::row::{Kind, Row, subcommand};
use crate::api::queries::node_of;
use crate::client::limits::{PREFIX_LENGTH_MAX, PREFIXES_MAX};
use crate::client::state::tracking::{Mode, Tracking};

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    subcommand("client|tracking", -3, tracking, CLIENT).kind(Kind::Tracking)
        .docs("6.0.0", "O(1)", "Be told when keys change that this connection has read")
        .usage("<ON | OFF> [REDIRECT client-id] [PREFIX prefix [prefix ...]] [BCAST] [OPTIN] \
                [OPTOUT] [NOLOOP]"),
    subcommand("client|caching", 3, caching, CLIENT).kind(Kind::Caching)
        .docs("6.0.0", "O(1)", "Say whether the keys of the next command are tracked")
        .usage("<YES | NO>"),
    subcommand("client|getredir", 2, redirection, CLIENT)
        .docs("6.0.0", "O(1)", "Get the ID of the client that is told of tracked keys"),
    subcommand("client|trackinginfo", 2, info, CLIENT)
        .docs("6.2.0", "O(1)", "Describe how this connection tracks keys"),
];

fn tracking(call: &mut Call<'_>) -> Outcome {
    let (mut wanted, mut modes) = (Tracking::default(), Vec::new());
    let switch = call.args.next()?;
    while let Ok(option) = call.args.next() {
        match &option.to_ascii_uppercase()[..] {
            b"BCAST" => modes.push(Mode::Broadcast),
            b"OPTIN" => modes.push(Mode::OptIn),
            b"OPTOUT" => modes.push(Mode::OptOut),
            b"NOLOOP" => wanted.skips_own = true,
            b"PREFIX" => wanted.prefixes.push(call.args.next()?.to_vec()),
            b"REDIRECT" if wanted.redirect.is_some() && !call.args.is_empty() => {
                return Err("ERR A client can only redirect to a single other client".into());
            }
            b"REDIRECT" => {
                let id = call.args.next_integer()?;
                let client = call.node.front.registry.find(id);
                wanted.redirect = Some(client.ok_or_else(|| no_redirect(id, call.node))?);
            }
            _ => return Err(SYNTAX),
        }
    }
    let present = call.connection.tracking.as_deref();
    match &switch.to_ascii_uppercase()[..] {
        b"ON" => wanted.mode = choose(&modes, &wanted, present.map(|it| it.mode))?,
        b"OFF" => return call.ok().and(Ok(Next::Untrack)),
        _ => return Err(SYNTAX),
    }
    if wanted.mode == Mode::Broadcast {
        join_prefixes(&mut wanted.prefixes, present.map_or(&[], |present| &present.prefixes))?;
    }
    let rights = (call.node.shared.store.security().version(), call.connection.login.user());
    wanted.rights = present.map_or(rights, |present| present.rights);
    Ok(Next::Track(Box::new(wanted)))
}

/// The error for a `REDIRECT` to a client that this node does not have.
fn no_redirect(id: i64, node: NodeView<'_>) -> String {
    const UNKNOWN: &str = "ERR The client ID you want redirect to does not exist";
    let (status, owner) = (node.status(), u64::try_from(id).ok().map(node_of));
    let is_peer = |id: u16| id != status.local && status.nodes.iter().any(|it| it.id == id);
    match owner.filter(|owner| is_peer(owner.number())) {
        Some(owner) => format!(
            "{UNKNOWN} on n{}: it belongs to {owner}, and invalidations do not cross nodes. Open \
             both connections to one node, or use RESP3 without REDIRECT",
            status.local
        ),
        None => UNKNOWN.to_owned(),
    }
}

/// The one mode that the options name, if the connection may switch to it.
fn choose(modes: &[Mode], wanted: &Tracking, present: Option<Mode>) -> Result<Mode, &'static str> {
    let [broadcast, opt_in, opt_out] =
        [Mode::Broadcast, Mode::OptIn, Mode::OptOut].map(|mode| modes.contains(&mode));
    if !broadcast && !wanted.prefixes.is_empty() {
        Err("ERR PREFIX option requires BCAST mode to be enabled")
    } else if present.is_some_and(|present| (present == Mode::Broadcast) != broadcast) {
        Err(
            "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and \
             then re-enabling it with a different mode.",
        )
    } else if broadcast && (opt_in || opt_out) {
        Err("ERR OPTIN and OPTOUT are not compatible with BCAST")
    } else if opt_in && opt_out {
        Err("ERR You can't use both OPTIN and OPTOUT")
    } else if (opt_in && present == Some(Mode::OptOut)) || (opt_out && present == Some(Mode::OptIn))
    {
        Err(
            "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and \
             then re-enabling it with a different mode.",
        )
    } else {
        Ok(modes.first().copied().unwrap_or_default())
    }
}

/// Adds the `present` prefixes to the `new`. None may overlap, so no change is pushed twice.
fn join_prefixes(new: &mut Vec<Vec<u8>>, present: &[Vec<u8>]) -> Result<(), String> {
    let is_long = |prefix: &Vec<u8>| prefix.len() > PREFIX_LENGTH_MAX;
    if new.len() + present.len() > PREFIXES_MAX || new.iter().any(is_long) {
        return Err(format!(
            "ERR a client has at most {PREFIXES_MAX} prefixes of {PREFIX_LENGTH_MAX} bytes"
        ));
    }
    for (place, prefix) in new.iter().enumerate() {
        let overlaps = |other: &&Vec<u8>| other.starts_with(prefix) || prefix.starts_with(other);
        let existing = present.iter().find(overlaps).map(|other| ("an existing", other));
        let provided = new[place + 1..].iter().find(overlaps);
        if let Some((which, other)) = existing.or(provided.map(|it| ("another provided", it))) {
            let [prefix, other] = [prefix, other].map(|it| String::from_utf8_lossy(it));
            return Err(format!(
                "ERR Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a \
                 single client must not overlap."
            ));
        }
    }
    match new.is_empty() {
        true => new.push(Vec::new()),
        false => new.extend_from_slice(present),
    }
    new.sort();
    Ok(())
}

fn caching(call: &mut Call<'_>) -> Outcome {
    let tracking = call.connection.tracking.as_mut().ok_or(
        "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
         OPTOUT mode enabled",
    )?;
    let only = |word, mode| -> CommandError {
        format!("ERR CLIENT CACHING {word} is only valid when tracking is enabled in {mode} mode.")
            .into()
    };
    match (&call.args.next()?.to_ascii_uppercase()[..], tracking.mode) {
        (b"YES", Mode::OptIn) | (b"NO", Mode::OptOut) => tracking.is_exception = true,
        (b"YES", _) => return Err(only("YES", "OPTIN")),
        (b"NO", _) => return Err(only("NO", "OPTOUT")),
        _ => return Err(SYNTAX),
    }
    call.ok()
}

fn redirection(call: &mut Call<'_>) -> Outcome {
    call.integer(call.connection.redirection())
}

fn info(call: &mut Call<'_>) -> Outcome {
    let (tracking, reply) = (call.connection.tracking.as_deref(), &mut call.reply);
    let flags = tracking.map_or(vec!["off"], |tracking| {
        let Tracking { mode, is_exception, .. } = *tracking;
        let flags = [
            ("on", true),
            ("bcast", mode == Mode::Broadcast),
            ("optin", mode == Mode::OptIn),
            ("caching-yes", mode == Mode::OptIn && is_exception),
            ("optout", mode == Mode::OptOut),
            ("caching-no", mode == Mode::OptOut && is_exception),
            ("noloop", tracking.skips_own),
            ("broken_redirect", tracking.is_broken()),
        ];
        flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect()
    });
    let prefixes = tracking.map_or(&[][..], |tracking| &tracking.prefixes);
    reply.map(3);
    reply.bulk(b"flags");
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"redirect");
    reply.integer(call.connection.redirection());
    reply.bulk(b"prefixes");
    reply.array(prefixes.len());
    prefixes.iter().for_each(|prefix| reply.bulk(prefix));
    DONE
}
