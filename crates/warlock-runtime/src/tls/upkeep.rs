//! The thread that does the file I/O for [`Certificates`], which may block.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{fs, thread};

use warlock_node::LogThrottle;
use warlock_node::access::status::CertificateNotice;
use warlock_settings::Settings;
use warlock_wal::{AnchoredPath, CA_FILE};

use super::Certificates;
use super::files::Files;
use super::hosts::Hosts;
use super::limits::NOTICE_REPEATED;
use crate::process::clock;
use crate::process::files::replace;

/// How far [`CA_FILE`] lags behind the state.
const STEP: Duration = Duration::from_millis(100);

/// Steps between two readings of the files. A change is in force after two readings.
const STEPS_PER_READING: usize = 10;

pub(super) struct Upkeep {
    files: Files,
    hosts: Hosts,
    advertised: [String; 2],
    /// The notices that the log has, and since when.
    told: (Vec<CertificateNotice>, Instant),
    /// What [`CA_FILE`] is known to hold.
    bundle: String,
    failures: LogThrottle,
}

impl Upkeep {
    pub(super) fn new(files: Files, hosts: Hosts, settings: &Settings) -> Self {
        files.skipped().iter().for_each(|it| tracing::warn!("{it}"));
        let (advertised, told) = (settings.advertised_hosts(), (Vec::new(), Instant::now()));
        let (bundle, failures) = Default::default();
        Self { files, hosts, advertised, told, bundle, failures }
    }

    /// Runs until the certificates are dropped.
    pub(super) fn run(mut self, certificates: &Weak<Certificates>) {
        for step in (0..STEPS_PER_READING).cycle() {
            thread::sleep(STEP);
            let Some(certificates) = certificates.upgrade() else { return };
            if step == 0 {
                self.read(&certificates);
                self.tell(certificates.notices());
            }
            // While the log is replayed, the state may name authorities that are long gone.
            let shared = certificates.shared().filter(|it| it.recovered.load(Ordering::Acquire));
            if let Some((shared, data_dir)) = shared.zip(certificates.data_dir.get()) {
                self.write_bundle(data_dir, shared.store.access().trust.bundle());
            }
        }
    }

    fn read(&mut self, certificates: &Certificates) {
        for verdict in self.files.reload(&self.advertised) {
            match verdict {
                Ok(setting) => {
                    certificates.set_files(self.files.loaded.clone());
                    tracing::info!("loaded the new {setting}");
                }
                Err(error) => tracing::warn!("{error}. The previous content stays in force"),
            }
        }
        if !self.bundle.is_empty() {
            certificates.set_hosts(self.hosts.list());
        }
    }

    fn tell(&mut self, notices: Vec<CertificateNotice>) {
        if notices != self.told.0 || self.told.1.elapsed() >= NOTICE_REPEATED {
            notices.iter().for_each(|notice| tracing::warn!("{}", notice.message));
            self.told = (notices, Instant::now());
        }
    }

    fn write_bundle(&mut self, data_dir: &AnchoredPath, bundle: String) {
        if bundle == self.bundle {
            return;
        }
        let path = &data_dir.join(CA_FILE);
        let written = match fs::read_to_string(path).is_ok_and(|found| found == bundle) {
            true => Ok(()),
            false => replace(path, bundle.as_bytes(), 0o644),
        };
        match written {
            Ok(()) => self.bundle = bundle,
            Err(error) if self.failures.lasts(clock::now()) => {
                let path = path.display();
                tracing::warn!(%error, "cannot write {path}: use `warlock-admin cert ca`");
            }
            Err(_) => {}
        }
    }
}
