use std::fmt::Write as _;
use std::path::Path;

use warlock_support::reference;

use super::keys::{Kind, Standard};
use super::*;

mod spellings;

const GOOD: &str = r#"
node_id = 2
data_dir = "/data"

[cluster.initial_members]
1 = "one:7379"
2 = "two:7379"
3 = "three:7379"
"#;

fn layers(text: &str) -> Layers {
    Layers { file: Some((PathBuf::from("w.toml"), text.to_owned())), ..Layers::default() }
}

fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// The messages for `text` after the good lines.
fn complaints(text: &str) -> Vec<String> {
    match layers(text).settings() {
        Ok(_) => Vec::new(),
        Err(problems) => problems.0.iter().map(ToString::to_string).collect(),
    }
}

fn complaint(text: &str) -> String {
    let all = complaints(text);
    assert_eq!(all.len(), 1, "{all:?}");
    all[0].clone()
}

fn with(section: &str) -> String {
    format!("{GOOD}\n{section}")
}

#[test]
fn sample_file_shows_the_defaults() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../config/warlock.toml");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, sample()).unwrap();
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), sample(), "run once with UPDATE=1");
}

#[test]
fn sample_file_is_accepted_and_means_the_defaults() {
    let sample = layers(&sample()).settings().unwrap();
    let required = Layers {
        flags: pairs(&[
            ("node_id", "1"),
            ("cluster.initial_members", "1=127.0.0.1:7379, 2=127.0.0.1:7380,3=127.0.0.1:7381"),
            ("security.protected", "on"),
        ]),
        ..Layers::default()
    };
    assert_eq!(sample, required.settings().unwrap());
    assert_eq!(sample.consensus.lease, Span::from_millis(500));
    assert_eq!(sample.consensus.heartbeat, Span::from_millis(100));
    assert_eq!(sample.consensus.clock_error_per_mille, 50);
    assert_eq!(sample.client.request_timeout, Duration::from_millis(3000));
    assert_eq!(sample.client.advertise, "127.0.0.1:6379");
    assert_eq!(sample.peer.advertise, "127.0.0.1:7379");
    assert_eq!(sample.durability, Durability::Fsync);
    assert!(sample.client.workers >= 1);
    assert_eq!(sample.doubts(), Vec::<String>::new());
}

#[test]
fn flag_beats_environment_beats_file_beats_default() {
    let mut layers = layers(&with("[log]\nlevel = \"warn\"\n"));
    assert_eq!(layers.settings().unwrap().log.level, LogLevel::Warn);
    layers.environment = pairs(&[("WARLOCK_LOG_LEVEL", "debug"), ("PATH", "x")]);
    assert_eq!(layers.settings().unwrap().log.level, LogLevel::Debug);
    layers.flags = pairs(&[("log.level", "error")]);
    assert_eq!(layers.settings().unwrap().log.level, LogLevel::Error);
}

#[test]
fn every_key_can_be_given_in_every_layer() {
    for key in keys() {
        let (Standard::Default(toml) | Standard::Required(toml)) = key.standard;
        let is_members = matches!(key.kind, Kind::Members);
        let word = if is_members { "1=a:1" } else { toml.trim_matches('"') }.to_owned();
        let required =
            pairs(&[("WARLOCK_NODE_ID", "1"), ("WARLOCK_CLUSTER_INITIAL_MEMBERS", "1=a:1")]);
        let by_flag = Layers {
            environment: required.clone(),
            flags: pairs(&[(key.flag(), &word)]),
            ..Layers::default()
        };
        let mut environment = required;
        environment.push((key.variable(), word));
        let by_environment = Layers { environment, ..Layers::default() };
        assert_eq!(by_flag.settings().unwrap(), by_environment.settings().unwrap(), "{}", key.path);
    }
}

