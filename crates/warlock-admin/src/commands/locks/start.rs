//! Starts the program so that the kernel kills it when the watchdog dies.
//!
//! Only a process itself can ask for that. So the watchdog starts another `warlock-admin`, which
//! asks, and then executes the program in its place.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use rustix::process::{Signal, set_parent_process_death_signal};

use super::channel::{Channel, Order, Report};

/// Returns the id of the program, or why it cannot be started.
pub(super) async fn start(order: &Order, input: OwnedFd) -> io::Result<i32> {
    let (mut channel, socket) = Channel::open(input.as_fd())?;
    let child = Command::new("/proc/self/exe").arg("lock-start").stdin(socket).spawn()?;
    channel.receive::<Report>().await.ok_or(io::Error::other("its process has ended"))?;
    channel.send(order).await;
    // The socket is closed when the program is executed.
    match channel.receive().await {
        Some(Report::NotStarted(message)) => Err(io::Error::other(message)),
        _ => Ok(child.id().cast_signed()),
    }
}

/// Runs in the new process, and returns only after a failure.
pub(super) async fn become_program() -> io::Result<ExitCode> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let (mut channel, input) = Channel::inherit()?;
    // An order that answers this comes from a watchdog that was alive after the request.
    channel.send(&Report::Ready).await;
    if let Some(order) = channel.receive::<Order>().await
        && let Some((program, arguments)) = order.command.split_first()
    {
        let error = Command::new(program)
            .args(arguments)
            .env("WARLOCK_LOCK", &order.lock)
            .env("WARLOCK_TOKEN", order.token.to_string())
            .envs(order.address.iter().map(|address| ("WARLOCK_ADDR", address)))
            .stdin(input)
            .exec();
        channel.send(&Report::NotStarted(format!("{}: {error}", program.display()))).await;
    }
    Ok(ExitCode::FAILURE)
}
