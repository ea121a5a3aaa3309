//! Sets `VERSION_AND_COMMIT`, which `--version` of `warlockd` and `warlock-admin` prints.
//!
//! It reads the files of git itself, because `cargo install --git` works without the git program.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// `git archive` replaces this with the commit.
const ARCHIVED: &str = "$Format:%H$";
const DIGITS_SHOWN: usize = 12;

pub(crate) fn emit() {
    println!("cargo::rerun-if-env-changed=SOURCE_COMMIT");
    let is_commit =
        |text: &String| text.len() >= 7 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    let given = [env::var("SOURCE_COMMIT").unwrap_or_default(), ARCHIVED.to_owned()];
    let commit = given.into_iter().find(is_commit).or_else(|| checked_out().filter(is_commit));
    let commit = commit.as_ref().map_or("unknown commit", |it| &it[..it.len().min(DIGITS_SHOWN)]);
    println!("cargo::rustc-env=VERSION_AND_COMMIT={} ({commit})", env!("CARGO_PKG_VERSION"));
}

/// The commit of the workspace. A repository further up is some other project's.
fn checked_out() -> Option<String> {
    let workspace =
        PathBuf::from(env::var_os("CARGO_MANIFEST_DIR")?).parent()?.parent()?.to_owned();
    // In a linked worktree or a submodule, `.git` is a file that names the directory.
    let git = match read(&workspace.join(".git")) {
        Some(link) => workspace.join(link.strip_prefix("gitdir: ")?),
        None => workspace.join(".git"),
    };
    let head = read_and_watch(&git.join("HEAD"))?;
    let Some(branch) = head.strip_prefix("ref: ") else { return Some(head) };
    let common = git.join(read(&git.join("commondir")).unwrap_or_default());
    let loose = common.join(branch);
    read_and_watch(&loose).or_else(|| {
        // The next commit creates the file.
        watch(loose.ancestors().find(|directory| directory.exists())?);
        let packed = read_and_watch(&common.join("packed-refs"))?;
        let mut references = packed.lines().filter_map(|line| line.split_once(' '));
        references.find(|(_, name)| *name == branch).map(|(commit, _)| commit.to_owned())
    })
}

fn read(path: &Path) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}

/// Watches only a file that exists: for a missing one Cargo would rebuild every time.
fn read_and_watch(path: &Path) -> Option<String> {
    read(path).inspect(|_| watch(path))
}

fn watch(path: &Path) {
    println!("cargo::rerun-if-changed={}", path.display());
}