#[test]
fn wrong_value_is_named_with_key_place_and_what_is_allowed() {
    assert_eq!(
        complaint(&with("[consensus]\nlease_ms = 5")),
        "w.toml:11: consensus.lease_ms = 5: must be a time from 50 to 60000 milliseconds; for \
         seconds, write 5s"
    );
    assert_eq!(
        complaint(&with("[log]\nlevel = \"loud\"")),
        "w.toml:11: log.level = \"loud\": must be one of \"error\", \"warn\", \"info\", \
         \"debug\", \"trace\""
    );
    assert_eq!(
        complaint(&with("[log]\nlevel = \"INFOS\"")),
        "w.toml:11: log.level = \"INFOS\": must be one of \"error\", \"warn\", \"info\", \
         \"debug\", \"trace\"; did you mean \"info\"?"
    );
    assert_eq!(
        complaint(&with("[client]\nlisten = \"localhost:65536\"")),
        "w.toml:11: client.listen = \"localhost:65536\": must have a port from 1 to 65535"
    );
    assert_eq!(
        complaint(&with("[client]\nworkers = true")),
        "w.toml:11: client.workers = true: must be a whole number from 0 to 64"
    );
    assert_eq!(
        complaint(&with("[consensus]\nclock_error_max = 0.2")),
        "w.toml:11: consensus.clock_error_max = 0.2: must be a fraction from 0 to 0.199"
    );
    assert_eq!(
        complaint(&with("[backend]\nkind = \"tape\"")),
        "w.toml:11: backend.kind = \"tape\": must be one of \"memory\", \"ordered\", \"disk\", \
         \"redis\""
    );
}

#[test]
fn numbers_are_taken_at_the_limit_and_refused_beyond() {
    for (key, inside, outside) in [
        ("client.connections_max", "1", "0"),
        ("client.connections_max", "1000000", "1000001"),
        ("client.request_bytes_max", "134_217_728", "134217729"),
        ("client.request_timeout_ms", "100", "99"),
        ("client.workers", "64", "65"),
        ("consensus.clock_error_max", "0.199", "0.2"),
        ("consensus.clock_error_max", "0", "-0.001"),
        ("wal.segment_bytes", "1048576", "1048575"),
        ("node_id", "2", "65536"),
        ("node_id", "2", "-2"),
        ("node_id", "2", "18446744073709551617"),
    ] {
        let mut layers = layers(GOOD);
        layers.flags = pairs(&[(key, inside)]);
        assert!(layers.settings().is_ok(), "{key} {inside}");
        layers.flags = pairs(&[(key, outside)]);
        let problems = layers.settings().unwrap_err().to_string();
        let start = format!("flag --{key}: {key} = \"{outside}\": must be");
        assert!(problems.starts_with(&start), "{problems}");
    }
}

#[test]
fn unknown_names_come_with_a_guess() {
    assert_eq!(
        complaint(&with("[client]\nlisen = 1")),
        "w.toml:11: client.lisen: there is no such setting; did you mean \"client.listen\"?"
    );
    assert_eq!(
        complaint(&with("[clinet]\nlisten = 1")),
        "w.toml:10: clinet: there is no such setting; did you mean \"client\"?"
    );
    assert_eq!(
        complaint(&with("[durability]\nsegment_bytes = 1")),
        "w.toml:11: durability.segment_bytes: there is no such setting; did you mean \
         wal.segment_bytes?"
    );
    assert_eq!(
        complaint(&with("[sentinel]\nquorum = 2")),
        "w.toml:10: sentinel: there is no such setting"
    );
    assert_eq!(
        complaint(&format!("log = \"debug\"\n{GOOD}")),
        "w.toml:1: log = \"debug\": is a section: write [log] and its keys below"
    );
    let mut layers = layers(GOOD);
    layers.environment = pairs(&[("WARLOCK_LOG_LEVLE", "debug"), ("WARLOCK_SERVICE_HOST", "x")]);
    assert_eq!(
        layers.settings().unwrap_err().to_string(),
        "environment WARLOCK_LOG_LEVLE: value \"debug\": no setting has this variable; did you \
         mean \"WARLOCK_LOG_LEVEL\"?"
    );
}

