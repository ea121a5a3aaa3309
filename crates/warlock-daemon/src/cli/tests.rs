use clap_complete::Shell;
use warlock_settings::{Layers, keys};

use super::arguments::{SHORT_HELP, command, setting_flags, with_counterpart};
use super::config::summary;
use super::*;

fn sorted(arguments: &[&str]) -> Result<Line, String> {
    Line::sort(&command(), std::iter::once(&"warlockd").chain(arguments).map(OsString::from))
}

fn flags(arguments: &[&str]) -> Vec<(String, String)> {
    let line = sorted(arguments).unwrap();
    let mut flags = setting_flags(&command().try_get_matches_from(line.words).unwrap());
    flags.extend(line.redis_flags);
    flags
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
    for flag in ["--client.bind", "--client.port"] {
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
        assert_eq!(flags(&[&format!("{}=x", flag.replace(['_', '.'], "-"))]), expected);
        assert_eq!(flags(&["restore", "f", &flag.replace('_', "-"), "x"]), expected);
        assert_eq!(flags(&[&flag, "x", "check-config", "f"]), expected);
    }
}

#[test]
fn flags_of_redis_take_their_words() {
    for (arguments, expected) in [
        (&["--bind", "127.0.0.1", "-::1", "--port=1"][..], "bind=127.0.0.1 -::1|port=1"),
        (&["redis-server", "--save", "60", "1", "--save", "", "--save"], "save=60 1|save=|save="),
        (&["--MaxMemory_Policy", "x", "--dir", "dev"], "maxmemory-policy=x|dir=dev"),
        (&["--requirepass 'a b'", "--save", "", "dev"], "requirepass=a b|save="),
        (
            &["--requirepass", "--a=b", "--security.password", "-c"],
            "security.password=-c|requirepass=--a=b",
        ),
        (&["check-config", "--requirepass", "a", "f"], "requirepass=a"),
        (&["--cluster.name", "redis-server", "--bootstrap=true"], "cluster.name=redis-server"),
        (&["reset-admin", "--user", "me"], ""),
    ] {
        let found: Vec<_> = flags(arguments).iter().map(|(a, b)| format!("{a}={b}")).collect();
        assert_eq!(found.join("|"), expected);
    }
    let words = sorted(&["dev", "--data_dir", "d", "--port", "1", "--base_port=2"]).unwrap().words;
    assert_eq!(words, ["warlockd", "dev", "--data-dir=d", "--base-port=1", "--base-port=2"]);
    for arguments in [&["--requirepass", "--port", "1"][..], &["--port"], &["--bind", "-h"]] {
        assert!(sorted(arguments).unwrap_err().starts_with("a value is required"));
    }
    assert!(sorted(&["--requirepass", "a", "b"]).unwrap_err().contains("in quotes"));
    assert_eq!(sorted(&["--requirpass a"]).unwrap().words, ["warlockd", "--requirpass"]);
}

#[test]
fn short_help_fits_a_screen_and_names_every_command() {
    assert!(SHORT_HELP.lines().count() < 24 && SHORT_HELP.lines().all(|line| line.len() <= 80));
    for visible in command().get_subcommands_mut().filter(|it| !it.is_hide_set()) {
        assert!(SHORT_HELP.contains(&format!("\n  {} ", visible.get_name())), "{visible}");
        let help = wrap::wrap(&visible.render_help().to_string(), Some(80));
        assert!(help.lines().count() < 24, "{help}");
    }
}

#[test]
fn help_breaks_only_between_words() {
    let help = command().render_long_help().to_string();
    for width in [30, 50, 80] {
        let wrapped = wrap::wrap(&help, Some(width));
        assert!(wrapped.split_whitespace().eq(help.split_whitespace()));
        assert!(
            wrapped.lines().all(|line| line.len() <= width || !line.contains(' ')),
            "{wrapped}"
        );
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
