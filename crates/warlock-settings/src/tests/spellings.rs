//! Every spelling that is not ambiguous means the same in the file, in a variable and in a flag.

use std::io;
use std::net::IpAddr;

use super::*;
use crate::address::LISTEN_MAX;
use crate::keys::variable_of;
use crate::text::FILE_LENGTH_MAX;

fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    match host {
        "db.test" => Ok(vec![[0x2001, 0xdb8, 0, 0, 0, 0, 0, 7_u16].into(), [192, 0, 2, 7].into()]),
        _ => Err(io::Error::other("no such name")),
    }
}

/// The outcome of a value, which must be the same in each layer.
fn given(path: &str, value: &str) -> Result<Settings, String> {
    let file = "node_id = 2\ncluster.initial_members = {1 = \"one:7379\", 2 = \"two:7379\"}";
    let base = || Layers { resolver: Some(resolve), ..layers(file) };
    let outcomes = [
        Layers { file: layers(&format!("{path} = {value:?}\n{file}")).file, ..base() },
        Layers { environment: pairs(&[(&variable_of(path), value)]), ..base() },
        Layers { flags: pairs(&[(path, value)]), ..base() },
    ];
    let outcomes = outcomes.map(|layers| match layers.settings() {
        Ok(settings) => Ok(Settings { warnings: Vec::new(), ..settings }),
        Err(problems) => Err(problems.0[0].complaint.clone()),
    });
    assert!(outcomes.iter().all(|it| *it == outcomes[0]), "{path} = {value}: {outcomes:?}");
    outcomes[0].clone()
}

#[test]
fn other_spellings_mean_the_plain_one() {
    for (path, plain, others) in [
        ("backend.memory_max", "1073741824", &["1gb", " 1 GB ", "1024MiB", "1Gi", "'1gb'"][..]),
        ("backend.memory_max", "1500000000", &["1.5g", "1_500_000_000", "1.5e+09"]),
        ("wal.segment_bytes", "16777216", &["16mb", "16 MB"]),
        ("client.request_timeout_ms", "120000", &["2m", "120s", "120000ms", "1m60s"]),
        ("consensus.lease_ms", "1500", &["1.5s", "1500000us"]),
        ("client.polling_us", "1000", &["1ms", "1000us", "1_000"]),
        ("client.connections_max", "5000", &[" 5000 ", "5_000", "5k", "\"5000\"", "5000.0"]),
        ("consensus.clock_error_max", "0.07", &[".07", " 0.070", "7%", "7e-2"]),
        ("log.level", "warn", &["WARN", " Warn ", "warning"]),
        ("security.protected", "on", &["ON", "yes", "True", "1"]),
        ("security.protected", "off", &["no", "FALSE", "0"]),
        ("cluster.eviction", "volatile-ttl", &["Volatile-TTL", "volatile_ttl"]),
        ("client.listen", "127.0.0.1:6380", &["localhost:6380", "LOCALHOST:6380", "6380"]),
        ("client.listen", "127.0.0.1:6380", &["redis://localhost:6380/0", "tcp://127.0.0.1:6380"]),
        ("client.listen", "0.0.0.0:6379", &[":6379", "*:6379", "0.0.0.0", "*, 127.0.0.1"]),
        ("client.listen", "[::]:6379", &["::", "[::]", ":::6379"]),
        ("client.listen", "192.0.2.7:6379", &["db.test:6379", "db.test"]),
        ("http.listen", "127.0.0.1:80", &["http://localhost:80/", "80"]),
        ("client.advertise", "db.test:6379", &["redis://db.test", "rediss://db.test:6379/0"]),
        ("client.advertise", "[::1]:6379", &["redis://[::1]", " [::1]:6379"]),
        ("backend.address", "/run/redis.sock", &["unix:///run/redis.sock"]),
        ("backend.address", "db.test:6380", &["redis://db.test:6380"]),
    ] {
        let expected = given(path, plain).unwrap();
        for other in others {
            assert_eq!(given(path, other).as_ref(), Ok(&expected), "{path} = {other}");
        }
    }
}

#[test]
fn what_is_ambiguous_or_wrong_is_refused_with_its_cause() {
    for (path, value, cause) in [
        ("backend.memory_max", "512", "is bytes; did you mean 512mb?"),
        ("backend.memory_max", "1024", "did you mean 1024mb?"),
        ("backend.memory_max", "1kb", "leaves no room for data: write a larger size"),
        ("backend.cache_max", "512", "did you mean 512mb?"),
        ("backend.memory_max", "1,5gb", "write 1500 or 1.5"),
        ("backend.memory_max", "5s", "use kb, mb or gb"),
        ("client.request_timeout_ms", "5", "for seconds, write 5s"),
        ("client.request_timeout_ms", "1gb", "use us, ms, s"),
        ("client.idle_timeout_ms", "500us", "without a part of one"),
        ("client.connections_max", "5s", "takes no unit"),
        ("consensus.clock_error_max", "0,05", "no comma"),
        ("cluster.eviction", "allkeys", "is no maxmemory-policy"),
        ("client.listen", "::1:6379", "write \"[::1]:6379\" if 6379 is the port"),
        ("client.listen", "10.0.1:6379", "neither an IP address nor a host name"),
        ("client.listen", "other.test:6379", "does not resolve (no such name)"),
        ("client.listen", "localhost:0", "port from 1 to 65535"),
        ("client.listen", "-1", "port from 1 to 65535"),
        ("client.listen", "/run/w.sock", "client.unix_socket"),
        ("client.listen", "rediss://localhost", "both plain and TLS"),
        ("peer.listen", "127.0.0.1, 192.0.2.1", "must be one address"),
        ("client.advertise", "db.test", "add the port"),
        ("client.advertise", ":6379", "that others can connect to"),
        ("client.advertise", "redis://db.test/3", "without a database"),
        ("peer.advertise", "redis://two:7379", "is a client address"),
        ("backend.address", "redis://:secret@db.test", "backend.password_file"),
    ] {
        let complaint = given(path, value).unwrap_err();
        assert!(complaint.contains(cause), "{path} = {value}: {complaint}");
    }
}

