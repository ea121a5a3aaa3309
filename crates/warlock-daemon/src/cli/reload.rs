//! Answers SIGHUP, which `systemctl reload` sends.
//!
//! Certificates and the audit file need no signal: a node reads the former every second, and opens
//! the latter for each write.

use std::io;
use std::sync::mpsc::Sender;

use tokio::signal::unix::{SignalKind, signal};
use warlock_runtime::process::log;
use warlock_settings::{Layers, Problems, Settings};

use super::config;
use crate::cluster::edits::{self, News};

/// The only local key that a reload applies.
const LEVEL: &str = "log.level";

/// The keys that count only for an empty data directory.
const FOUNDING: [&str; 3] = ["cluster.initial_members", "cluster.start", "cluster.join"];

/// Starts the thread that compares the settings file with `started` after each SIGHUP. It sends
/// the new settings to the `keeper` of the edits.
pub(super) fn on_hangup(started: Layers, keeper: Sender<News>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut hangups = runtime.block_on(async { signal(SignalKind::hangup()) })?;
    let (started, mut level) = (config::without_look_ups(&started), log::level());
    let serve = move || {
        while runtime.block_on(hangups.recv()).is_some() {
            match read_again(&started) {
                Ok((settings, changed)) => {
                    let wanted = settings.log.level;
                    let _stopping = keeper.send(News::Reloaded(Box::new(settings)));
                    // Otherwise a level from CONFIG SET stays.
                    if std::mem::replace(&mut level, wanted) != wanted {
                        log::set_level(wanted);
                    }
                    report(changed);
                }
                Err(problems) => tracing::error!(
                    "the settings were not reloaded, and the next start will fail: {}",
                    problems.to_string().replace('\n', "; ")
                ),
            }
        }
    };
    std::thread::Builder::new().name("reload".to_owned()).spawn(serve).map(drop)
}

/// The settings as they are now, and the keys that have changed.
fn read_again(started: &Layers) -> Result<(Settings, Vec<&'static str>), Problems> {
    let mut current = started.clone();
    if let Some((file, _)) = &started.file {
        current.read_file(file)?;
    }
    Ok((config::draft(&current)?, current.differences(started)))
}

fn report(mut changed: Vec<&str>) {
    changed.retain(|key| *key != LEVEL && !edits::KEYS.contains(key));
    tracing::info!("reloaded: {LEVEL}, the security settings and audit.file follow their files");
    for key in changed.extract_if(.., |key| FOUNDING.contains(key)) {
        tracing::warn!("{key} has changed, and counts only for an empty data directory");
    }
    if !changed.is_empty() {
        tracing::warn!("these changed settings need a restart: {}", changed.join(", "));
    }
}
