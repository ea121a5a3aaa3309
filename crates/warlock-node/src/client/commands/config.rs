//! `CONFIG`: the parameters that clients and tools ask for, under their names in redis.conf.

mod security;

use std::sync::atomic::Ordering;

use warlock_paxos::Slot;
use warlock_resp::{Request, decimal};
use warlock_store::access;
use warlock_store::{Pattern, Settings};

use self::Change::{Cluster, Kept, Never, Security, Setting};
use super::call::{Call, DONE, Next, NodeView, Outcome, SYNTAX, shown};
use super::row::{Needs, Row, family, help, subcommand};
use crate::client::front::Front;
use crate::client::limits::{ACL_LOG_LENGTH_MAX, SLOW_LOG_LENGTH_MAX};
use crate::client::state::DATABASES;

const SETTINGS: &str = "admin noscript loading stale";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    family("config", "", "server")
        .docs("2.0.0", "Depends on subcommand", "A container for server configuration commands"),
    subcommand("config|get", -3, get, SETTINGS)
        .needs_if(Needs::FreshStateIfReady, names_cluster_setting)
        .docs("2.0.0", "O(N) for N settings", "Get the values of settings")
        .usage("parameter [parameter ...]"),
    help("config|help", "5.0.0"),
    subcommand("config|resetstat", 2, reset_stats, SETTINGS)
        .docs("2.0.0", "O(1)", "Reset the statistics that INFO reports"),
    subcommand("config|rewrite", 2, rewrite, SETTINGS)
        .docs("2.8.0", "O(1)", "Refused: people write the settings file"),
    subcommand("config|set", -4, set, SETTINGS)
        .needs_if(Needs::FreshState, security::is_named)
        .tips("request_policy:all_nodes response_policy:all_succeeded")
        .docs("2.0.0", "O(N) for N settings", "Change what a running node can change")
        .usage("parameter value [parameter value ...]"),
];