#[test]
fn odd_names_and_values_are_shown_in_one_line() {
    for (text, message) in [
        (format!("\"a\\nb\" = 1\n{GOOD}"), "w.toml:1: \"a\\nb\": there is no such setting"),
        (format!("\"\" = 1\n{GOOD}"), "w.toml:1: \"\": there is no such setting"),
        (with("[\"\"]\nnode_id = 3"), "w.toml:10: \"\": there is no such setting"),
        (
            // The parser takes it for an integer.
            GOOD.replace("node_id = 2", "node_id = 1_a\x01"),
            "w.toml:2: node_id = 1a\\x01: must be a whole number from 1 to 65535; this value is a \
             count, which takes no unit",
        ),
    ] {
        assert_eq!(complaint(&text), message);
    }
    let flags = pairs(&[("a\tb", "1")]);
    let problems = Layers { flags, ..layers(GOOD) }.settings().unwrap_err();
    let message = "flag --a\\tb: \"a\\tb\": there is no such setting";
    assert_eq!(problems.to_string(), message);
}

#[test]
fn missing_keys_are_taught() {
    let all = complaints("");
    assert_eq!(all.len(), 2, "{all:?}");
    assert_eq!(
        all[0],
        "node_id: missing: give it in the file (like 1), as --node_id or as WARLOCK_NODE_ID. Id of \
         this node, 1 to 65535. A joining node gets another id if this one was ever used."
    );
    assert!(all[1].starts_with("cluster.initial_members: missing: "), "{all:?}");
    assert!(complaint("node_id = 1\ncluster.start = \"bootstrp\"").contains("did you mean"));
}

#[test]
fn a_node_that_knows_its_cluster_needs_no_members() {
    let mut asked = PathBuf::new();
    let settings = layers("node_id = 4\ndata_dir = \"here\"").settings_over(|path| {
        path.clone_into(&mut asked);
        true
    });
    assert_eq!(settings.unwrap().cluster.initial_members.len(), 0);
    assert_eq!(asked, Path::new("here"));
    let of_others = GOOD.replace("node_id = 2", "node_id = 4");
    assert!(layers(&of_others).settings_over(|_| true).is_ok());
    let refused = layers(&of_others).settings_over(|_| false).unwrap_err().to_string();
    assert!(refused.contains("is not in cluster.initial_members"), "{refused}");
}

#[test]
fn text_that_is_not_toml_is_located() {
    let text = complaint("node_id = 1\ndata_dir = \n");
    assert!(text.starts_with("w.toml:2: not TOML: "), "{text}");
    let text = complaints(&format!("{GOOD}\n2 = \"again:1\""));
    assert!(text[0].starts_with("w.toml:10: not TOML: duplicate key"), "{text:?}");
}

#[test]
fn text_without_quotes_is_shown_with_them() {
    for (line, shown) in [
        ("level = info", "level = \"info\""),
        ("level = info # much", "level = \"info\""),
        ("listen = 10.0.0.1:6379", "listen = \"10.0.0.1:6379\""),
        ("data_dir = /var/lib/warlock", "data_dir = \"/var/lib/warlock\""),
        ("le\u{3}vel = *", "le\\x03vel = \"*\""),
    ] {
        let expected = format!("w.toml:11: not TOML: put the text in quotes: {shown}");
        assert_eq!(complaints(&with(&format!("[log]\n{line}\nworkers = 1")))[0], expected);
    }
    let text = complaint(&with("[wal]\nsegment_bytes = 64MB"));
    assert!(text.contains("in quotes: segment_bytes = \"64MB\""), "{text}");
}

