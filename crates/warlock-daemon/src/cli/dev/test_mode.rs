//! What ties a cluster of `--test` to the tests that started it, and to nothing else.

use std::os::unix::process::CommandExt as _;
use std::{env, io, thread};

use tokio::sync::oneshot;
use warlock_runtime::process::program;

/// The settings of its nodes, unless flags give others.
pub(super) const SETTINGS: [(&str, &str); 3] =
    [("durability.mode", "os"), ("client.polling_us", "0"), ("backend.memory_max", "256mb")];

/// Executes this process again without the variables `WARLOCK_*`, if it has any.
pub(super) fn leave_environment() -> io::Result<()> {
    let names = env::vars_os().map(|(name, _)| name);
    let names = Vec::from_iter(names.filter(|it| it.as_encoded_bytes().starts_with(b"WARLOCK_")));
    if names.is_empty() {
        return Ok(());
    }
    let mut command = program::command();
    for name in names {
        command.env_remove(name);
    }
    Err(command.args(env::args_os().skip(1)).exec())
}

/// Drops `sender` when standard input closes.
pub(super) fn watch_input(sender: oneshot::Sender<()>) -> io::Result<()> {
    let watch = move || {
        _ = io::copy(&mut io::stdin(), &mut io::sink());
        drop(sender);
    };
    thread::Builder::new().name("lifeline".into()).spawn(watch).map(drop)
}
