//! A node and its systemd unit: late volumes and names, reloads, the journal, and commands that are
//! run by hand. A script stands in for `systemctl`.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::Command;

use warlock_support::{Root, needs};
use warlock_tests::{Cluster, Node, Process, ServiceManager, done, eventually, run_ok, warlockd};

const READY: &str = "Ready to accept connections";

fn alone() -> Cluster {
    Cluster::builder().founders(0).prepare()
}

/// `warlockd` on a machine whose `warlockd.service` reads the settings of `node`.
fn beside_unit(node: &Node, flags: &str, properties: &str) -> Command {
    let (file, script) = (node.settings.display(), node.settings.with_file_name("systemctl"));
    let start = format!("ExecStart={{ argv[]=warlockd --config {file} {flags} ; pid=0 }}");
    // Another process writes it, so that no thread of the tests holds it open while it runs.
    let write = "printf %s \"$1\" >\"$0\" && chmod 755 \"$0\"";
    let text = format!("#!/bin/sh\necho '{start}\n{properties}'\n");
    run_ok("sh", &["-c", write, &script.to_string_lossy(), &text]);
    let mut command = Command::new(warlockd());
    let path = std::env::var("PATH").unwrap_or_default();
    command.env("PATH", format!("{}:{path}", script.with_file_name("").display()));
    command
}

fn edit(node: &Node, old: &str, new: &str) {
    let text = fs::read_to_string(&node.settings).expect("the node has settings");
    assert!(text.contains(old), "{text}");
    let draft = node.settings.with_extension("new");
    fs::write(&draft, text.replacen(old, new, 1)).expect("a file can be written");
    fs::rename(draft, &node.settings).expect("a file can be renamed");
}

#[test]
fn a_node_waits_for_its_volume_until_the_note_is_deleted() {
    let (mut cluster, mut manager) = (alone(), ServiceManager::at_path());
    let (note, point) = (cluster.directory().join("note"), cluster.directory().join("volume"));
    let node = cluster.node_mut(1);
    fs::write(&note, format!("{}\n{}\n", node.data.display(), point.display())).unwrap();
    let mut wrapper = manager.wrapper(1_000_000);
    wrapper.push(format!("_WARLOCK_VOLUME_NOTE={}", note.display()));
    node.wrap(wrapper);
    node.start();
    node.await_log(&format!("is not mounted at {}", point.display()));
    assert_eq!(node.terminate().code, Some(0));
    manager.forget();
    node.start();
    manager.await_line("WATCHDOG=1", 2);
    assert!(manager.status().unwrap().starts_with("waiting to start: the volume of data_dir"));
    assert!(!node.data.join("identity").exists());
    fs::remove_file(&note).unwrap();
    manager.await_line("READY=1", 1);
    assert_eq!(fs::read_to_string(note).unwrap().lines().next(), node.data.to_str());
}

#[test]
fn only_under_a_service_manager_a_node_waits_for_a_name() {
    let (mut cluster, mut manager) = (alone(), ServiceManager::at_path());
    let node = cluster.node_mut(1);
    // The C library refuses a name with an empty label without asking a name server.
    let (address, name) = (node.http.to_string(), "late..invalid:9379");
    edit(node, &address, name);
    assert_eq!(node.start_and_fail().code, Some(2));
    node.wrap(manager.wrapper(1_000_000));
    assert_eq!(node.run_another(&["--log.level", "loud"]).code, Some(2));
    node.start();
    manager.await_line("WATCHDOG=1", 1);
    assert!(manager.status().unwrap().contains("\"late..invalid\" does not resolve"));
    node.await_log("waiting to start: ");
    edit(node, name, &address);
    manager.await_line("READY=1", 1);
}

#[test]
fn a_reload_names_the_settings_that_need_a_restart() {
    let mut cluster = alone();
    let node = cluster.node_mut(1);
    node.start();
    node.await_log(READY);
    let reload = || run_ok("sh", &["-c", &format!("kill -HUP {}", node.process_id())]);
    edit(node, "node_id = 1", "node_id = 1\nregistry.expires_max = 77");
    reload();
    node.await_log("these changed settings need a restart: registry.expires_max\n");
    edit(node, "expires_max", "expires");
    reload();
    node.await_log("the settings were not reloaded");
    node.connect().ok(&["SET", "k", "v"]);
}

#[test]
fn only_the_journal_gets_priorities() {
    let mut cluster = alone();
    let node = cluster.node_mut(1);
    fs::create_dir_all(&node.data).unwrap();
    fs::write(node.data.join("identity"), "spoilt").unwrap();
    for (stream, is_journal) in [("1:1", false), ("$(stat -Lc %d:%i /proc/$$/fd/2)", true)] {
        let script = format!("JOURNAL_STREAM={stream} exec \"$@\"");
        node.wrap(["sh", "-c", &script, "sh"].map(str::to_owned).to_vec());
        let log = node.run_another(&["--durability.mode", "os"]).log;
        assert_eq!(log.starts_with("<4>"), is_journal, "{log}");
        assert_eq!(log.contains("\n<3>warlockd: cannot use data_dir"), is_journal, "{log}");
    }
}

#[test]
fn check_config_judges_the_directory_and_the_memory_of_the_unit() {
    let cluster = alone();
    let node = cluster.node(1);
    let mut check = beside_unit(node, "--dir /srv/w", "ProtectSystem=strict\nMemoryMax=1000000");
    check.arg("check-config").arg(&node.settings).args(["--backend.memory_max", "1gb"]);
    let output = check.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(text.contains("note: data_dir = /srv/w: warlockd.service cannot write"), "{text}");
    assert!(text.contains("1000000 bytes of MemoryMax= of warlockd.service"), "{text}");
}

#[test]
fn root_restores_as_the_user_of_the_unit_into_its_directory_or_refuses() {
    needs!(Root);
    let mut cluster = alone();
    let (backup, volume) = (cluster.directory().join("backup"), tempfile::tempdir().unwrap());
    fs::set_permissions(&volume, Permissions::from_mode(0o755)).unwrap();
    let (data, node) = (volume.path().join("new/data"), cluster.node_mut(1));
    node.start();
    eventually("the node serves", || node.known_master());
    done(node, &["backup", backup.to_str().unwrap()]);
    node.terminate();
    for file in [&backup, &node.settings] {
        fs::set_permissions(file, Permissions::from_mode(0o600)).unwrap();
    }
    let restore = || {
        let mut command = beside_unit(node, &format!("--dir {}", data.display()), "User=nobody");
        Process::run(
            command.arg("restore").arg(&backup).arg("--force").arg("--config").arg(&node.settings),
        )
    };
    let refused = restore();
    assert!(refused.code == Some(2) && refused.log.contains("add --data_dir"), "{refused:?}");
    assert!(!data.exists());
    fs::remove_dir_all(&node.data).unwrap();
    let restored = restore();
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    assert!(!node.data.exists());

    let mut command = beside_unit(node, "", "User=nobody");
    command.arg("--config").arg(&node.settings).arg("--dir").arg(&data);
    let running = Process::start(&mut command, &volume.path().join("log"));
    eventually("the node serves", || node.known_master());
    running.kill();
    let is_roots = |path: &Path| path.metadata().unwrap().uid() == 0;
    let files: Vec<_> = fs::read_dir(&data).unwrap().map(|it| it.unwrap().path()).collect();
    assert!(files.len() > 2 && !files.iter().any(|it| is_roots(it)), "{files:?}");
}
