//! Where the programs are that tests run, and building them if they are missing or old.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Once, OnceLock};
use std::{env, fs};

pub(crate) use warlock_support::target;

/// Names the file in which a test script has saved the messages of its build. Tests then build
/// nothing, and so never wait for the lock that another cargo holds.
const BUILD_REPORT: &str = "WARLOCK_TEST_BUILD";

/// Where the programs are instead, if they are not those of this build.
static ELSEWHERE: OnceLock<PathBuf> = OnceLock::new();

/// Both programs of one version.
#[derive(Clone, Debug)]
pub struct Programs {
    /// The server.
    pub warlockd: PathBuf,
    /// The operator's program.
    pub admin: PathBuf,
}

impl Programs {
    /// The programs under test.
    #[must_use]
    pub fn current() -> Self {
        Self { warlockd: warlockd().to_owned(), admin: admin().to_owned() }
    }

    /// The programs in a directory.
    ///
    /// # Errors
    /// One of them is missing.
    pub fn in_directory(directory: &Path) -> Result<Self, String> {
        let find = |name| match directory.join(name) {
            path if path.is_file() => Ok(path),
            path => Err(format!("there is no program {}", path.display())),
        };
        Ok(Self { warlockd: find("warlockd")?, admin: find("warlock-admin")? })
    }
}

/// Runs the programs of this directory from now on, as they are: nothing is built.
///
/// # Errors
/// They are not there, or another directory was named before.
pub fn use_programs(directory: &Path) -> Result<(), String> {
    Programs::in_directory(directory)?;
    ELSEWHERE.set(directory.to_owned()).map_err(|_| "programs were chosen before".to_owned())
}

/// The daemon, as built with the profile of this test.
#[must_use]
pub fn warlockd() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| built("warlockd"))
}

/// The operator's program, as built with the profile of this test.
#[must_use]
pub fn admin() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| built("warlock-admin"))
}

/// The archiver, as built with the profile of this test.
pub(crate) fn archiver() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| built("warlock-archive"))
}

/// Where `scripts/setup` puts foreign clients: a Python environment and `node_modules`.
#[must_use]
pub fn clients_directory() -> PathBuf {
    env::var_os("WARLOCK_TEST_CLIENTS").map_or_else(
        || target().parent().expect("a profile is in target/").join("clients"),
        PathBuf::from,
    )
}

/// The top of the project.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ lies in the project")
}

/// The name of the profile that this test was built with.
pub(crate) fn profile() -> String {
    let directory = target().file_name().expect("target/PROFILE").to_string_lossy().into_owned();
    if directory == "debug" { "test".to_owned() } else { directory }
}

fn built(name: &str) -> PathBuf {
    if let Some(directory) = ELSEWHERE.get() {
        return directory.join(name);
    }
    static BUILT: Once = Once::new();
    if env::var_os(BUILD_REPORT).is_none() {
        BUILT.call_once(build);
    }
    let program = target().join(name);
    assert!(program.is_file(), "cargo built no {}", program.display());
    program
}

fn build() {
    let targets = ["--bin=warlockd", "--bin=warlock-admin", "--bin=warlock-archive", "--test=it"];
    let status = build_command(&targets).status().expect("cargo can be started");
    assert!(status.success(), "the programs cannot be built");
}

/// Cargo's JSON messages about everything that the integration tests are made of.
pub(crate) fn build_report() -> Vec<u8> {
    if let Some(path) = env::var_os(BUILD_REPORT) {
        return fs::read(path).expect("the test script has written the report");
    }
    // These targets are built already, since the running test is one of them.
    let mut build = build_command(&["--test", "it"]);
    let output = build.arg("--message-format=json").output().expect("cargo can be started");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

/// Builds these targets of the whole workspace, because a part of it may resolve to other features
/// of libraries, which would be built all over again.
fn build_command(targets: &[&str]) -> Command {
    let target = target();
    let mut command = cargo();
    command
        .args(["build", "--quiet", "--workspace", "--profile", &profile()])
        .args(targets)
        .arg("--target-dir")
        .arg(target.parent().expect("a profile is in target/"))
        .current_dir(root());
    command
}

/// The cargo that runs this test.
pub(crate) fn cargo() -> Command {
    Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}
