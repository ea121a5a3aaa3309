//! How the nodes of a run are configured, drawn from its seed.

use std::fmt;

use warlock_checkers::random::Random;

use super::Options;

/// What a run has drawn, with the settings of its options in place of drawn ones.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    /// Settings of every node, each a key and a value in TOML.
    pub(super) settings: Vec<(String, String)>,
    /// The load and the clients of etcd use TLS.
    pub(super) has_tls: bool,
    pub(super) has_etcd: bool,
    pub(super) clock_free_reads: Option<&'static str>,
}

impl Setup {
    /// Old programs and disks that ignore syncs get the defaults.
    pub(super) fn drawn(options: &Options) -> Self {
        let mut settings = options.settings.clone();
        if options.old_programs.is_some() || options.disks_ignore_syncs {
            return Self { settings, has_tls: false, has_etcd: false, clock_free_reads: None };
        }
        // Runs of one seed with other faults differ too.
        let mut random = Random::new(options.seed ^ ((options.kinds.len() as u64) << 32));
        for (key, values) in [
            ("backend.kind", ["\"memory\"", "\"ordered\"", "\"disk\""]),
            ("backend.memory_max", ["16777216", "67108864", "1073741824"]),
            ("client.workers", ["1", "2", "4"]),
            ("etcd.threads", ["1", "2", "3"]),
        ] {
            let value = random.pick(&values);
            if settings.iter().all(|(given, _)| given != key) {
                settings.push((key.to_owned(), value.to_owned()));
            }
        }
        let has_tls = random.below(2) == 0;
        let clock_free_reads = match random.below(4) {
            0 if !options.local_reads => Some("yes"),
            1 => Some("no"),
            _ => None,
        };
        Self { settings, has_tls, has_etcd: true, clock_free_reads }
    }
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.settings.iter().try_for_each(|(key, value)| write!(f, "{key} = {value}, "))?;
        write!(
            f,
            "TLS {}, clock-free reads {}",
            self.has_tls,
            self.clock_free_reads.unwrap_or("auto")
        )
    }
}
