use clap_complete::Shell;

use super::arguments::{command, setting_flags, with_counterpart};
use super::config::summary;
use super::*;
use crate::settings::{Layers, keys};

fn flags(arguments: &[&str]) -> Vec<(String, String)> {
    let line = std::iter::once(&"warlockd").chain(arguments);
    setting_flags(&command().try_get_matches_from(line).unwrap())
}

#[test]
fn command_line_holds_together() {
    command().debug_assert();
}

#[test]
fn only_a_final_h_asks_for_help() {
    let names_host = |line: &str| names_host(line.split(' ').map(OsString::from));
    assert!(["-h 0.0.0.0", "-host", "restore -h a file"].into_iter().all(names_host));
    assert!(!["-h", "restore -h", "--help dev"].into_iter().any(names_host));
}

#[test]
fn flags_of_redis_lead_to_their_counterparts() {
    for flag in ["--port", "--client.port"] {
        let error = command().try_get_matches_from(["warlockd", flag, "1"]).unwrap_err();
        let text = with_counterpart(error).to_string();
        assert!(text.contains("'--client.listen'") && !text.contains("role"), "{text}");
    }
}

#[test]
fn every_setting_is_a_flag_before_and_after_subcommands() {
    for key in keys() {
        let flag = format!("--{}", key.flag());
        let expected = vec![(key.path.to_owned(), "x".to_owned())];
        assert_eq!(flags(&[&flag, "x"]), expected);
        assert_eq!(flags(&["dev", &flag, "x"]), expected);
        assert_eq!(flags(&[&flag, "x", "check-config", "f"]), expected);
    }
}

#[test]
fn help_teaches_every_setting_and_the_way_to_a_first_cluster() {
    let help = command().render_long_help().to_string();
    // Lines break where the terminal ends.
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    for key in keys() {
        assert!(help.contains(&format!("--{} <{}>", key.flag(), key.value_name())), "{help}");
    }
    assert!(help.contains("warlockd dev "), "{help}");
    assert!(help.contains("[default: 127.0.0.1:6379]"), "{help}");
}

#[test]
fn pages_and_completions_name_every_command_and_setting() {
    let directory = tempfile::tempdir().unwrap();
    manual::write_pages(command(), "8", directory.path()).unwrap();
    let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap();
    let page = read("warlockd.8").replace('\\', "");
    assert!(page.contains("\n.SH EXAMPLES\n.nf\n"), "{page}");
    let shells = [Shell::Bash, Shell::Zsh, Shell::Fish];
    let scripts = shells.map(|shell| manual::completions(command(), shell));
    let scripts = scripts.map(|script| String::from_utf8(script).unwrap());
    for visible in command().get_subcommands().filter(|visible| !visible.is_hide_set()) {
        let name = visible.get_name();
        assert!(page.contains(&format!("warlockd-{name}(8)")), "{page}");
        assert!(read(&format!("warlockd-{name}.8")).contains(".SH SYNOPSIS"), "{name}");
        assert!(scripts.iter().all(|script| script.contains(name)), "{name}");
    }
    for key in keys() {
        assert!(page.contains(&format!("--{}", key.flag())), "{page}");
        assert!(scripts.iter().all(|script| script.contains(key.flag())), "{}", key.path);
    }
}

#[test]
fn command_reference_is_current() {
    let intro = "Every [setting](settings.md) is also a flag. This page is generated from the \
                 program. Do not edit\nit; run `UPDATE=1 cargo test --package warlock-server \
                 reference`.";
    let page = manual::reference::markdown(command(), intro, Some("Settings"));
    manual::reference::check("warlockd.md", &page);
}

#[test]
fn summary_names_what_an_operator_checks() {
    let mut layers = Layers::default();
    layers.flags.push(("node_id".into(), "1".into()));
    layers.flags.push(("cluster.initial_members".into(), "1=a:1,2=b:1,3=c:1".into()));
    let text =
        summary(Path::new("w.toml"), &layers.settings().unwrap()).map_err(|it| it.1).unwrap();
    assert!(text.starts_with("ok: w.toml\n  n1 in cluster \"warlock\" of 3, "), "{text}");
    assert!(text.contains("survives the failure of 1\n"), "{text}");
    assert!(text.contains("\nnote: peer.listen = 127.0.0.1:7379: "), "{text}");
}
