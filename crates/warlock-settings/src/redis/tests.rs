use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::conf::INCLUDES_MAX;
use super::*;
use crate::files::MachineFiles;
use crate::{ClusterStart, Layers, LogLevel, Password, Settings};

/// The lines of the file that Debian ships, with one of each group of knobs.
const DEBIAN: &str = "\
# a = comment
bind 127.0.0.1 -::1
protected-mode yes
port 6379
tcp-backlog 511
timeout 0
daemonize yes
pidfile /run/redis/redis-server.pid
loglevel notice
logfile /var/log/redis/redis-server.log
databases 16
proc-title-template \"{title} {listen-addr} {server-mode}\"
dir /var/lib/redis
replica-priority 100
oom-score-adj-values 0 200 800
appendonly no
appendfsync everysec
slowlog-max-len 128
notify-keyspace-events \"\"
list-max-listpack-size -2
client-output-buffer-limit pubsub 32mb 8mb 60
";

fn with_flags(file: Option<&str>, flags: &[(&str, &str)]) -> Result<Settings, String> {
    let flags = flags.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let file = file.map(|text| (PathBuf::from("w.toml"), text.to_owned()));
    let mut layers = Layers { file, flags, ..Layers::default() };
    if layers.file.is_none() {
        layers.stand_alone();
    }
    layers.settings().map_err(|problems| problems.to_string())
}

fn translated(text: &str) -> Result<Translation, String> {
    translate(Path::new("/etc/redis.conf"), text, Includes::Skip).map_err(|it| it.to_string())
}

/// The settings of an operator who accepts the loss of every protection.
fn saved(text: &str) -> Settings {
    let toml = translated(text).unwrap().toml;
    with_flags(toml.split_inclusive("[undecided]").next(), &[]).unwrap()
}

fn addresses(settings: &Settings) -> String {
    Vec::from_iter(settings.client.addresses().map(|it| it.to_string())).join(" ")
}

#[test]
fn a_limit_above_the_maximum_becomes_the_maximum() {
    let given = [("proto-max-bulk-len", "512mb"), ("io-threads", "128"), ("maxclients", "4000000")];
    let text = given.map(|(name, value)| format!("{name} {value}\n")).concat();
    let flagged = with_flags(None, &given).unwrap();
    assert!(format!("{:?}", flagged.warnings).contains("lowered to 134217728"));
    for Settings { client, .. } in [saved(&text), flagged] {
        assert_eq!((client.request_bytes_max, client.connections_max), (128 << 20, 1_000_000));
    }
    let Translation { toml, differences } = translated(&text).unwrap();
    assert!(toml.contains("workers = 64") && !toml.contains("none is needed"), "{toml}");
    assert_eq!(differences.len(), 3);
    assert!(translated("proto-max-bulk-len 128mb\nio-threads 64").unwrap().differences.is_empty());
}

#[test]
fn a_server_that_demands_client_certificates_does_not_become_open() {
    let tls = "port 0\ntls-port 6379\ntls-cert-file a\ntls-key-file b\nprotected-mode no\n";
    for (line, is_demanded) in
        [("", true), ("tls-auth-clients yes", true), ("tls-auth-clients optional", false)]
    {
        let Translation { toml, differences } = translated(&format!("{tls}{line}")).unwrap();
        assert_eq!(toml.contains("protected = \"on\""), is_demanded, "{toml}");
        let notes = differences.iter().filter(|it| it.contains("tls-auth-clients"));
        assert_eq!(notes.count(), usize::from(is_demanded), "{differences:?}");
    }
    let differences = translated("acl-pubsub-default allchannels").unwrap().differences;
    assert!(differences[0].contains("&*"), "{differences:?}");
}

