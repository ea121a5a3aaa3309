//! `force-unlock`, for a native lock or that of an etcd client.

use std::process::ExitCode;

use serde_json::json;
use warlock_client::{Client, Command, Error};
use warlock_errors::{AdminExit, ErrorCode};

use super::etcd;
use crate::cluster::locks::{Kind, Lock, LockId, lacks_option};
use crate::output::failure::Failure;
use crate::output::{Output, counted};

/// Without a `kind`, it forces the one lock that has this name.
pub(super) async fn force(
    client: &Client,
    (name, kind): (&str, Option<Kind>),
    (reason, token): (&str, Option<u64>),
    output: &Output,
) -> Result<ExitCode, Failure> {
    let (is_chosen, kind) = match kind {
        Some(kind) => (true, kind),
        None => (false, held_kind(client, name, token).await?),
    };
    let mut command = Command::new("LOCK.FORCE").args([name, reason]);
    command = command.args((kind == Kind::Etcd).then_some("ETCD"));
    if let Some(token) = token {
        command = command.arg("TOKEN").arg(token.to_string());
    }
    let forced: u64 = client.query(&command).await.map_err(explain)?;
    let remaining =
        if forced == 0 && !is_chosen { etcd_lock_left(client, name).await } else { None };
    let text = match (&remaining, forced) {
        (Some(what), _) => format!("no native lock was held, but {what}"),
        (None, 0) if client.lock_info(name).await.is_ok_and(|it| it.mark.is_some()) => {
            "the lock was not held, and its job is done: pass --mark to have it run again".into()
        }
        (None, 0) if is_chosen => {
            "no lock of that kind was held: `warlock-admin locks` shows the kind of each".into()
        }
        (None, 0) => "the lock was not held: list the names with `warlock-admin locks`".into(),
        (None, _) if kind == Kind::Etcd => {
            "taken from an etcd client, whose lease is revoked with all its keys and locks".into()
        }
        (None, _) => format!("taken from {}", counted(forced, "holder")),
    };
    output.show(&json!({ "forced": forced, "kind": kind }), &format!("{text}\n"));
    Ok(if remaining.is_some() { AdminExit::LeftOut.code().into() } else { ExitCode::SUCCESS })
}

/// The kind of the lock that is held under this name, and by this token.
async fn held_kind(client: &Client, name: &str, token: Option<u64>) -> Result<Kind, Failure> {
    let queue = |kind| LockId { name: name.into(), kind }.queue().args(["LIMIT", "0", "1"]);
    let holder = match client.query::<Lock>(&queue(Kind::Etcd)).await {
        // The feature version is below 7, or the user may not see the locks of etcd clients.
        Err(Error::Server(_)) => None,
        lock => lock?.holders.pop(),
    };
    let Some(holder) = holder else { return Ok(Kind::Native) };
    if token.is_some() && token == holder.token {
        return Ok(Kind::Etcd);
    }
    match client.query::<Lock>(&queue(Kind::Native)).await?.holder_count {
        0 => Ok(Kind::Etcd),
        _ if token.is_some() => Ok(Kind::Native),
        _ => {
            let message = "a native lock and an etcd lock have this name, and both are held";
            Err(Failure::new(ErrorCode::Refused, message)
                .advise("Nothing was forced. Pass --native or --etcd."))
        }
    }
}

fn explain(error: Error) -> Failure {
    let is_early = lacks_option(&error);
    match Failure::from(error) {
        failure if is_early => failure.advise(
            "An etcd lock can be forced once the upgrade is finished. Until then, an \
             administrator can run `etcdctl lease revoke ID`.",
        ),
        failure if failure.code == ErrorCode::Fenced => {
            failure.advise("Nothing was forced. Look at the lock again with `warlock-admin locks`.")
        }
        failure => failure,
    }
}

/// Describes a lock of etcd clients that could not be forced.
async fn etcd_lock_left(client: &Client, name: &str) -> Option<String> {
    match etcd::locks(client, &name.replace(['*', '[', '\\'], "?")).await {
        Ok(similar) => similar.iter().find(|it| it.name == name).map(|lock| {
            let lease = &lock.holder.lease;
            format!("an etcd client holds it: an administrator can `etcdctl lease revoke {lease}`")
        }),
        Err(failure) => {
            let why = failure.message;
            (etcd::has_leases(client).await != Some(false))
                .then(|| format!("an etcd client may hold one that this user cannot see: {why}"))
        }
    }
}
