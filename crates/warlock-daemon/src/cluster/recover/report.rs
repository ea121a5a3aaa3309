//! Shows the operator what `recover --before` drops.

use std::fmt::{self, Formatter};

use warlock_node::{Date, Dropped, Excerpt};
use warlock_store::LockClaim;

use crate::cluster::listing::{Line, field};

pub(super) fn write(dropped: &Dropped, f: &mut Formatter<'_>) -> fmt::Result {
    let first = dropped.slots.start;
    let date = Date(dropped.kept_date_micros);
    writeln!(f, "The new cluster gets the state before {first}, as of {date}.")?;
    if dropped.slots.is_empty() {
        writeln!(f, "This node has no later slot. Those that other nodes have are DROPPED.")?;
    } else {
        let last = dropped.slots.end.position() - 1;
        let total: u64 = dropped.counts.values().sum();
        writeln!(f, "{first} to s{last} are DROPPED. Writes in them: {total}")?;
    }
    for (command, count) in &dropped.counts {
        writeln!(f, "  {count} {command}")?;
    }
    if dropped.unreadable > 0 {
        writeln!(
            f,
            "  and those of {} slots that are gone or cannot be read here",
            dropped.unreadable
        )?;
    }
    write_excerpt("lock requests, whose grants are forgotten", &dropped.grants, f)?;
    if dropped.unreadable > 0 {
        writeln!(f, "  and any in the slots that are gone")?;
    }
    if dropped.key_locks.total > 0 {
        write_excerpt("SET NX, which may have taken locks", &dropped.key_locks, f)?;
    }
    if dropped.scripts.total > 0 {
        write_excerpt("scripts, which may have taken locks", &dropped.scripts, f)?;
    }
    writeln!(f, "Dropped changes of users and security: {}", dropped.security.len())?;
    for command in &dropped.security {
        writeln!(f, "  {}", Line(command))?;
    }
    if dropped.may_lack_security {
        writeln!(f, "  and any in the slots that are gone: users or security have changed since")?;
    }
    if drops_security(dropped) {
        writeln!(f, "  Repeat them: until then the earlier users, passwords and rights apply.")?;
        writeln!(f, "  If the cluster was open then, it comes back in protected mode.")?;
    }
    let (holders, waiters): (Vec<_>, Vec<_>) =
        dropped.claims.iter().partition(|claim| claim.token.is_some());
    write_claims("Locks that are held again, unless they have expired", &holders, f)?;
    write_claims("Waiters that may have got a grant in the dropped slots", &waiters, f)?;
    writeln!(
        f,
        "New fencing tokens and session ids are above {}.\nStop every client that holds a lock: \
         the new cluster does not know the dropped grants.",
        dropped.token_floor
    )
}

pub(super) const fn drops_security(dropped: &Dropped) -> bool {
    !dropped.security.is_empty() || dropped.may_lack_security
}

fn write_excerpt(title: &str, excerpt: &Excerpt, f: &mut Formatter<'_>) -> fmt::Result {
    writeln!(f, "Dropped {title}: {}", excerpt.total)?;
    for command in &excerpt.latest {
        writeln!(f, "  {}", Line(command))?;
    }
    match excerpt.total - excerpt.latest.len() as u64 {
        0 => Ok(()),
        more => writeln!(f, "  and {more} more, which `warlockd log` lists"),
    }
}

fn write_claims(title: &str, claims: &[&LockClaim], f: &mut Formatter<'_>) -> fmt::Result {
    if claims.is_empty() {
        return Ok(());
    }
    writeln!(f, "{title}: {}", claims.len())?;
    for LockClaim { names, owner, token } in claims.iter().take(Excerpt::LENGTH) {
        let names = Vec::from_iter(names.iter().map(|name| field(name))).join(" ");
        let token = token.map(|token| format!(", token {token}")).unwrap_or_default();
        writeln!(f, "  {names} (for {}{token})", field(owner))?;
    }
    match claims.len().saturating_sub(Excerpt::LENGTH) {
        0 => Ok(()),
        more => writeln!(f, "  and {more} more"),
    }
}