#[test]
fn no_node_starts_with_a_translation_that_has_lost_a_protection() {
    const TLS: &str = "port 0\ntls-port 7\ntls-auth-clients no\n";
    for (text, lost) in [
        (
            "rename-command FLUSHALL \"\"\nrename-command KEYS hunter2",
            "rename-command rename-command",
        ),
        ("port 0\nunixsocket /run/r.sock\nunixsocketperm 700", "port"),
        ("unixsocket /run/r.sock\nunixsocketgroup app", "unixsocketgroup"),
        ("port 0\ntls-port 7\nrequirepass hunter2", "tls-port tls-auth-clients"),
        ("port 0\ntls-port 7\ntls-auth-clients yes", "tls-port tls-auth-clients"),
        (
            &format!("{TLS}tls-protocols TLSv1.3\ntls-ciphers A"),
            "tls-port tls-protocols tls-ciphers",
        ),
        (&format!("{TLS}tls-protocols \"TLSv1.2 TLSv1.3\""), "tls-port"),
        ("tls-replication yes", "tls-replication"),
        ("replicaof db.test 6379", "replicaof"),
        ("min-replicas-to-write 1", "min-replicas-to-write"),
        ("loadmodule ldap.so\nldap.servers hunter2", "loadmodule ldap.servers"),
        ("aclfile users.acl\nuser default off", "user"),
        ("port 0\nport 1\ntls-port 7\nreplicaof a 1\nreplicaof no one\nmin-slaves-to-write 0", ""),
        ("daemonize yes\ndatabases 32\nunixsocketgroup app\nenable-script-debug no", ""),
    ] {
        let toml = translated(text).unwrap().toml;
        let refusal = with_flags(Some(&toml), &[]).err().unwrap_or_default();
        let lines = refusal.lines().filter_map(|it| it.split_once("lost: /etc/redis.conf:"));
        let names = Vec::from_iter(lines.filter_map(|(_, rest)| rest.split(": ").nth(1)));
        assert_eq!((&*names.join(" "), refusal.is_empty()), (lost, lost.is_empty()), "{refusal}");
        assert!(!toml.contains("hunter2"), "{toml}");
        saved(text);
    }
}

#[test]
fn data_of_redis_is_found_under_any_name() {
    for (name, content, found) in [
        ("cache.rdb", "", Some("cache.rdb")),
        ("cache", "REDIS0011", Some("cache")),
        ("log", "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n", Some("log")),
        ("parts/log.1.incr.aof", "", Some("parts")),
        ("parts/notes", "REDIS0011", None),
        ("notes", "REDIS is gone", None),
    ] {
        let place = tempfile::tempdir().unwrap();
        fs::create_dir(place.path().join("parts")).unwrap();
        fs::write(place.path().join(name), content).unwrap();
        let settings = with_flags(None, &[("dir", place.path().to_str().unwrap())]).unwrap();
        let expected = found.map(|it| place.path().join(it));
        assert_eq!(MachineFiles::read(&settings, None).redis_data, expected, "{name}");
    }
}

#[test]
fn flags_and_directives_give_the_same_settings() {
    let given = [
        ("port", "6380"),
        ("bind", "192.0.2.1 -::1"),
        ("dir", "/data"),
        ("maxmemory", "1gb"),
        ("maxmemory-policy", "volatile-ttl"),
        ("notify-keyspace-events", "Ex"),
        ("requirepass", "hunter2"),
        ("protected-mode", "no"),
        ("unixsocket", "/run/w.sock"),
        ("unixsocketperm", "770"),
        ("timeout", "300"),
        ("maxclients", "50"),
        ("loglevel", "warning"),
    ];
    let settings = Settings { warnings: Vec::new(), ..with_flags(None, &given).unwrap() };
    assert_eq!(saved(&given.map(|(name, value)| format!("{name} {value}\n")).concat()), settings);
    assert_eq!(addresses(&settings), "192.0.2.1:6380 [::1]:6380");
    let Settings { data_dir, cluster, client, peer, http, security, backend, log, .. } = settings;
    assert_eq!((peer.listen.port(), http.listen.port()), (7380, 9380));
    assert_eq!((data_dir, cluster.start), ("/data".into(), ClusterStart::Bootstrap));
    assert_eq!(cluster.presets[0], ("maxmemory-policy", "volatile-ttl".to_owned()));
    assert_eq!(cluster.presets[1], ("notify-keyspace-events", "xE".to_owned()));
    assert_eq!((backend.memory_max, log.level), (1 << 30, LogLevel::Warn));
    assert_eq!((client.idle_timeout, client.connections_max), (Some(Duration::from_secs(300)), 50));
    assert_eq!(
        (client.unix_socket.unwrap(), client.unix_socket_mode),
        ("/run/w.sock".into(), 0o770)
    );
    assert_eq!(security.password, Password::parse(b"hunter2"));
}

#[test]
fn port_and_bind_each_keep_the_other_half_of_the_file() {
    let file = Some("node_id = 1\ncluster.start = \"bootstrap\"\nclient.listen = \"192.0.2.1:7\"");
    let moved = with_flags(file, &[("port", "8")]).unwrap();
    assert_eq!((addresses(&moved), moved.peer.listen.port()), ("192.0.2.1:8".into(), 7379));
    assert_eq!(addresses(&with_flags(file, &[("bind", "* -::*")]).unwrap()), "0.0.0.0:7 [::]:7");
    assert_eq!(addresses(&with_flags(file, &[("bind", "fd00::1:2")]).unwrap()), "[fd00::1:2]:7");
    let high = with_flags(None, &[("port", "65000"), ("peer.listen", "9")]).unwrap();
    assert_eq!((high.peer.listen.port(), high.http.listen.port()), (9, 62_000));
}