/// The name of a parameter, its initial value, and what `CONFIG SET` may do to it.
type Parameter = (&'static str, fn(&Front) -> String, Change);

/// What `CONFIG SET` may do to a parameter, besides setting the value that it already has.
#[derive(Clone, Copy, Debug)]
enum Change {
    /// Nothing: the value follows from this setting of the node.
    Setting(&'static str),
    /// Nothing, for this reason.
    Never(&'static str),
    /// Store any value until the next start. The parameter tunes something that Warlock lacks.
    Kept,
    /// Change one of the cluster's [`Settings`] through the log, on all nodes and durably.
    Cluster,
    /// Change the security policy or the password of `default`, likewise.
    Security,
    /// Change a number of this node at once.
    Number { least: i64, most: i64, apply: fn(&Front, i64) },
}

const MAJORITY: &str = "a majority has every write, and no other number is enough";
const NOT_UPGRADED: &str =
    "it needs a newer feature version than the cluster has: see `warlock-admin upgrade status`";
const EVERY_NODE: &str = "every node takes writes";

/// By name. Of some two hundred in Redis, those that mean something here or that clients read.
const PARAMETERS: &[Parameter] = &[
    (
        "acllog-max-len",
        |front| front.denials.length_max().to_string(),
        Change::Number {
            least: 0,
            most: ACL_LOG_LENGTH_MAX,
            apply: |front, it| front.denials.set_length_max(it),
        },
    ),
    ("activedefrag", |_| "no".to_owned(), Never("the allocator needs none")),
    ("activerehashing", |_| "yes".to_owned(), Kept),
    ("appendfsync", |_| "always".to_owned(), Setting("durability.mode")),
    ("appendonly", |_| "yes".to_owned(), Never("every write goes into the log")),
    ("cluster-enabled", |_| "no".to_owned(), Never("every node has all keys")),
    ("databases", |_| DATABASES.to_string(), Never("the number of databases is fixed")),
    ("dir", |front| front.identity.data_dir.display().to_string(), Setting("data_dir")),
    ("http-auth", |_| String::new(), Security),
    ("hz", |_| "10".to_owned(), Never("nothing runs at this rate")),
    ("io-threads", |front| front.workers.to_string(), Setting("client.workers")),
    ("join-token", |_| String::new(), Security),
    (
        "latency-monitor-threshold",
        |_| "0".to_owned(),
        Never("no events are recorded; SLOWLOG has slow commands"),
    ),
    ("lazyfree-lazy-eviction", |_| "no".to_owned(), Kept),
    ("lazyfree-lazy-expire", |_| "no".to_owned(), Kept),
    ("lazyfree-lazy-server-del", |_| "no".to_owned(), Kept),
    ("lazyfree-lazy-user-del", |_| "no".to_owned(), Kept),
    ("lazyfree-lazy-user-flush", |_| "no".to_owned(), Kept),
    ("lfu-decay-time", |_| "1".to_owned(), Kept),
    ("lfu-log-factor", |_| "10".to_owned(), Kept),
    ("lua-time-limit", |_| "5000".to_owned(), Kept),
    ("maxclients", |front| front.limits.connections.to_string(), Setting("client.connections_max")),
    ("maxmemory", |front| front.limits.data.to_string(), Setting("backend.memory_max")),
    ("maxmemory-policy", |_| String::new(), Cluster),
    ("maxmemory-samples", |_| "5".to_owned(), Kept),
    ("min-replicas-max-lag", |_| "10".to_owned(), Never(MAJORITY)),
    ("min-replicas-to-write", |_| "0".to_owned(), Never(MAJORITY)),
    ("module-commands", |_| String::new(), Cluster),
    ("notify-keyspace-events", |_| String::new(), Cluster),
    ("port", |front| front.port.to_string(), Setting("client.listen")),
    ("protected-mode", |_| String::new(), Security),
    (
        "proto-max-bulk-len",
        |front| front.limits.request.argument_length.to_string(),
        Setting("client.request_bytes_max"),
    ),
    ("replica-read-only", |_| "no".to_owned(), Never(EVERY_NODE)),
    ("requirepass", |_| String::new(), Security),
    ("save", |_| String::new(), Setting("wal.snapshot_after_bytes")),
    ("slave-read-only", |_| "no".to_owned(), Never(EVERY_NODE)),
    (
        "slowlog-log-slower-than",
        |front| front.slow_log.threshold_us().to_string(),
        Change::Number {
            least: -1,
            most: i64::MAX,
            apply: |front, it| front.slow_log.set_threshold_us(it),
        },
    ),
    (
        "slowlog-max-len",
        |front| front.slow_log.length_max().to_string(),
        Change::Number {
            least: 0,
            most: SLOW_LOG_LENGTH_MAX,
            apply: |front, it| front.slow_log.set_length_max(it),
        },
    ),
    ("tcp-keepalive", |_| "300".to_owned(), Never("it is the same for all connections")),
    (
        "timeout",
        |front| front.limits.idle.map_or(0, |idle| idle.millis() / 1000).to_string(),
        Setting("client.idle_timeout_ms"),
    ),
    ("tls-auth-clients-user", |_| String::new(), Security),
    ("tls-clients", |_| String::new(), Security),
    ("tls-http", |_| String::new(), Security),
    ("tls-peers", |_| String::new(), Security),
];

fn get(call: &mut Call<'_>) -> Outcome {
    let found = matching(call.request);
    call.reply.map(found.len());
    for parameter in found {
        call.reply.bulk(parameter.0.as_bytes());
        call.reply.bulk(current(call.node, parameter).as_bytes());
    }
    DONE
}

fn names_cluster_setting(request: Request<'_>) -> bool {
    matching(request).iter().any(|(.., change)| matches!(change, Cluster | Security))
}

/// The parameters that match a pattern of `CONFIG GET`, in any case. Only `*` and `?` are special.
fn matching(request: Request<'_>) -> Vec<&'static Parameter> {
    /// Longer than any name with a `*` around each letter.
    const LENGTH_MAX: usize = 128;
    let mut is_found = [false; PARAMETERS.len()];
    for mut text in request.args().skip(2).map(<[u8]>::to_ascii_lowercase) {
        text.dedup_by(|byte, before| (*byte, *before) == (b'*', b'*'));
        let is_plain = text.len() <= LENGTH_MAX && !text.contains(&b'[') && !text.contains(&b'\\');
        let Some(pattern) = is_plain.then(|| Pattern::parse(&text)).flatten() else { continue };
        for (is_found, (name, ..)) in is_found.iter_mut().zip(PARAMETERS) {
            *is_found |= pattern.matches(name.as_bytes());
        }
    }
    PARAMETERS.iter().zip(is_found).filter_map(|(it, is_found)| is_found.then_some(it)).collect()
}

fn current(node: NodeView<'_>, (name, value, change): &Parameter) -> String {
    if matches!(change, Cluster) {
        return node.shared.store.settings().get(name);
    }
    if matches!(change, Security) {
        return node.shared.store.access().policy.get(name).to_owned();
    }
    let kept = node.front.kept.lock().get(name).cloned();
    kept.unwrap_or_else(|| value(node.front))
}

/// Sets all the parameters, or none.
fn set(call: &mut Call<'_>) -> Outcome {
    let front = call.node.front;
    if !call.args.len().is_multiple_of(2) {
        return Err(SYNTAX);
    }
    let mut found: Vec<(&Parameter, &[u8])> = Vec::new();
    for (name, value) in call.args.pairs() {
        let parameter = PARAMETERS.iter().find(|it| name.eq_ignore_ascii_case(it.0.as_bytes()));
        let parameter = parameter.ok_or_else(|| {
            format!("ERR Unknown option or number of arguments for CONFIG SET - '{}'", shown(name))
        })?;
        if found.iter().any(|(other, _)| other.0 == parameter.0) {
            return Err(refusal(parameter.0, "duplicate parameter").into());
        }
        found.push((parameter, value));
    }
    let (mut numbers, mut settings, mut named) = (Vec::new(), Settings::default(), Vec::new());
    let (mut changes, text) = (Vec::new(), audit_text(&found));
    for (parameter, value) in &found {
        let (name, _, change) = parameter;
        if matches!(change, Security) {
            changes.extend(security::change(call.node, name, value)?);
        }
        if matches!(change, Cluster) {
            let store = &call.node.shared.store;
            // The first batch of a new cluster puts the newest version into force.
            if !store.has_setting(name) && store.next_slot() > Slot::FIRST.position() {
                return Err(refusal(name, NOT_UPGRADED).into());
            }
            settings.set(name, value).map_err(|why| refusal(name, why))?;
            named.push(*name);
        }
        let number = change.check(&current(call.node, parameter), value);
        numbers.push(number.map_err(|why| refusal(name, &why))?);
    }
    for (((name, first, change), value), number) in found.into_iter().zip(numbers) {
        if let (Change::Number { apply, .. }, Some(number)) = (change, number) {
            apply(front, number);
        } else if matches!(change, Kept) {
            let value = String::from_utf8_lossy(value).to_ascii_lowercase();
            let mut kept = front.kept.lock();
            match value == first(front) {
                true => kept.remove(name),
                false => kept.insert(name, value),
            };
        }
    }
    let settings = settings.encode(named.into_iter());
    if settings.is_empty() && changes.is_empty() {
        return call.ok();
    }
    if call.node.shared.store.feature_version() < access::FEATURE_VERSION {
        return Ok(Next::Configure(settings));
    }
    changes.extend((!settings.is_empty()).then_some(access::Change::Settings(settings)));
    call.act(text, changes)
}

fn audit_text(parameters: &[(&Parameter, &[u8])]) -> String {
    let pairs = parameters.iter().map(|((name, ..), value)| match *name {
        security::PASSWORD if !value.is_empty() => format!(" {name} (redacted)"),
        _ => format!(" {name} \"{}\"", value.escape_ascii()),
    });
    format!("CONFIG SET{}", pairs.collect::<String>())
}

fn refusal(name: &str, why: &str) -> String {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
}

impl Change {
    /// Checks that `value` may replace `current`. Returns it as a number if it has an effect.
    fn check(self, current: &str, value: &[u8]) -> Result<Option<i64>, String> {
        let is_current = value.eq_ignore_ascii_case(current.as_bytes());
        match self {
            Self::Number { least, most, .. } => {
                let number = decimal::parse(value).ok_or(NO_INTEGER)?;
                if !(least..=most).contains(&number) {
                    return Err(format!("argument must be between {least} and {most} inclusive"));
                }
                Ok(Some(number))
            }
            Self::Cluster | Self::Security => Ok(None),
            _ if is_current => Ok(None),
            Self::Kept if matches!(current, "yes" | "no") => {
                let is_word = [&b"yes"[..], b"no"].iter().any(|it| value.eq_ignore_ascii_case(it));
                is_word.then_some(None).ok_or("argument must be 'yes' or 'no'".to_owned())
            }
            Self::Kept => match decimal::parse(value) {
                Some(0..) => Ok(None),
                Some(_) => Err("argument must not be negative".to_owned()),
                None => Err(NO_INTEGER.to_owned()),
            },
            Self::Setting(setting) => Err(format!(
                "it follows from {setting} in the settings of the node, which are read at its \
                 start; nothing was changed"
            )),
            Self::Never(why) => Err(format!("{why}; nothing was changed")),
        }
    }
}

const NO_INTEGER: &str = "argument couldn't be parsed into an integer";

/// Never writes the settings file. It succeeds if `CONFIG SET` has changed nothing to write.
fn rewrite(call: &mut Call<'_>) -> Outcome {
    let front = call.node.front;
    let file = front.identity.settings_file.as_ref();
    let file = file.ok_or("ERR The server is running without a config file")?.display();
    if front.slow_log.is_as_at_start()
        && front.denials.is_as_at_start()
        && front.kept.lock().is_empty()
    {
        return call.ok();
    }
    Err(format!("ERR Rewriting config file: {file} has no place for what CONFIG SET changed")
        .into())
}

fn reset_stats(call: &mut Call<'_>) -> Outcome {
    let NodeView { front, shared, .. } = call.node;
    let totals = [&shared.commands_total, &shared.connections_total, &front.refused];
    totals.into_iter().for_each(|total| total.store(0, Ordering::Relaxed));
    front.totals.reset();
    shared.logins.reset_counts();
    call.ok()
}

#[cfg(test)]
mod tests {
    use warlock_store::conformance::with_request;

    use super::*;

    fn finds_save(pattern: &str) -> bool {
        let found = with_request(&[b"CONFIG", b"GET", pattern.as_bytes()], |it| matching(*it));
        found.iter().any(|(name, ..)| *name == "save")
    }

    #[test]
    fn parameters_are_in_order_and_once() {
        assert!(PARAMETERS.is_sorted_by(|left, right| left.0 < right.0));
    }

    #[test]
    fn every_cluster_setting_is_a_parameter() {
        let names = PARAMETERS.iter().filter(|it| matches!(it.2, Cluster)).map(|it| it.0);
        let mut expected = Settings::NAMES;
        expected.sort_unstable();
        assert!(names.eq(expected));
    }

    #[test]
    fn patterns_have_stars_and_question_marks_only() {
        for pattern in ["save", "SAVE", "s*", "*", "s?ve", "*e", "s**e", "*a*", &"*".repeat(999)] {
            assert!(finds_save(pattern), "{pattern}");
        }
        for pattern in ["", "sav", "saves", "?", "s?e", "*x*", "a*", "[s]ave", "\\save"] {
            assert!(!finds_save(pattern), "{pattern}");
        }
        assert!(!finds_save(&"*a".repeat(10_000)));
    }
}
