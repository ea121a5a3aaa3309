//! Gets the sources of a release from git, and builds its programs.

use std::env;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use rustix::fs::{FlockOperation, flock};
use rustix::io::retry_on_intr;
use tempfile::TempDir;

use crate::Programs;
use crate::programs::{cargo, root, target};

/// The programs of a commit. They are built once and kept in `target/releases/COMMIT/`.
pub(super) fn programs(commit: &str) -> Programs {
    if let Some(ready) = env::var_os("WARLOCK_RELEASES") {
        return Programs::in_directory(&Path::new(&ready).join(commit))
            .unwrap_or_else(|why| panic!("WARLOCK_RELEASES: {why}"));
    }
    let cache = target().with_file_name("releases");
    fs::create_dir_all(&cache).expect("target/ can be written");
    let lock = File::create(cache.join("lock")).expect("target/ can be written");
    retry_on_intr(|| flock(&lock, FlockOperation::LockExclusive)).expect("a file can be locked");
    let directory = cache.join(commit);
    if !directory.exists() {
        let sources = sources(commit);
        let mut build = cargo_in(sources.path());
        build.args(["build", "--locked", "--workspace"]);
        let status = build.args(["--bin", "warlockd", "--bin", "warlock-admin"]).status();
        assert!(status.is_ok_and(|it| it.success()), "cargo cannot build release {commit}");
        let staged = TempDir::new_in(&cache).expect("target/ can be written");
        for name in ["warlockd", "warlock-admin"] {
            fs::copy(sources.path().join("target/debug").join(name), staged.path().join(name))
                .expect("a program can be copied");
        }
        fs::rename(staged.keep(), &directory).expect("a directory can be renamed");
    }
    Programs::in_directory(&directory).unwrap_or_else(|why| panic!("{why}: remove the directory"))
}

/// A temporary directory with the files of a commit.
pub(super) fn sources(commit: &str) -> TempDir {
    let directory = TempDir::with_prefix("warlock-release-").expect("a directory can be made");
    let archive = directory.path().join("sources.tar");
    let mut git = Command::new("git");
    git.arg("-C").arg(root()).args(["archive", "--output"]).arg(&archive).arg(commit);
    let output = git.output().expect("git can be started");
    assert!(
        output.status.success(),
        "cannot get release {commit} from git: {}\n\
         In a shallow clone, run `git fetch --unshallow`. Without git history, set \
         WARLOCK_RELEASES to a directory that has {commit}/warlockd and {commit}/warlock-admin.",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    // Cargo compares modification times. With those of the commit it could take the build of
    // another release for this one.
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--touch", "--no-same-owner", "--file"]).arg(&archive);
    let status = tar.arg("--directory").arg(directory.path()).status();
    assert!(status.is_ok_and(|status| status.success()), "tar cannot extract {commit}");
    directory
}

/// Cargo for the sources of a release. It optimises nothing, so that it compiles fast.
fn cargo_in(sources: &Path) -> Command {
    let mut command = cargo();
    command
        .current_dir(sources)
        .args(["--config", r#"profile.dev.package."*".opt-level=0"#])
        .env("CARGO_TARGET_DIR", sources.join("target"))
        .env("CARGO_PROFILE_DEV_OPT_LEVEL", "0")
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .env("CARGO_INCREMENTAL", "0");
    command
}

#[cfg(test)]
mod tests {
    use super::sources;

    #[test]
    #[should_panic(expected = "git fetch --unshallow")]
    fn a_missing_commit_is_reported_with_the_way_out() {
        sources("0000000");
    }
}