#[test]
fn members_are_checked_one_by_one() {
    let of =
        |members: &str| complaint(&format!("node_id = 1\n[cluster.initial_members]\n{members}"));
    assert!(of("1 = \"a\"").contains("member 1 has the address \"a\": must be \"host:port\""));
    assert!(of("1 = \"a:0\"").contains("port from 1 to 65535"));
    assert!(of("1 = \"a:70000\"").contains("port from 1 to 65535"));
    assert!(of("1 = \"0.0.0.0:7000\"").contains("member 1 has the address"));
    assert!(of("1 = 7000").contains("member 1 has the address 7000"));
    assert!(of("0 = \"a:1\"").contains("member \"0\" is not a node id"));
    assert!(of("one = \"a:1\"").contains("member \"one\" is not a node id"));
    assert!(of("").contains("has 0 members"));
    assert!(of("1 = \"[::1]:7000\"\n2 = \"[::1]:7000\"").contains("n1 and n2 have the same"));
    assert!(of("1 = \"a:1\"\n2 = \"b\"\n3 = \"c:1\"").starts_with("w.toml:4: "));
    assert!(of("1 = \"a:1\"\n2 = \"b:1\"\n3 = \"a:1\"").starts_with("w.toml:5: "));
    let many =
        |count: u16| (1..=count).map(|id| format!("{id} = \"a:{id}\"\n")).collect::<String>();
    assert!(of(&many(8)).contains("has 8 members: must be 1 to 7"));
    let seven = format!("node_id = 1\n[cluster.initial_members]\n{}", many(7));
    assert_eq!(complaints(&seven), Vec::<String>::new());
}

#[test]
fn values_that_do_not_fit_together_are_refused() {
    assert_eq!(
        complaint(&GOOD.replace("node_id = 2", "node_id = 4")),
        "w.toml:2: node_id = 4: is not in cluster.initial_members, which has 1, 2, 3"
    );
    assert_eq!(
        complaint(&with("[consensus]\nlease_ms = 200")),
        "default: consensus.heartbeat_ms = 100: must be at most 50, a quarter of \
         consensus.lease_ms = 200"
    );
    assert_eq!(
        complaints(&with("[consensus]\nlease_ms = 400\nheartbeat_ms = 100")),
        Vec::<String>::new()
    );
    assert_eq!(
        complaint(&with("[http]\nlisten = \"0.0.0.0:6379\"")),
        "w.toml:11: http.listen = \"0.0.0.0:6379\": client.listen already takes that address: \
         choose another port"
    );
    assert_eq!(
        complaint(&with("[peer]\nadvertise = \"three:7379\"")),
        "w.toml:11: peer.advertise = \"three:7379\": cluster.initial_members says \"two:7379\" \
         for this node: make them the same"
    );
    let text = complaint(&with("[wal]\nsegment_bytes = 10485760\nsnapshot_after_bytes = 10485759"));
    assert!(text.contains("must be at least wal.segment_bytes = 10485760"), "{text}");
}

#[test]
fn all_problems_are_reported_at_once() {
    let all = complaints(&with("[client]\nworkers = -1\nport = 1\n[log]\nlevel = 3"));
    assert_eq!(all.len(), 3, "{all:?}");
}

#[test]
fn doubtful_settings_are_accepted_with_a_word_of_warning() {
    let doubts = |text: &str| layers(text).settings().unwrap().doubts().join("\n");
    assert!(doubts(GOOD).contains("peer.listen = 127.0.0.1:7379"), "{}", doubts(GOOD));
    let alone = "node_id = 1\n[cluster]\nstart = \"bootstrap\"\n[cluster.initial_members]\n";
    assert!(complaint(&format!("{alone}1 = \"a:1\"\n2 = \"b:1\"")).contains("names others"));
    assert!(complaints(&format!("{alone}1 = \"a:1\"")).is_empty());
    let single = "node_id = 1\ncluster.initial_members.1 = \"a:1\"\ndurability.mode = \"memory\"";
    assert!(doubts(single).contains("one node survives no failure"));
    assert!(doubts(single).contains("durability.mode = \"memory\""));
    assert!(doubts(single).contains("look for this node at a:1"), "{}", doubts(single));
    let two = "node_id = 1\ncluster.initial_members = {1 = \"a:1\", 2 = \"b:1\"}\n\
               client.listen = \"0.0.0.0:6379\"";
    assert!(doubts(two).contains("2 nodes survive as many failures as 1"));
    assert!(doubts(two).contains("client.advertise is empty"));
    let own = "node_id = 1\ncluster.initial_members = {1 = \"a:1\", 2 = \"127.0.0.1:1\"}";
    assert!(doubts(own).contains("peer.listen = 127.0.0.1:7379"), "{}", doubts(own));
    assert!(doubts(own).contains("has n2 at 127.0.0.1:1, a loopback address"));
}

