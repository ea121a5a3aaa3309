//! What `-@read` and `-@write` take away from a user who has the etcd keys only by `+@all`.
//!
//! The commands are in neither category, so that `+@read` and `+@write` grant nothing here.

use warlock_data::access::{Account, Denial, Rights, Selector};
use warlock_resp::Request;

use super::is_allowed_by;
use crate::commands::etcd_syntax::{has_verb, operation};
use crate::commands::spec::{Class, CommandSpec, Group};

/// Checks a request that [`authorize`](crate::authorize) allows, under `Feature::EtcdCategories`.
///
/// # Errors
/// Each selector that allows it has lost a category that it needs.
pub fn authorize_etcd(
    account: &Account,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Result<(), Denial> {
    let allows = |it| keeps_etcd(it, spec, request) && is_allowed_by(it, spec, request, 0);
    let is_allowed = spec.group != Group::Etcd
        || account.selectors().iter().all(|it| keeps_etcd(it, spec, request))
        || account.selectors().iter().any(allows);
    is_allowed.then_some(()).ok_or(Denial::Command(spec.name))
}

/// Whether the two categories leave a request to a selector that allows its command.
pub(crate) fn keeps_etcd(selector: &Selector, spec: &CommandSpec, request: Request<'_>) -> bool {
    let is_by_all = selector.allows_command(|_| false);
    let is_explicit = |rule: &str| match rule.split_once('|') {
        Some((name, verb)) => name == spec.name && has_verb(request, verb),
        None => rule == "@etcd" || rule == spec.name,
    };
    if !is_by_all || selector.names_command(is_explicit) {
        return true;
    }
    let kept = |category, rights| match selector.allows_command(|rule| rule == category) {
        true => rights,
        false => Rights::ANY,
    };
    let left = kept("@read", Rights::READ).with(kept("@write", Rights::WRITE));
    match spec.name {
        _ if left == Rights::BOTH => true,
        "etcd.login" | "etcd.subscribe" => true,
        "etcd.txn" => {
            !operation(request).is_ok_and(|it| it.denied(&|_, needs| left.include(needs)).is_some())
        }
        _ => left.include(if spec.class == Class::Read { Rights::READ } else { Rights::WRITE }),
    }
}
