//! Finds the setting that was probably meant by an unknown name.

use super::problem::{did_you_mean, suggestion};
use super::redis::setting_of;

/// The setting that is meant by the name that Redis has for it, in whatever section.
#[must_use]
pub fn counterpart(name: &str) -> Option<&'static str> {
    Some(match name.rsplit_once('.').unwrap_or(("", name)) {
        ("peer", "port" | "bind") => "peer.listen",
        ("http", "port" | "bind") => "http.listen",
        ("gateway", "port" | "bind" | "enabled") => "gateway.listen",
        ("etcd", "port" | "bind" | "enabled") | (_, "listen_client_urls") => "etcd.listen",
        (_, "advertise_client_urls") => "etcd.advertise",
        (_, "appendonly") => "durability.mode",
        (_, "password") => "security.password",
        (_, name) => setting_of(&name.replace('_', "-"))?,
    })
}

/// A [`suggestion`] for the name of a setting. Its counterpart comes first.
pub(crate) fn suggested_setting<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> String {
    counterpart(name).map_or_else(|| suggestion(name, known), did_you_mean)
}
