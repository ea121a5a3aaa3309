//! The signals that stop the process.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGTERM and SIGINT, caught from the moment of installation on.
pub struct Shutdown {
    terminate: Signal,
    interrupt: Signal,
    /// The terminal was closed, and that is to end the process.
    hangup: Option<Signal>,
}

impl Shutdown {
    /// Catches the signals; must be called within a runtime.
    pub fn install() -> io::Result<Self> {
        let (terminate, interrupt) = (SignalKind::terminate(), SignalKind::interrupt());
        Ok(Self { terminate: signal(terminate)?, interrupt: signal(interrupt)?, hangup: None })
    }

    /// Catches SIGHUP as well, unless the process was started with it ignored, as by `nohup`.
    pub fn with_terminal(mut self) -> io::Result<Self> {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        if ignored.is_some_and(|mask| mask & 1 == 0) {
            self.hangup = Some(signal(SignalKind::hangup())?);
        }
        Ok(self)
    }

    /// Keeps SIGHUP from ending the process. Tokio never removes a handler.
    pub fn without_terminal(self) -> io::Result<Self> {
        signal(SignalKind::hangup()).map(|_| self)
    }

    /// Returns when the first signal comes. A second one ends the process at once, so that an
    /// orderly stop that hangs can be cut short without SIGKILL.
    pub async fn requested(mut self) {
        let name = self.next().await;
        tracing::info!(signal = name, "told to stop");
        tokio::spawn(async move {
            let name = self.next().await;
            tracing::warn!(signal = name, "told to stop again: exiting at once");
            std::process::exit(1);
        });
    }

    /// Returns when a signal comes, with its name.
    pub async fn next(&mut self) -> &'static str {
        let hangup = async {
            match &mut self.hangup {
                Some(signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = hangup => "SIGHUP",
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}
