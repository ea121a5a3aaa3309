//! Finds the paths and ports in the settings that the sandbox or the user of a unit defeats.

use std::path::{Path, PathBuf};

use rustix::fs::Access;
use warlock_settings::{Durability, Settings};

use super::{Account, Unit};

/// What the node does with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    Read,
    Append,
    Listen,
    /// The data directory.
    Store,
}

/// What a unit does to a directory and all below it. Of two for the same path, the later one holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rule {
    ReadOnly,
    Writable,
    /// Systemd creates it for the unit's user.
    Provided,
    /// The unit sees an empty directory of its own, because of this option.
    Private(&'static str),
    /// Another path is mounted there, writable or not.
    Bound(bool),
    Hidden(&'static str),
}

/// One sentence for each path or port with which the node would not work under `unit`.
pub(crate) fn conflicts(unit: &Unit, settings: &Settings) -> Vec<String> {
    let (rules, account) = (rules(unit), unit.account());
    let judge = |(key, path, need): (&str, &Path, Need)| {
        let is_lasting = matches!(need, Need::Append | Need::Store) && is_durable(settings);
        let loss = is_lasting.then(|| loss(unit, path)).flatten();
        let why = loss.or_else(|| obstacle(unit, &rules, account.as_ref(), path, need))?;
        Some(format!("{key} = {}: {why}", path.display()))
    };
    let first = std::fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start");
    let first = first.ok().and_then(|it| it.trim().parse().ok()).unwrap_or(1024);
    let ports = privileged_ports(unit, settings, first);
    paths(settings).into_iter().filter_map(judge).chain(ports).collect()
}

/// One sentence for each port below `first` that the unit cannot open.
fn privileged_ports(unit: &Unit, settings: &Settings, first: u16) -> impl Iterator<Item = String> {
    let may_bind = !unit.has("User")
        || (unit.words("AmbientCapabilities").any(|it| it == "cap_net_bind_service")
            && unit.property("PrivateUsers") != "yes");
    let others = [
        ("peer.listen", Some(settings.peer.listen.port())),
        ("http.listen", Some(settings.http.listen.port())),
        ("gateway.listen", settings.gateway.listen.map(|it| it.port())),
        ("gateway.port_of_app", settings.gateway.port_of_app.as_ref().map(|it| it.0)),
        ("etcd.listen", settings.etcd.listen.map(|it| it.port())),
    ];
    let ports = settings.client.addresses().map(|it| ("client.listen", Some(it.port())));
    ports.chain(others).filter_map(move |(key, port)| {
        let (port, name) = (port.filter(|it| *it < first && !may_bind)?, &unit.name);
        Some(format!(
            "{key} has port {port}, and {name} cannot open a port below {first}. Choose another, \
             or add AmbientCapabilities=CAP_NET_BIND_SERVICE, \
             CapabilityBoundingSet=CAP_NET_BIND_SERVICE and PrivateUsers=no with `systemctl edit \
             {name}`"
        ))
    })
}

/// The sentence for a data directory that does not outlast the node, which works with it.
pub(crate) fn data_loss(unit: &Unit, settings: &Settings) -> Option<String> {
    let why = loss(unit, &settings.data_dir).filter(|_| is_durable(settings))?;
    Some(format!("data_dir = {}: {why}", settings.data_dir.display()))
}

fn is_durable(settings: &Settings) -> bool {
    settings.durability != Durability::Memory
}

fn paths(settings: &Settings) -> Vec<(&'static str, &Path, Need)> {
    let (tls, own) = (&settings.tls, settings.tls.own.as_ref());
    let read = [
        ("cluster.token_file", settings.cluster.token_file.as_deref()),
        ("security.users_file", settings.security.users_file.as_deref()),
        ("tls.cert_file", own.map(|it| &*it.cert_file)),
        ("tls.key_file", own.map(|it| &*it.key_file)),
        ("tls.ca_file", tls.ca_file.as_deref()),
        ("tls.etcd_ca_file", tls.etcd_ca_file.as_deref()),
        ("tls.peer_ca_file", tls.peer_ca_file.as_deref()),
        ("backend.password_file", settings.backend.password_file.as_deref()),
    ];
    let program = settings.backend.program.split(' ').next();
    let of_redis =
        [("backend.program", program), ("backend.address", settings.backend.address.as_deref())]
            .map(|(key, path)| (key, path.map(Path::new).filter(|it| it.is_absolute())));
    // The node creates its data directory before it needs these.
    let outside = |path: &&Path| !path.starts_with(&settings.data_dir);
    let socket = settings.client.unix_socket.as_deref().map(Path::new);
    let written = [
        ("data_dir", Some(&*settings.data_dir), Need::Store),
        ("audit.file", settings.audit.file.as_deref().filter(outside), Need::Append),
        ("client.unix_socket", socket.filter(outside), Need::Listen),
    ];
    let read = read.into_iter().chain(of_redis).map(|(key, path)| (key, path, Need::Read));
    written.into_iter().chain(read).filter_map(|(key, it, need)| Some((key, it?, need))).collect()
}

fn rules(unit: &Unit) -> Vec<(PathBuf, Rule)> {
    let mut rules = Vec::new();
    let mut add = |paths: &str, rule| {
        rules.extend(paths.split(' ').map(|it| (resolve(Path::new(it)), rule)));
    };
    match unit.property("ProtectSystem") {
        "strict" => add("/", Rule::ReadOnly),
        "full" => add("/usr /boot /etc", Rule::ReadOnly),
        "yes" => add("/usr /boot", Rule::ReadOnly),
        _ => {}
    }
    let homes = "/home /root /run/user";
    match unit.property("ProtectHome") {
        "yes" => add(homes, Rule::Hidden("ProtectHome=")),
        "tmpfs" => add(homes, Rule::Private("ProtectHome=")),
        "read-only" => add(homes, Rule::ReadOnly),
        _ => {}
    }
    if !["", "no"].contains(&unit.property("PrivateTmp")) {
        add("/tmp /var/tmp", Rule::Private("PrivateTmp="));
    }
    add("/dev", Rule::Writable);
    add("/run/credentials", Rule::Bound(false));
    for (option, below, rule) in [
        ("StateDirectory", "/var/lib", Rule::Provided),
        ("RuntimeDirectory", "/run", Rule::Provided),
        ("CacheDirectory", "/var/cache", Rule::Provided),
        ("LogsDirectory", "/var/log", Rule::Provided),
        ("ReadWritePaths", "/", Rule::Writable),
        ("ReadOnlyPaths", "/", Rule::ReadOnly),
        ("InaccessiblePaths", "/", Rule::Hidden("InaccessiblePaths=")),
        ("TemporaryFileSystem", "/", Rule::Private("TemporaryFileSystem=")),
        ("BindPaths", "/", Rule::Bound(true)),
        ("BindReadOnlyPaths", "/", Rule::Bound(false)),
    ] {
        // A path may be followed by its destination and by options, after colons.
        let words = unit.words(option).map(|it| it.trim_start_matches(['-', '+']));
        let paths =
            words.map(|word| word.rsplit(':').find(|it| it.starts_with('/')).unwrap_or(word));
        rules.extend(paths.map(|it| (resolve(&Path::new(below).join(it)), rule)));
    }
    rules
}

/// The rule in force at `path`, which has no links above it.
fn rule_at(rules: &[(PathBuf, Rule)], path: &Path) -> Rule {
    let mut above: Vec<_> = rules.iter().filter(|(top, _)| path.starts_with(top)).collect();
    above.sort_by_key(|(top, rule)| (top.components().count(), *rule));
    above.into_iter().fold(Rule::Writable, |outer, (_, inner)| match (outer, inner) {
        (Rule::Hidden(_), _) | (Rule::Private(_), Rule::ReadOnly | Rule::Writable) => outer,
        (Rule::Provided, Rule::Writable) => outer,
        _ => *inner,
    })
}

/// Why what the node writes to `path` does not last.
fn loss(unit: &Unit, path: &Path) -> Option<String> {
    let (name, path) = (&unit.name, resolve(path));
    let is_below = |top: &str| path.starts_with(top);
    let why = match rule_at(&rules(unit), &path) {
        Rule::Private(option) => format!("{name} deletes it at every stop ({option})"),
        Rule::Bound(_) | Rule::Hidden(_) => return None,
        Rule::Provided if is_below("/run") && unit.property("RuntimeDirectoryPreserve") == "no" => {
            format!("{name} deletes it at every stop (RuntimeDirectory=)")
        }
        _ if is_below("/dev/shm") && unit.property("RemoveIPC") == "yes" => {
            format!("{name} deletes it at every stop (RemoveIPC=)")
        }
        _ if is_below("/run") || is_below("/dev/shm") => "a reboot deletes it".to_owned(),
        Rule::ReadOnly | Rule::Writable | Rule::Provided => return None,
    };
    Some(format!("{why}. Choose a path below /var/lib"))
}

/// Why the node cannot use `path`.
fn obstacle(
    unit: &Unit,
    rules: &[(PathBuf, Rule)],
    account: Option<&Account>,
    path: &Path,
    need: Need,
) -> Option<String> {
    let name = &unit.name;
    if path.is_relative() && !unit.has("WorkingDirectory") {
        return Some(format!("{name} looks for it below /. Write the absolute path"));
    }
    let path = Path::new(unit.property("WorkingDirectory")).join(path);
    let real = resolve(&path);
    let directory = if need == Need::Store { &real } else { real.parent()? };
    // A link is of no use if it is hidden itself.
    let link = resolve(path.parent()?).join(path.file_name()?);
    let [of_link, rule] = [&link, &real].map(|it| rule_at(rules, it));
    match (of_link, rule) {
        (_, Rule::Private(_)) if matches!(need, Need::Append | Need::Store) => None,
        (Rule::Hidden(option) | Rule::Private(option), _)
        | (_, Rule::Hidden(option) | Rule::Private(option)) => {
            let place = match need {
                Need::Read => "/etc/warlock",
                Need::Listen => "/run",
                Need::Append | Need::Store => "/var/lib",
            };
            Some(format!("{name} hides it ({option}). Choose a path below {place}"))
        }
        (_, Rule::ReadOnly | Rule::Bound(false)) if need != Need::Read => Some(format!(
            "{name} cannot write there. Add ReadWritePaths={} with `systemctl edit {name}`",
            directory.display()
        )),
        (_, Rule::Bound(_)) => None,
        (_, Rule::Provided) if !real.exists() => None,
        (_, Rule::Provided) if need == Need::Store && rules.contains(&(real.clone(), rule)) => None,
        _ => denial(account?, &real, need).map(|it| format!("{name} runs as {it}")),
    }
}

/// What keeps the user from `path`, and the remedy.
fn denial(account: &Account, path: &Path, need: Need) -> Option<String> {
    let (user, change) = (&account.name, Access::WRITE_OK | Access::EXEC_OK);
    let (target, access, verb) = match need {
        // It may be missing on purpose, or in a directory that this process cannot read.
        Need::Read if !path.exists() => return None,
        Need::Read => (path, Access::READ_OK, "read"),
        Need::Append if path.exists() => (path, Access::WRITE_OK, "write"),
        Need::Append | Need::Listen => (path.parent()?, change, "write"),
        Need::Store => (path, change, "write"),
    };
    let shown = target.display();
    if target.try_exists().is_ok_and(|exists| !exists) {
        let above = target.ancestors().find(|it| it.exists())?;
        return (need != Need::Store || !account.may(above, change))
            .then(|| format!("{user}, and needs the directory: install -d -o {user} {shown}"));
    }
    if account.may(target, access) {
        return None;
    }
    let closed = target.ancestors().skip(1).filter(|it| !account.may(it, Access::EXEC_OK)).last();
    Some(match closed {
        Some(closed) => format!("{user}, who cannot enter {}", closed.display()),
        // It may be a directory of the system, such as /var/log.
        None if target != path => {
            format!("{user}, who cannot write {shown}. Choose a directory of that user")
        }
        None => format!("{user}, who cannot {verb} {shown}: chown {user} {shown}"),
    })
}

/// The path without links, as far as it exists.
fn resolve(path: &Path) -> PathBuf {
    let real = |top: &Path| {
        let below = path.strip_prefix(top).ok()?.components();
        Some(top.canonicalize().ok()?.components().chain(below).collect())
    };
    path.ancestors().find_map(real).unwrap_or_else(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use warlock_settings::Layers;

    use super::super::tests::unit;
    use super::*;

    const SHIPPED: &str = "ProtectSystem=strict\nProtectHome=yes\nPrivateTmp=yes\nRemoveIPC=yes\n\
                           StateDirectory=warlock\nRuntimeDirectory=warlock\n\
                           RuntimeDirectoryPreserve=no\n";

    #[test]
    fn a_low_port_needs_a_capability_outside_of_a_user_namespace() {
        let flags = [("node_id", "1"), ("cluster.start", "bootstrap"), ("gateway.listen", ":443")];
        let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
        let settings = Layers { flags, ..Layers::default() }.settings().unwrap();
        let found = |text: &str| String::from_iter(privileged_ports(&unit(text), &settings, 1024));
        let able = "User=warlock\nAmbientCapabilities=cap_net_bind_service\n";
        assert!(found("User=warlock").starts_with("gateway.listen has port 443"));
        assert!(found(&format!("{able}PrivateUsers=yes")).contains("443"));
        assert_eq!(found(able), "");
    }

    #[test]
    fn paths_are_judged_by_the_innermost_option() {
        for (key, path, drop_in, expected) in [
            ("data_dir", "/var/lib/warlock/a", "", ""),
            ("data_dir", "/var/lib/warlock-b", "", "cannot write"),
            ("data_dir", "/srv/w/a", "", "Add ReadWritePaths=/srv/w/a "),
            ("data_dir", "/srv/w/a", "ReadWritePaths=/a -/srv/w", ""),
            ("data_dir", "/srv/w/a", "ReadWritePaths=/srv\nReadOnlyPaths=/srv/w", "cannot write"),
            ("data_dir", "/var/tmp/w", "ReadWritePaths=/var/tmp/w", "every stop (PrivateTmp=)"),
            ("data_dir", "/var/tmp/w", "BindPaths=/srv/w:/var/tmp/w:rbind", ""),
            ("data_dir", "/run/warlock/a", "", "every stop (RuntimeDirectory=)"),
            ("data_dir", "/dev/shm/w", "", "every stop (RemoveIPC=)"),
            ("data_dir", "/run/user/1/w", "ReadWritePaths=/run/user/1", "hides it (ProtectHome=)"),
            ("audit.file", "/var/log/w/audit", "", "Add ReadWritePaths=/var/log/w "),
            ("audit.file", "/var/log/w/audit", "LogsDirectory=w", ""),
            ("client.unix_socket", "/run/warlock/socket", "", ""),
            ("client.unix_socket", "/var/tmp/w.socket", "", "hides it (PrivateTmp=)"),
            ("tls.ca_file", "/etc/ca.pem", "", ""),
            ("tls.ca_file", "/run/user/1/ca.pem", "", "hides it (ProtectHome=)"),
            ("tls.ca_file", "ca.pem", "", "absolute path"),
        ] {
            let flags = [("node_id", "1"), ("cluster.start", "bootstrap"), (key, path)];
            let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
            let settings = Layers { flags, ..Layers::default() }.settings().unwrap();
            let found = conflicts(&unit(&format!("{SHIPPED}{drop_in}")), &settings).concat();
            assert!(found.contains(expected), "{path}: {found}");
            assert_eq!(found.starts_with(&format!("{key} = {path}: ")), !expected.is_empty());
        }
    }
}
