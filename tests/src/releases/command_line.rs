//! Names on the command line and in settings: subcommands, flags, exit codes, keys and variables.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::NamedTempFile;

use crate::{Finished, Process, Programs};

/// The settings that every file needs.
const REQUIRED: [(&str, &str); 2] =
    [("node_id", "1"), ("cluster.initial_members", "{ 1 = \"127.0.0.1:7379\" }")];

pub(super) fn collect(
    programs: &Programs,
    tree: &Path,
    earlier: &[String],
    names: &mut BTreeSet<String>,
) {
    for (name, program) in [("warlockd", &programs.warlockd), ("warlock-admin", &programs.admin)] {
        add_help(program, &[name], names);
        for (flag, case) in [("--version", "--version"), ("--no-such-flag", "with a wrong flag")] {
            let code = Process::run(Command::new(program).arg(flag)).code;
            names.extend(code.map(|code| format!("exit {name} {case}: {code}")));
        }
    }
    let mut candidates: BTreeSet<String> = earlier.iter().cloned().collect();
    let shipped = fs::read_to_string(tree.join("config/warlock.toml"));
    add_candidates(&shipped.expect("the sources have a settings file"), &mut candidates);
    for candidate in candidates {
        if !names.contains(&candidate) && is_accepted(programs, &candidate) {
            names.insert(candidate);
        }
    }
    let code = check_config(programs, "node_id", "\"text\"", None).code;
    names.extend(code.map(|code| format!("exit warlockd check-config of a wrong file: {code}")));
}

/// Adds what `--help` shows for the subcommand `path`, and for its subcommands.
fn add_help(program: &Path, path: &[&str], names: &mut BTreeSet<String>) {
    let help = Process::run(Command::new(program).args(&path[1..]).arg("--help")).log;
    let command = path.join(" ");
    let mut section = "";
    for line in help.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let Some(&first) = words.first() else { continue };
        let indent = line.len() - line.trim_start().len();
        if indent == 0 {
            section = line;
        } else if section.ends_with("ommands:") && indent == 2 && first != "help" {
            names.insert(format!("subcommand {command} {first}"));
            add_help(program, &[path, &[first]].concat(), names);
        } else if section.starts_with("Exit status") && first.parse::<u8>().is_ok() {
            // Such as "5 to 8: see ...", which points to another page.
            if !line.contains(": see ") {
                names.insert(format!("exit {command} documents {first}"));
            }
        } else if indent <= 6 && first.starts_with('-') && section != "Examples:" {
            let flags = words.iter().take_while(|word| word.starts_with('-'));
            names.extend(flags.map(|flag| format!("flag {command} {}", flag.trim_matches(','))));
        }
        if let Some((_, rest)) = line.split_once("[alias: -") {
            names.extend(rest.split(']').next().map(|alias| format!("flag {command} -{alias}")));
        }
        if let Some((_, rest)) = line.split_once("[env: ") {
            names.extend(rest.split(['=', ']']).next().map(|name| format!("variable {name}")));
        }
    }
}

/// Adds a candidate for each key of the shipped settings file, and for each word that its comment
/// offers as a value.
fn add_candidates(shipped: &str, candidates: &mut BTreeSet<String>) {
    let (mut section, mut comment) = (String::new(), "");
    for line in shipped.lines() {
        if let Some(text) = line.strip_prefix('#') {
            comment = text;
        } else if let Some(name) = line.strip_prefix('[') {
            section = format!("{}.", name.trim_end_matches(']'));
        } else if let Some((key, value)) = line.split_once(" = ") {
            if section == "cluster.initial_members." {
                candidates.insert("variable-read cluster.initial_members".to_owned());
                continue;
            }
            let key = format!("{section}{key}");
            candidates.insert(format!("setting {key} = {value}"));
            candidates.insert(format!("variable-accepted {key} = {value}"));
            candidates.insert(format!("variable-read {key}"));
            // Its help says that it takes the settings, and does not list them.
            candidates.insert(format!("flag warlockd dev --{key}"));
            let words = comment.split(|character: char| !character.is_ascii_lowercase());
            let words: BTreeSet<String> = words.map(|word| format!("\"{word}\"")).collect();
            if value != "\"\"" && words.contains(value) {
                candidates.extend(words.iter().map(|word| format!("setting {key} = {word}")));
            }
        }
    }
}

/// Tries a name on the programs. False for the kinds of name that cannot be tried.
fn is_accepted(programs: &Programs, name: &str) -> bool {
    let (kind, rest) = name.split_once(' ').unwrap_or_default();
    let (key, value) = rest.split_once(" = ").unwrap_or((rest, ""));
    let variable = format!("WARLOCK_{}", key.replace('.', "_").to_uppercase());
    let with_variable = |value| check_config(programs, "node_id", "1", Some((&variable, value)));
    match kind {
        "setting" => check_config(programs, key, value, None).code == Some(0),
        "variable-accepted" => with_variable(value.trim_matches('"')).code == Some(0),
        // A program shows that it reads a variable by refusing a wrong value for that key.
        "variable-read" => ["?", ""].into_iter().any(|wrong| {
            let Finished { code, log } = with_variable(wrong);
            code == Some(2) && log.contains(&variable) && log.contains(&format!("{key} = "))
        }),
        "flag" | "subcommand" => {
            let mut words = rest.split(' ');
            let is_server = words.next() == Some("warlockd");
            let program = if is_server { &programs.warlockd } else { &programs.admin };
            let Finished { code, log } = Process::run(Command::new(program).args(words).arg("-h"));
            code == Some(0) || log.contains("a value is required")
        }
        _ => false,
    }
}

/// Runs `warlockd check-config` on a file that has this key besides the required ones.
fn check_config(
    programs: &Programs,
    key: &str,
    value: &str,
    variable: Option<(&str, &str)>,
) -> Finished {
    let settings = REQUIRED.into_iter().filter(|(other, _)| *other != key).chain([(key, value)]);
    let lines: Vec<String> = settings.map(|(key, value)| format!("{key} = {value}\n")).collect();
    let file = NamedTempFile::new().expect("a file can be made");
    fs::write(&file, lines.concat()).expect("a file can be written");
    let mut command = Command::new(&programs.warlockd);
    Process::run(command.arg("check-config").arg(file.path()).envs(variable))
}
