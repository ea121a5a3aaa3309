//! Finds the directives of a redis.conf without which a node would be less protected than Redis.
//!
//! Every directive that a node cannot honor counts, including an unknown one, unless it is listed
//! here as harmless.

use super::conf::Directive;
use super::directives::{CLIENT_CERTIFICATES, Meaning, meaning};
use crate::problem::Problem;

/// The section of a settings file that lists these directives. A node does not start while it has a
/// key.
pub(crate) const UNDECIDED: &str = "undecided";

pub(super) const UNKNOWN: &str = "unknown to Warlock";

const REPLICAS: &str = "a cluster of one node takes writes without a replica. Add nodes with \
                        --join, and a majority has every write";

/// The protections that these directives give, and the translated settings lack.
pub(super) fn lost(directives: &[Directive]) -> Vec<Problem> {
    let last = |name: &str| directives.iter().rfind(|it| it.name == name);
    let is_set = |name: &str| last(name).is_some_and(|it| !matches!(&*it.value(), "" | "0"));
    let has_tls = is_set("tls-port");
    // Beside a plain port, the demands of the TLS port keep nobody out.
    let has_only_tls = has_tls && last("port").is_some_and(|it| it.value() == "0");
    let mut lost = Vec::new();
    for directive in directives {
        let name = directive.name.as_str();
        let adds_up = matches!(name, "rename-command" | "loadmodule" | "include");
        if !adds_up && last(name).is_some_and(|it| !std::ptr::eq(it, directive)) {
            continue;
        }
        let why = match (name, meaning(name, &directive.value())) {
            ("min-replicas-to-write" | "min-slaves-to-write", _) if is_set(name) => REPLICAS,
            (_, Some(Meaning::Refused(why))) => why,
            (_, None) => UNKNOWN,
            (_, Some(_)) => continue,
        };
        let protects = match name {
            "daemonize" | "databases" | "cluster-enabled" | "acl-pubsub-default" => false,
            // The settings otherwise name a users file that does not exist yet.
            "user" => is_set("aclfile"),
            "port" => !has_tls,
            "unixsocketgroup" => is_set("unixsocket"),
            "tls-replication" | "tls-cluster" => true,
            _ if name.starts_with("tls-") => has_only_tls,
            _ => true,
        };
        let problem = |name: &str, why: &str| {
            Problem::new(directive.place.clone(), name.to_owned(), why.to_owned())
        };
        if protects {
            lost.push(problem(directive.shown_name(), why));
        }
        // Redis demands client certificates by default.
        if name == "tls-port" && has_only_tls && last("tls-auth-clients").is_none() {
            lost.push(problem("tls-auth-clients", CLIENT_CERTIFICATES));
        }
    }
    lost
}
