//! Waits before a start for what a booting machine may get late: the data volume, and host names.

use std::io;
use std::time::Duration;

use tokio::sync::watch;
use warlock_runtime::process::shutdown::Shutdown;
use warlock_runtime::process::systemd::Manager;
use warlock_settings::Layers;

use super::config;
use crate::unit::volume::VolumeNote;

/// The time between two looks, and between two messages to the service manager.
const PAUSE: Duration = Duration::from_millis(500);

/// The log repeats the reason after so many pauses.
const PAUSES_PER_LINE: u32 = 120;

/// What a start waits for, with the message for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Missing {
    #[error("{0}")]
    Volume(String),
    #[error("{0}")]
    Name(String),
}

impl Missing {
    /// The volume of these settings, if it is not mounted.
    pub(super) fn volume(layers: &Layers, note: Option<&VolumeNote>) -> Option<Self> {
        note?.missing_volume(&config::draft(layers).ok()?.data_dir).map(Self::Volume)
    }

    /// The host names of settings that were refused with `problems`, if nothing else is wrong.
    pub(super) fn name(layers: &Layers, problems: &str) -> Option<Self> {
        config::is_valid_but_for_names(layers).then(|| Self::Name(problems.replace('\n', "; ")))
    }
}

/// Returns true once `look` finds nothing missing, and false after a signal to stop.
pub(super) fn wait(
    first: Missing,
    look: impl Fn() -> Option<Missing> + Send + 'static,
) -> io::Result<bool> {
    let (tx, rx) = watch::channel(Some(first));
    // A name server that does not answer must not keep the manager or a signal waiting.
    let looks = move || {
        while tx.borrow().is_some() {
            std::thread::sleep(PAUSE);
            tx.send_replace(look());
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut shutdown = Shutdown::install()?.without_terminal()?;
        std::thread::Builder::new().name("waiting".to_owned()).spawn(looks)?;
        let manager = Manager::of_this_process();
        for pauses in (0..PAUSES_PER_LINE).cycle() {
            let Some(missing) = rx.borrow().clone() else { break };
            if pauses == 0 {
                tracing::warn!("waiting to start: {missing}");
            }
            manager.tell_waiting(&missing);
            if let Ok(signal) = tokio::time::timeout(PAUSE, shutdown.next()).await {
                tracing::info!(signal, "told to stop");
                return Ok(false);
            }
        }
        Ok(true)
    })
}