#[test]
fn unreadable_file_is_named() {
    let missing = Layers::default().read_file(Path::new("no/such.toml")).unwrap_err();
    let text = missing.to_string();
    assert!(text.starts_with("no/such.toml: cannot read the settings file: "), "{text}");
}

#[test]
fn a_node_of_which_nothing_is_said_stands_alone_where_its_user_may_write() {
    let with = |environment: &[(&str, &str)], flags: &[(&str, &str)]| {
        let owned = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
        };
        let mut layers =
            Layers { environment: owned(environment), flags: owned(flags), ..Layers::default() };
        layers.stand_alone();
        layers.settings()
    };
    let alone = with(&[("HOME", "/users/me")], &[]).unwrap();
    assert_eq!(alone.data_dir, Path::new("/users/me/.local/share/warlock"));
    assert_eq!((alone.node_id.number(), alone.cluster.start), (1, ClusterStart::Bootstrap));
    let moved = with(&[("HOME", "/users/me"), ("XDG_DATA_HOME", "/data")], &[]).unwrap();
    assert_eq!(moved.data_dir, Path::new("/data/warlock"));
    let placed = with(&[("WARLOCK_DATA_DIR", "/own")], &[("client.listen", "127.0.0.1:1")]);
    assert_eq!(placed.unwrap().data_dir, Path::new("/own"));
    let joining = with(
        &[("HOME", "/users/me")],
        &[("cluster.start", "join"), ("cluster.join", "10.0.0.1:7379")],
    )
    .unwrap();
    assert!(matches!(joining.cluster.start, ClusterStart::Join { .. }), "{joining:?}");
    // Whoever says a part of it means a certain cluster.
    assert!(with(&[], &[("node_id", "2")]).is_err());
}

#[test]
fn the_variables_of_warlock_admin_are_left_alone() {
    let mut layers = layers(GOOD);
    let names = ["WARLOCK_ADDR", "WARLOCK_CREDENTIALS"];
    layers.environment = pairs(&names.map(|name| (name, "x")));
    assert_eq!(layers.settings().unwrap().warnings, [""; 0]);
}

#[test]
fn an_unknown_variable_is_named_without_its_value() {
    let mut layers = layers(GOOD);
    layers.environment = pairs(&[("WARLOCK_PASSWORD", "secret"), ("warlock_log_level", "debug")]);
    assert_eq!(
        layers.settings().unwrap().warnings,
        [
            "environment WARLOCK_PASSWORD is ignored: no setting has this variable",
            "environment warlock_log_level is ignored: no setting has this variable; did you mean \
             \"WARLOCK_LOG_LEVEL\"?",
        ]
    );
}

#[test]
fn a_data_directory_is_expanded_or_doubted() {
    let mut layers = layers(GOOD);
    layers.environment = pairs(&[("HOME", "/users/me"), ("WARLOCK_DATA_DIR", "~/warlock")]);
    assert_eq!(layers.settings().unwrap().data_dir, Path::new("/users/me/warlock"));
    layers.flags = pairs(&[("data_dir", "data")]);
    assert!(layers.settings().unwrap().doubts()[0].starts_with("data_dir = \"data\" is relative"));
}