#[test]
fn flags_that_contradict_each_other_are_refused() {
    for (first, second, agrees) in [
        (("client.listen", "127.0.0.1:1"), ("port", "2"), false),
        (("client.listen", "127.0.0.1:1"), ("port", "1"), true),
        (("client.listen", "0.0.0.0"), ("port", "1"), true),
        (("client.listen", "127.0.0.1:1"), ("bind", "0.0.0.0"), false),
        (("port", "1"), ("port", "2"), false),
        (("backend.memory_max", "1024mb"), ("maxmemory", "1gb"), true),
        (("backend.memory_max", "1g"), ("maxmemory", "1gb"), false),
        (("security.password", "one"), ("requirepass", ""), false),
        (("durability.mode", "os"), ("appendfsync", "always"), false),
    ] {
        let error = with_flags(None, &[first, second]).err().unwrap_or_default();
        let expected = format!("--{} gives another value", second.0);
        assert!(
            if agrees { error.is_empty() } else { error.contains(&expected) },
            "{first:?}: {error}"
        );
    }
}

#[test]
fn other_flags_hold_get_a_note_or_are_refused_with_a_remedy() {
    let notes = |flag| with_flags(None, &[flag]).unwrap().warnings.concat();
    for flag in
        [("appendonly", "yes"), ("daemonize", "no"), ("databases", "1"), ("slaveof", "NO ONE")]
    {
        assert_eq!(notes(flag), "", "{flag:?}");
    }
    for flag in [("save", ""), ("save", "60 1"), ("appendfsync", "everysec"), ("hz", "100")] {
        assert!(notes(flag).starts_with(&format!("flag --{} has no effect: ", flag.0)), "{flag:?}");
    }
    assert!(notes(("maxmemory-samples", "10")).contains("CONFIG SET"));
    assert!(notes(("requirepass", "")).contains("protects nothing"));
    assert!(notes(("requirepass", "x")).contains("WARLOCK_SECURITY_PASSWORD"));
    for (flag, remedy) in [
        (("daemonize", "yes"), "systemd"),
        (("replicaof", "db.test 6379"), "--join"),
        (("rename-command", "FLUSHALL "), "ACL SETUSER"),
        (("sentinel", ""), "needs no Sentinel"),
        (("databases", "17"), "16 databases"),
        (("tls-port", "6380"), "tls-clients required"),
        (("port", "0"), "always has a TCP port"),
        (("port", "db.test:1"), "bind takes the host"),
        (("maxmemory", "512"), "flag --maxmemory: backend.memory_max = \"512\""),
    ] {
        let error = with_flags(None, &[flag]).unwrap_err();
        assert!(error.contains(remedy), "{error}");
    }
    let flags = [("backend.kind", "redis"), ("maxmemory-policy", "volatile-ttl")];
    assert!(with_flags(None, &flags).unwrap_err().contains("evicts nothing"));
}

#[test]
fn every_directive_of_debians_file_is_named() {
    assert!(is_redis_conf(DEBIAN));
    let Translation { toml, differences } = translated(DEBIAN).unwrap();
    assert!(!is_redis_conf(&toml));
    for (name, _) in DEBIAN.lines().filter_map(|line| line.split_once(' ')) {
        assert!(toml.contains(name), "{name} is not in:\n{toml}");
    }
    assert_eq!(differences.len(), 1);
    assert!(differences[0].starts_with("/etc/redis.conf:7: daemonize: "), "{differences:?}");
    assert_eq!(addresses(&saved(DEBIAN)), "127.0.0.1:6379 [::1]:6379");
}

#[test]
fn the_defaults_of_redis_are_spelled_out_and_the_last_directive_counts() {
    let settings = saved("PORT 1\nport 2 # ours\ndir '/a \"b\"'\naclfile users.acl");
    assert_eq!(addresses(&settings), "0.0.0.0:2 [::]:2");
    assert!(settings.security.is_protected);
    assert_eq!(settings.security.users_file, Some("/a \"b\"/users.acl".into()));
    assert_eq!(addresses(&saved("port 0\nbind 192.0.2.1")), "127.0.0.1:6379");
    assert_eq!(addresses(&saved("port 0\ntls-port 7\nbind 192.0.2.1")), "192.0.2.1:7");
}

