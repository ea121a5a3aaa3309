//! Gets the sources of a release from git, and builds its programs.

use std::env;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use rustix::fs::{FlockOperation, flock};
use rustix::io::retry_on_intr;
use tempfile::TempDir;

use crate::Programs;
use crate::programs::{cargo, profile, root, target};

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
        adopt_profiles(sources.path());
        let built = sources.path().join("target").join(target().file_name().expect("a profile"));
        copy_dependencies(&built);
        // The flag below would compile them.
        let _absent = fs::remove_dir_all(sources.path().join("crates/warlock-client/examples"));
        let mut build = cargo_in(sources.path());
        build.args(["build", "--locked", "--workspace", "--profile", &profile()]);
        // With `--examples`, dependencies get the features that they have in a build with tests.
        let status = build.args(["--bin=warlockd", "--bin=warlock-admin", "--examples"]).status();
        assert!(status.is_ok_and(|it| it.success()), "cargo cannot build release {commit}");
        let staged = TempDir::new_in(&cache).expect("target/ can be written");
        for name in ["warlockd", "warlock-admin"] {
            fs::copy(built.join(name), staged.path().join(name)).expect("a program can be copied");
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

/// Gives the release the profiles of this workspace, because Cargo reuses a compiled dependency
/// only under the same profile. The profiles are the last sections of both manifests.
fn adopt_profiles(sources: &Path) {
    let split = |workspace: &Path| {
        let mut rest = fs::read_to_string(workspace.join("Cargo.toml")).expect("it has a manifest");
        let profiles = rest.split_off(rest.find("\n[profile.").unwrap_or(rest.len()));
        (rest, profiles)
    };
    let (released, _) = split(sources);
    let (_, profiles) = split(root());
    fs::write(sources.join("Cargo.toml"), released + &profiles).expect("a file can be written");
}

/// Copies the third-party crates that this workspace has compiled. Cargo rebuilds those whose
/// version or features differ in the release.
///
/// A shared target directory would save the copy. But its lock would hold up the tests that run
/// Cargo during the whole build, and crates of the release could be taken for current ones.
fn copy_dependencies(into: &Path) {
    let compiled = target();
    let Ok(lock) = File::open(compiled.join(".cargo-lock")) else { return };
    retry_on_intr(|| flock(&lock, FlockOperation::LockExclusive)).expect("a file can be locked");
    let (compiled, into) = (compiled.join("build"), into.join("build"));
    let mut packages = file_names(&compiled);
    packages.retain(|name| !name.starts_with("warlock"));
    fs::create_dir_all(&into).expect("a directory can be made");
    // Cargo compares modification times, which `--archive` keeps.
    let mut copy = Command::new("cp");
    copy.current_dir(compiled).args(["--archive", "--reflink=auto"]).args(packages).arg(&into);
    assert!(copy.status().is_ok_and(|it| it.success()), "cannot copy to {}", into.display());
}

fn file_names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// Cargo for the sources of a release. It does not optimise the release's own crates, so that they
/// compile fast.
fn cargo_in(sources: &Path) -> Command {
    let mut command = cargo();
    let crates = sources.join("crates");
    for name in file_names(&crates) {
        if crates.join(&name).join("Cargo.toml").exists() {
            let setting = format!("profile.{}.package.{name}.opt-level=0", profile());
            command.arg("--config").arg(setting);
        }
    }
    command
        .current_dir(sources)
        .env("CARGO_TARGET_DIR", sources.join("target"))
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