#[test]
fn variables_of_kubernetes_services_are_not_typos() {
    let url = "tcp://10.0.0.1:6379";
    let suffixes = [
        ("SERVICE_HOST", "10.0.0.1"),
        ("SERVICE_PORT", "6379"),
        ("SERVICE_PORT_RESP", "6379"),
        ("PORT", url),
        ("PORT", "udp://[fd00::1]:53"),
        ("PORT_6379_TCP", url),
        ("PORT_6379_TCP_PROTO", "tcp"),
        ("PORT_6379_TCP_PORT", "6379"),
        ("PORT_53_UDP_ADDR", "10.0.0.1"),
    ];
    let mut layers = layers(GOOD);
    let plain = layers.settings().unwrap();
    // The names that come closest to a setting start with a part of it.
    for variable in keys().iter().map(Key::variable) {
        for (end, _) in variable.match_indices('_') {
            let variables = suffixes.map(|(suffix, value)| {
                (format!("{}_{suffix}", &variable[..end]), value.to_owned())
            });
            layers.environment = variables.into();
            assert_eq!(layers.settings().as_ref(), Ok(&plain), "{variable}");
        }
    }
    for typo in [("WARLOCK_CLIENT_PORT", "6380"), ("WARLOCK_CLIENT_LISTN", url)] {
        layers.environment = pairs(&[typo]);
        assert!(layers.settings().unwrap_err().to_string().contains("did you mean"), "{typo:?}");
    }
}

#[test]
fn a_certificate_and_its_key_come_together() {
    assert_eq!(
        complaint(&with("[tls]\ncert_file = \"a.pem\"")),
        "w.toml:11: tls.cert_file = \"a.pem\": also set tls.key_file, the file with its private key"
    );
    for alone in ["key_file", "peer_ca_file"] {
        let text = complaint(&with(&format!("[tls]\n{alone} = \"a.pem\"")));
        assert!(text.contains("also set tls.cert_file"), "{text}");
    }
}

#[test]
fn every_file_may_be_in_the_home_directory() {
    let mut layers = layers(GOOD);
    layers.environment = pairs(&[("HOME", "/users/me")]);
    let files = keys().iter().filter(|key| matches!(key.kind, Kind::File));
    layers.flags = files.map(|key| (key.path.to_owned(), format!("~/{}", key.path))).collect();
    layers.flags.extend(pairs(&[("tls.etcd_ca_user", "app")]));
    let Settings { cluster, security, tls, audit, .. } = layers.settings().unwrap();
    let own = tls.own.unwrap();
    for (path, file) in [
        ("cluster.token_file", cluster.token_file),
        ("security.users_file", security.users_file),
        ("tls.cert_file", Some(own.cert_file)),
        ("tls.key_file", Some(own.key_file)),
        ("tls.ca_file", tls.ca_file),
        ("tls.etcd_ca_file", tls.etcd_ca_file),
        ("tls.peer_ca_file", tls.peer_ca_file),
        ("audit.file", audit.file),
    ] {
        assert_eq!(file, Some(Path::new("/users/me").join(path)));
    }
}

