use warlock_settings::Durability;

use super::*;

fn options() -> DevOptions {
    DevOptions {
        nodes: 3,
        base_port: 7001,
        data_dir: None,
        restart: false,
        demo: false,
        json: false,
        test: false,
        settings: Vec::new(),
    }
}

fn refusal(options: &DevOptions) -> String {
    check(options).unwrap_err().to_string()
}

#[test]
fn options_are_checked_at_their_limits() {
    assert_eq!(refusal(&DevOptions { nodes: 0, ..options() }), "--nodes 0: must be 1 to 7");
    assert_eq!(refusal(&DevOptions { nodes: 8, ..options() }), "--nodes 8: must be 1 to 7");
    let text = refusal(&DevOptions { base_port: 65_329, ..options() });
    assert_eq!(text, "--base-port 65329: must be 1 to 65328, or 0 for free ports");
    let settings = vec![("peer.listen".to_owned(), "127.0.0.1:1".to_owned())];
    assert_eq!(
        refusal(&DevOptions { settings, ..options() }),
        "--peer.listen: dev gives every node its own; leave it out"
    );
    let data = TempDir::new().unwrap();
    for node in 1..=3 {
        std::fs::create_dir(data.path().join(directory(node))).unwrap();
    }
    let text = refusal(&DevOptions { nodes: 5, data_dir: Some(data.path().into()), ..options() });
    assert!(text.contains("has data up to node-3: write --nodes 3,"), "{text}");
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = Data::open(Some(file.path())).err().unwrap().to_string();
    assert!(text.starts_with("cannot use --data-dir /") && text.ends_with("not a directory"));
    let settings = vec![("consensus.lease_ms".to_owned(), "1".to_owned())];
    let text = refusal(&DevOptions { settings, ..options() });
    assert!(text.starts_with("flag --consensus.lease_ms: consensus.lease_ms = \"1\""), "{text}");
}

#[test]
fn each_node_gets_its_own_unix_socket() {
    for (given, second) in [("/run/w.d/w.sock", "/run/w.d/w-2.sock"), ("w.d/w", "w.d/w-2")] {
        let settings = vec![("client.unix_socket".to_owned(), given.to_owned())];
        let options = DevOptions { settings, ..options() };
        for (node, expected) in [(1, given), (2, second)] {
            let settings = children::settings(&options, node, Path::new("data")).into_iter();
            let paths = settings.filter(|it| it.0 == "client.unix_socket").map(|it| it.1);
            assert!(paths.eq([expected]), "{given}, node {node}");
        }
    }
}

#[test]
fn a_node_has_a_gateway_unless_it_is_turned_off_or_has_no_port() {
    let gateway = |options: &DevOptions| {
        let settings = children::settings(options, 2, Path::new("data"));
        settings.into_iter().find(|it| it.0 == GATEWAY.setting).map(|it| it.1)
    };
    assert_eq!(gateway(&options()).as_deref(), Some("127.0.0.1:7302"));
    assert_eq!(gateway(&DevOptions { base_port: 65_235, ..options() }), None);
    let with = |value: &str| DevOptions {
        settings: vec![(GATEWAY.setting.into(), value.into())],
        ..options()
    };
    assert_eq!(gateway(&with("off")), None);
    assert!(refusal(&with("8080")).ends_with("Leave it out, or write off"));
}

#[test]
fn only_a_temporary_cluster_gets_a_small_log_and_given_settings_win() {
    const MIB: u64 = 1024 * 1024;
    let log = |options: DevOptions| {
        let flags = children::settings(&options, 1, Path::new("data"));
        let wal = Layers { flags, ..Layers::default() }.settings().unwrap().wal;
        (wal.segment_bytes / MIB, wal.snapshot_after_bytes / MIB)
    };
    let with =
        |path: &str| DevOptions { settings: vec![(path.into(), "32mb".into())], ..options() };
    assert_eq!(log(options()), (1, 5));
    assert_eq!(log(DevOptions { nodes: NODES_MAX, ..options() }), (1, 2));
    assert_eq!(log(DevOptions { data_dir: Some("data".into()), ..options() }), (64, 256));
    assert_eq!(log(with("wal.segment_bytes")), (32, 256));
    assert_eq!(log(with("wal.snapshot_after_bytes")), (1, 32));
}

#[test]
fn only_a_test_cluster_gives_up_durability_and_given_settings_win() {
    let of = |options: DevOptions| {
        let flags = children::settings(&options, 1, Path::new("data"));
        Layers { flags, ..Layers::default() }.settings().unwrap()
    };
    assert_eq!(of(DevOptions { json: true, ..options() }).durability, Durability::Fsync);
    let test = of(DevOptions { test: true, ..options() });
    assert_eq!(test.durability, Durability::Os);
    assert_eq!((test.wal.segment_bytes, test.backend.memory_max), (1 << 20, 256 << 20));
    let settings = vec![("maxmemory".into(), "1gb".into())];
    assert_eq!(of(DevOptions { test: true, settings, ..options() }).backend.memory_max, 1 << 30);
}

#[test]
fn port_in_use_is_named_before_anything_starts() {
    // A process that another test starts has copies of all sockets for a moment.
    warlock_support::in_own_process(name_a_port_in_use);
}

fn name_a_port_in_use() {
    let ports = warlock_support::ports::reserve_base_port().unwrap();
    let (base_port, port) = (ports.number, ports.number + PORT_SPAN + 1);
    let _taken = TcpListener::bind(loopback(port)).unwrap();
    let text = refusal(&DevOptions { base_port, ..options() });
    assert!(text.starts_with(&format!("port {port} (peers of node 2) cannot be used: ")), "{text}");
    assert!(text.contains("choose another --base-port"), "{text}");
}

#[test]
fn own_settings_are_settings() {
    for own in OWN_SETTINGS {
        assert!(warlock_settings::keys().iter().any(|key| key.path == *own), "{own}");
    }
}

#[test]
fn temporary_data_is_removed_only_after_an_orderly_stop() {
    let data = Data::open(None).unwrap();
    let path = data.path().to_owned();
    assert!(path.is_dir());
    data.close(true);
    assert!(!path.exists());

    let data = Data::open(None).unwrap();
    let path = data.path().to_owned();
    data.close(false);
    assert!(path.is_dir());
    std::fs::remove_dir_all(path).unwrap();

    let own = TempDir::new().unwrap();
    let data = Data::open(Some(&own.path().join("a/b"))).unwrap();
    let path = data.path().to_owned();
    data.close(true);
    assert!(path.is_dir());
}
