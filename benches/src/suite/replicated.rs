//! The cases of the manual that compare Warlock with other systems that keep a write on two disks.

use std::time::Duration;

use super::{Case, Suite};
use crate::Result;
use crate::cases::{locks, section};
use crate::slow_syncs::SlowSyncs;
use crate::system::replicated::ReplicatedValkey;
use crate::system::warlock::{Warlock, WarlockOptions};
use crate::system::zookeeper::ZooKeeper;
use crate::workload::Workload;

const KEYS: u64 = 10_000;

/// The names of the rows, with their clients.
const LOCKS: [(&str, usize); 2] =
    [("take and release a lock, one client", 1), ("take and release a lock", 50)];

fn writes() -> [(&'static str, Workload); 3] {
    let usual = Workload { keys: KEYS, ..Workload::default() };
    [
        ("write, one client", Workload { connections: 1, ..usual.clone() }),
        ("write", usual.clone()),
        ("write of 4 KiB", Workload { value_length: 4096, ..usual }),
    ]
}

impl Suite {
    /// Runs one of the cases of the libraries.
    pub(super) fn section(&mut self, case: Case) -> Result<()> {
        let measure = match () {
            () if case == Case::SectionCold => section::cold::measure,
            () if case == Case::SectionCalls => section::calls::measure,
            () => section::throughput::measure,
        };
        self.stop_shared();
        let options = WarlockOptions::new(self.settings.warlockd.clone());
        self.bars.extend(measure(&self.settings.data_root, &options, self.settings.plan)?);
        Ok(())
    }

    pub(super) fn against_replicated_valkey(&mut self) -> Result<()> {
        let (case, plan) = (Case::AgainstReplicatedValkey, self.settings.plan);
        let root = self.settings.data_root.clone();
        let (mut warlock, valkey) = (self.fresh()?, ReplicatedValkey::start(&root, &[])?);
        for (name, clients) in LOCKS {
            let bar = locks::against_replicated(&mut warlock, &valkey, clients, plan)?;
            self.show(case, name, bar);
        }
        for (name, workload) in writes() {
            self.contest(case, name, workload, &mut warlock, &valkey)?;
        }
        drop((warlock, valkey));
        let library = SlowSyncs::build(Duration::from_millis(2))?;
        let (name, value) = library.variable();
        let wrapper = ["env".to_owned(), format!("{name}={value}")];
        let mut options = WarlockOptions::new(self.settings.warlockd.clone());
        options.environment.push((name, value));
        let (mut warlock, valkey) =
            (Warlock::start(&root, &options)?, ReplicatedValkey::start(&root, &wrapper)?);
        let bar = locks::against_replicated(&mut warlock, &valkey, 50, plan)?;
        self.show(case, "take and release a lock, syncs of 2 ms", bar);
        Ok(())
    }

    pub(super) fn against_zookeeper(&mut self) -> Result<()> {
        let (case, plan) = (Case::AgainstZookeeper, self.settings.plan);
        let mut warlock = self.fresh()?;
        let zookeeper = ZooKeeper::start(&self.settings.data_root, KEYS)?;
        for (name, clients) in LOCKS {
            let bar = locks::against_zookeeper(&mut warlock, &zookeeper, clients, plan)?;
            self.show(case, name, bar);
        }
        writes()
            .into_iter()
            .try_for_each(|(name, load)| self.contest(case, name, load, &mut warlock, &zookeeper))
    }
}
