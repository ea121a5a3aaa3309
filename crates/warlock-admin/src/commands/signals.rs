//! Catches signals, and gives the exit status that stands for one.

use std::future::poll_fn;
use std::task::Poll;
use std::{fs, io};

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

/// The signals that ask a program to stop.
pub const STOPPING: [Signal; 4] = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM];

/// Signals that are caught.
pub struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    /// Leaves ignored signals alone, as under `nohup`, so that children inherit that.
    pub fn catch(signals: &[Signal]) -> io::Result<Self> {
        let heeded = signals.iter().filter(|signal| !is_ignored("self", **signal));
        let caught = heeded.map(|it| Ok((*it, unix::signal(SignalKind::from_raw(it.as_raw()))?)));
        caught.collect::<io::Result<_>>().map(Self)
    }

    /// The next signal. Safe to cancel.
    pub async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let mut streams = self.0.iter_mut();
            let come = streams.find_map(|it| it.1.poll_recv(context).is_ready().then_some(it.0));
            come.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Whether the process with this name in `/proc` ignores `signal`.
pub(super) fn is_ignored(process: &str, signal: Signal) -> bool {
    let status = fs::read(format!("/proc/{process}/status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    ignored & (1 << (signal.as_raw() - 1)) != 0
}

/// The exit status that a shell reports for a signal.
pub fn ended_by(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}