#[test]
fn a_small_limit_that_a_release_could_use_gets_a_warning() {
    for path in ["backend.memory_max", "client.memory_max"] {
        let warnings = |value| {
            let layers = Layers { flags: pairs(&[(path, value)]), ..layers(GOOD) };
            layers.settings().unwrap().warnings.concat()
        };
        assert!(warnings("1025").ends_with("did you mean 1025mb?"));
        assert_eq!([warnings("4kb"), warnings("1000000"), warnings("0")], [""; 3]);
    }
}

#[test]
fn keys_and_values_of_toml_may_have_any_form() {
    let plain = with("[client]\nconnections_max = 16\nlisten = \"127.0.0.1:7000\"");
    let plain = format!("security.protected = \"on\"\n{plain}");
    let other = "Node-Id = \"2\"\ndata-dir = \"/data\"\nsecurity.protected = true\n\
                 cluster.initial-members = \"n1 = one:7379, 2=two:7379,3=three:7379,\"\n\
                 [CLIENT]\nconnections-max = 0x10\nlisten = 7000";
    assert_eq!(layers(other).settings(), layers(&plain).settings());
    assert!(complaint(&format!("node-id = 2\n{GOOD}")).ends_with("in two spellings"));
}

#[test]
fn clients_may_have_several_addresses() {
    let client = given("client.listen", "127.0.0.1 -::1,192.0.2.1 192.0.2.1").unwrap().client;
    assert_eq!(client.advertise, "192.0.2.1:6379");
    let further = client.listen_further.iter().map(|it| (it.address.to_string(), it.is_optional));
    assert!(further.eq([("127.0.0.1:6379".to_owned(), false), ("[::1]:6379".to_owned(), true)]));
    assert!(given("client.listen", "192.0.2.1:1 127.0.0.1:7379").unwrap_err().contains("takes"));
    let many = |count| (1..=count).map(|port| format!("127.0.0.1:{port} ")).collect::<String>();
    assert!(given("client.listen", &many(LISTEN_MAX)).is_ok());
    assert!(given("client.listen", &many(LISTEN_MAX + 1)).unwrap_err().contains("at most 16"));
}

#[test]
fn no_message_shows_a_password() {
    let in_file = [
        "security.password = hunter2",
        "security.pasword = hunter2",
        "security.password = [\"hunter2\"]",
        "client.advertise = \"redis://me:hunter2@db.test\"",
        "backend.address = redis://db.test?password=hunter2",
        "[cluster.initial_members.security]\npassword = \"hunter2\"",
    ];
    let in_file = in_file.map(|line| layers(&format!("node_id = 1\n{line}")));
    let names = ["WARLOCK_SECURITY_PASSWROD", "WARLOCK_SECURITY_PASWORD", "WARLOCK_PASSWORD"];
    let environment = pairs(&names.map(|name| (name, "hunter2")));
    let flags = pairs(&[("security.password", "hunter2"), ("requirepass", "hunter2!")]);
    let others = [Layers { environment, ..layers(GOOD) }, Layers { flags, ..layers(GOOD) }];
    for layers in in_file.into_iter().chain(others) {
        let text = layers.settings().unwrap_err().to_string();
        assert!(!text.contains("hunter2"), "{text}");
    }
    let settings = given("security.password", "hunter2").unwrap();
    let hashed = settings.security.password.unwrap().hashed();
    assert_eq!(given("security.password", &hashed).as_ref(), Ok(&settings));
    assert!(!format!("{settings:?}").contains(&hashed[7..]));
}

#[test]
fn a_file_may_be_saved_by_any_editor_up_to_a_limit() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        let mut layers = Layers::default();
        layers.read_file(file.path()).and_then(|()| layers.settings())
    };
    let marked = format!("\u{feff}{}", GOOD.replace('\n', "\r\n"));
    let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let longest = format!("{GOOD}#{}", "x".repeat(FILE_LENGTH_MAX - GOOD.len() - 1));
    for bytes in [marked.as_bytes(), &wide, GOOD.replace('\n', "\r").as_bytes(), longest.as_bytes()]
    {
        assert_eq!(read(bytes), layers(GOOD).settings());
    }
    assert!(
        read((longest + "x").as_bytes()).unwrap_err().to_string().contains("longer than 4194304")
    );
    assert!(read(b"REDIS0011\xfa").unwrap_err().to_string().contains("warlock-admin import"));
}
