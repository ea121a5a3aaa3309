//! Lock, read, write and release through each library.
//!
//! A plain socket in the library's language sends the same commands, and shows what is possible.

pub mod calls;
pub mod cold;
pub mod throughput;

use std::env;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use crate::driver::{Driver, Tasks};
use crate::{Context as _, Result};

/// A Warlock client library, and its driver.
#[derive(Debug)]
struct Library {
    name: &'static str,
    program: fn() -> Result<Command>,
    /// What the driver appends to the name of each way.
    suffix: &'static str,
    /// The lock library with which the same driver uses Valkey, if it has one.
    peer: Option<&'static str>,
}

const LIBRARIES: [Library; 6] = [
    Library { name: "Python", program: python, suffix: "", peer: Some("redis-py") },
    Library { name: "asyncio", program: python, suffix: "-asyncio", peer: Some("redis-py") },
    Library { name: "Node", program: node, suffix: "", peer: Some("redlock") },
    RUST,
    Library { name: "Go", program: go, suffix: "", peer: None },
    Library { name: "Java", program: java, suffix: "", peer: None },
];

const RUST: Library = Library { name: "Rust", program: rust, suffix: "", peer: None };

impl Library {
    /// Starts the driver. Each of its tasks has run one section when this returns.
    fn start(&self, way: &str, address: SocketAddr, tasks: Tasks) -> Result<Driver> {
        let way = format!("{way}{}", self.suffix);
        Driver::start((self.program)()?, &way, address, tasks)
            .context(format_args!("{}, {way}", self.name))
    }
}

fn python() -> Result<Command> {
    Ok(interpreted(variable("WARLOCK_PYTHON")?.into(), "section.py"))
}

fn node() -> Result<Command> {
    let mut command = interpreted("node".into(), "section.cjs");
    command.env("NODE_PATH", variable("WARLOCK_LIBRARIES")? + "/node_modules");
    Ok(command)
}

fn rust() -> Result<Command> {
    Ok(Command::new(env::current_exe()?.with_file_name("warlock-section")))
}

fn go() -> Result<Command> {
    Ok(Command::new(variable("WARLOCK_BUILT")? + "/go/programs/section"))
}

fn java() -> Result<Command> {
    let mut command = Command::new("java");
    command.args(["-cp", &(variable("WARLOCK_BUILT")? + "/java"), "warlock.SectionDriver"]);
    Ok(command)
}

fn interpreted(interpreter: OsString, file: &str) -> Command {
    let mut command = Command::new(interpreter);
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("applications").join(file));
    command
}

fn variable(name: &str) -> Result<String> {
    env::var(name).context(format_args!("run this case by scripts/bench, which sets {name}"))
}