#[test]
fn a_translation_keeps_the_protection_and_shows_no_password() {
    let hash = Password::parse(b"hunter2").unwrap().hex();
    for (text, password) in [
        ("requirepass hunter2", &b"hunter2"[..]),
        ("requirepass \"hunter2 \\x41\\xff\\\"#\"", b"hunter2 A\xff\"#"),
        ("requirepass 'hunter2\\'\\n'\nmasterauth hunter2\nhunter2", b"hunter2'\\n"),
        ("requirepass hunter2\nuser default on nopass ~* &* +@all", b"hunter2"),
        (&format!("user default on sanitize-payload #{hash} ~* &* +@all"), b"hunter2"),
    ] {
        assert_eq!(saved(text).security.password, Password::parse(password), "{text}");
        assert!(!format!("{:?}", translated(text)).contains("hunter2"), "{text}");
    }
    for text in
        ["user default off", "user default on >hunter2 ~a:* &* +@all", "user app on >hunter2"]
    {
        assert_eq!(saved(text).security.users_file, Some("/etc/redis.acl".into()), "{text}");
        assert!(!format!("{:?}", translated(text)).contains("hunter2"), "{text}");
    }
    for text in ["requirepass \"hunter2", "requirepass hunter2 more", "requirepass hunter2\u{fffd}"]
    {
        let error = translated(text).unwrap_err();
        assert!(
            error.starts_with("/etc/redis.conf:1: requirepass: ") && !error.contains("hunter2")
        );
    }
}

#[test]
fn a_password_that_redis_may_ignore_needs_a_decision() {
    for (users, is_undecided) in [
        ("aclfile /etc/users.acl", true),
        ("user default on >new ~* &* +@all", true),
        ("user default on >old ~* &* +@all", false),
        ("user app on >new", false),
    ] {
        let toml = translated(&format!("requirepass old\n{users}")).unwrap().toml;
        let undecided = toml.split_once("[undecided]").unwrap_or_default().1;
        assert_eq!(undecided.contains("requirepass"), is_undecided, "{toml}");
    }
}

#[test]
fn what_cannot_be_translated_is_located() {
    for (text, expected) in [
        ("port 1\nmaxmemory 512", "/etc/redis.conf:2: backend.memory_max = \"512\": "),
        ("port none", "/etc/redis.conf:1: port: "),
        ("port 26379\nsentinel monitor m db.test 6379 2", "needs no Sentinel"),
    ] {
        let error = translated(text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    let differences = translated("port 1\nno-such thing").unwrap().differences;
    assert_eq!(differences, ["/etc/redis.conf:2: no-such: unknown to Warlock"]);
    let error = with_flags(Some(DEBIAN), &[]).unwrap_err();
    assert!(error.contains("`warlockd check-config w.toml > warlock.toml`"), "{error}");
    assert!(!is_redis_conf("node_id = 1\ndata_dir = \"a\"\nport 6379"));
}

#[test]
fn included_files_count_where_they_are_named_up_to_a_limit() {
    let place = tempfile::tempdir().unwrap();
    fs::create_dir(place.path().join("conf.d")).unwrap();
    for (name, content) in [
        ("conf.d/1.conf", &b"maxclients 1\nport 1"[..]),
        ("conf.d/2.conf", b"\xef\xbb\xbfmaxclients 2\r\n# caf\xe9\r\n"),
        ("conf.d/3.off", b"maxclients 3"),
        ("loop.conf", b"include loop.conf"),
    ] {
        fs::write(place.path().join(name), content).unwrap();
    }
    let read = |text: &str| {
        translate(&place.path().join("r.conf"), text, Includes::Follow).map_err(|it| it.to_string())
    };
    let toml = read("maxclients 9\ninclude conf.d/*.conf\ninclude none/*\nport 5").unwrap().toml;
    let client = with_flags(Some(&toml), &[]).unwrap().client;
    assert_eq!((client.connections_max, client.listen.port()), (2, 5));
    assert!(read("include none.conf").unwrap_err().contains("no such file"));
    assert!(read("include loop.conf").unwrap_err().contains("or a file itself"));
    assert!(read(&"include conf.d/1.conf\n".repeat(INCLUDES_MAX)).is_ok());
    assert!(read(&"include conf.d/1.conf\n".repeat(INCLUDES_MAX + 1)).is_err());
}
