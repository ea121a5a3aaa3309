//! Rules about what scripts do.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use super::{Findings, files};

/// A script gets only the programs that print its header, so it cannot build or install anything.
#[test]
fn help_prints_the_header_of_a_script_and_runs_nothing() {
    let programs = Path::new(env!("CARGO_TARGET_TMPDIR")).join("programs-for-help");
    fs::create_dir_all(&programs).expect("the directory can be created");
    for name in ["bash", "sed"] {
        let path = env::var_os("PATH").expect("PATH is set");
        let found = env::split_paths(&path).map(|it| it.join(name)).find(|it| it.is_file());
        // An earlier run may have made the link.
        let _ = symlink(found.expect("the program is installed"), programs.join(name));
    }
    let mut findings = Findings::default();
    for file in files() {
        let is_command = !file.path.starts_with("scripts/lib/")
            && (file.path.starts_with("scripts/") || file.path.starts_with(".ci/"));
        if !is_command || !file.text().starts_with("#!") {
            continue;
        }
        let text = file.text();
        let comments = text.lines().skip(1).map_while(|line| line.strip_prefix('#'));
        let header = Vec::from_iter(comments.map(|it| it.strip_prefix(' ').unwrap_or(it)));
        for arguments in [&["--help"][..], &["-h"], &["other", "--help"]] {
            let mut script = Command::new(&file.location);
            script.args(arguments).env_clear().env("PATH", &programs).current_dir(&programs);
            let output = script.output().expect("a script can be started");
            let has_header = !header.is_empty()
                && String::from_utf8_lossy(&output.stdout).starts_with(&header.join("\n"));
            if !output.status.success() || !output.stderr.is_empty() || !has_header {
                let advice = "begin with a comment, `set` and the line for --help of scripts/dev";
                findings.add(format!("{} {}", file.path, arguments.join(" ")), advice);
            }
        }
    }
    findings.assert_none();
}