#[test]
fn certificate_names_are_a_text_or_an_array() {
    let file = |names: &str| with(&format!("[tls]\nnames = {names}"));
    let names = |given: &str| layers(&file(given)).settings().unwrap().tls.names;
    assert_eq!(names(r#""db.test, *.db.test,::1""#), ["db.test", "*.db.test", "::1"]);
    assert_eq!(names(r#"["db.test", "192.0.2.1"]"#), ["db.test", "192.0.2.1"]);
    assert!(names("[]").is_empty());
    assert!(complaint(&file(r#""db.test:6379""#)).ends_with("without a port"));
    assert!(complaint(&file("[1]")).ends_with("in quotes"));
    let many = |count| format!("{:?}", vec!["db.test"; count]);
    assert_eq!(names(&many(value::HOSTS_MAX)).len(), value::HOSTS_MAX);
    assert!(complaint(&file(&many(value::HOSTS_MAX + 1))).ends_with("at most 64 names"));
}

const REFERENCE_HEAD: &str = "\
# Settings

Each setting can be given in three ways. A flag overrides a variable, which overrides the file.

| where | form | example |
|---|---|---|
| flag | `--KEY VALUE` | `--client.listen 0.0.0.0:6379` |
| environment variable | see the tables below | `WARLOCK_CLIENT_LISTEN=0.0.0.0:6379` |
| TOML file (`--config`) | key in a section | `listen = \"0.0.0.0:6379\"` under `[client]` |

`warlockd check-config FILE` validates a file. A node reads its settings when it starts; see
[Change settings](../operating/membership.md#change-settings). It also takes the
[flags of `redis-server`](../operating/import.md#convert-the-configuration).

A path may start with `~` or `$HOME`. No other variable is expanded. A node logs a warning for each
unknown variable that starts with `WARLOCK_`, and refuses to start if the name is a likely typo.

This page is generated from the program. Do not edit it; run
`UPDATE=1 cargo test --package warlock-settings reference`.

## Spelling

In keys and flags, letter case does not matter, and `-` is the same as `_`. Any value may be in
quotes. Except in paths, passwords and other free text, surrounding blanks are dropped.

| type | forms |
|---|---|
| size | Bytes, or with a unit in any case. As in Redis, `k`, `m`, `g` and `t` are powers of 1000, \
and `kb`, `mb`, `gb` and `tb` powers of 1024, like `KiB` and `Ki`: `512mb`, `1.5 GB`. |
| time | The unit in the key's name, or `us`, `ms`, `s`, `m`, `h` or `d`: `500ms`, `5s`, `1m30s`. |
| integer, fraction | `10000`, `10_000` or `10k`; `0.05` or `5%`. A comma is refused as ambiguous. |
| word | Any case. `on` and `off` may be `yes` and `no`, `true` and `false`, or `1` and `0`. |
| address to listen on | `10.0.0.1:6379`, `[::1]:6379`, or a name that resolves, such as \
`localhost:6379`; IPv4 is preferred. `:6379` and `*:6379` mean every IPv4 interface. A port or \
host alone keeps the other half of the value that it overrides. |
| several of them | Only for `client.listen`: up to 16, as an array or with commas. One with a \
leading `-` is skipped if the machine lacks it. |
| address to connect to | `HOST:PORT`. A client address may be a `redis://` URL without a login. |

A `backend.memory_max` of 1 KiB or less is refused, and a number below a million without a unit gets
a warning.
";

/// A size with a binary unit, if it is a multiple of one.
fn size(bytes: u64) -> Option<String> {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    let (shift, unit) =
        units.iter().find(|(shift, _)| bytes > 0 && bytes.trailing_zeros() >= *shift)?;
    Some(format!("{} {unit}", bytes >> shift))
}

fn type_of(key: &Key) -> String {
    let number = |number: u64| size(number).unwrap_or_else(|| number.to_string());
    match key.kind {
        Kind::Size(min, max) => format!("size, {} to {}", number(min), number(max)),
        Kind::Time(min, max, unit) => format!("time, {min} to {max} {}", unit.name()),
        Kind::Number(min, max) => format!("integer, {min} to {max}"),
        Kind::Ratio(_) => "fraction".to_owned(),
        Kind::Name => "1 to 64 letters, digits, `.`, `_` or `-`".to_owned(),
        Kind::Path | Kind::File => "path".to_owned(),
        Kind::Mode => "permissions in octal".to_owned(),
        Kind::Switch => "`true`, `false`".to_owned(),
        Kind::Origins => format!("up to {} origins, as text or an array", value::HOSTS_MAX),
        Kind::Hosts | Kind::Sites => {
            format!("up to {} names, as text or an array", value::HOSTS_MAX)
        }
        Kind::Text | Kind::Password => "text".to_owned(),
        Kind::Preset(name) => format!("a value of `{name}`"),
        Kind::Listen(_) | Kind::Advertise(_) => format!("`{}`", key.value_name()),
        Kind::Server => "`HOST:PORT` or absolute path".to_owned(),
        Kind::Choice(words) => format!("`{}`", words.join("`, `")),
        Kind::Members => {
            format!("table of `ID = \"HOST:PORT\"`; as a flag, `{}`", key.value_name())
        }
    }
}

#[test]
fn settings_reference_is_current() {
    let mut page = REFERENCE_HEAD.to_owned();
    for section in keys().chunk_by(|one, next| one.section() == next.section()) {
        let title = Some(section[0].section()).filter(|it| !it.is_empty());
        page += &format!("\n## {}\n\n", title.map_or("Top level".into(), |it| format!("`[{it}]`")));
        page += "| key, flag and variable | type | default | description |\n|---|---|---|---|\n";
        for key in section {
            let default = match key.standard {
                Standard::Default("\"\"") => "empty".to_owned(),
                Standard::Default(value) => {
                    let size = value.parse().ok().and_then(size).map(|it| format!(" ({it})"));
                    format!("`{}`{}", value.trim_matches('"'), size.unwrap_or_default())
                }
                Standard::Required(_) => "none".to_owned(),
            };
            let names = format!("`{}`<br>`--{}`<br>`{}`", key.name(), key.flag(), key.variable());
            let description = reference::cell(key.comment);
            page += &format!("| {names} | {} | {default} | {description} |\n", type_of(key));
        }
    }
    reference::check("settings.md", &page);
}

/// The text of `config/warlock.toml`: every key with its default and one comment.
fn sample() -> String {
    let mut text = String::from(
        "# Settings of one warlockd. Every key is shown with its default, except node_id and\n\
         # cluster.initial_members, which have none.\n\
         # A flag (--client.listen VALUE) overrides a variable (WARLOCK_CLIENT_LISTEN), which\n\
         # overrides this file. Check a file with `warlockd check-config FILE`.\n\n",
    );
    let mut section = "";
    for key in keys() {
        if key.section() != section && !matches!(key.kind, Kind::Members) {
            section = key.section();
            let _ = write!(text, "\n[{section}]\n");
        }
        let (Standard::Default(value) | Standard::Required(value)) = key.standard;
        let _ = if matches!(key.kind, Kind::Members) {
            write!(text, "\n# {}\n[{}]\n{value}\n", key.comment, key.path)
        } else {
            write!(text, "# {}\n{} = {value}\n", key.comment, key.name())
        };
    }
    text
}

#[test]
fn a_unix_socket_has_an_octal_mode_and_a_short_path() {
    let client = |line: &str| layers(&with(&format!("[client]\n{line}"))).settings();
    for given in ["770", "\"770\"", "\"0770\"", "0o770"] {
        let settings = client(&format!("unix_socket_mode = {given}")).unwrap();
        assert_eq!(settings.client.unix_socket_mode, 0o770, "{given}");
    }
    for given in ["780", "1777", "\"rwx\""] {
        assert!(client(&format!("unix_socket_mode = {given}")).is_err(), "{given}");
    }
    let path = |length: usize| client(&format!("unix_socket = \"/{}\"", "x".repeat(length - 1)));
    assert!(path(107).is_ok());
    assert!(path(108).unwrap_err().to_string().contains("has 108 bytes"));
}

#[test]
fn memory_limits_are_compared_with_that_of_the_process() {
    let excess = |text: &str| {
        let layers = Layers { file: Some(("w.toml".into(), text.to_owned())), ..Layers::default() };
        layers.memory_excess(1 << 30, "MemoryMax=").unwrap_or_default()
    };
    assert_eq!(excess(""), "");
    assert_eq!(excess("backend.memory_max = 1073741823"), "");
    assert!(excess("backend.memory_max = '1gb'").starts_with("backend.memory_max = 1073741824 "));
    assert!(excess("backend.memory_max = '600mb'\nclient.memory_max = '600mb'").contains("plus"));
    assert_eq!(excess("backend = { kind = 'disk', memory_max = '9gb' }"), "");
    assert!(excess("backend = { kind = 'disk', cache_max = '2gb' }").contains("cache_max"));
}
