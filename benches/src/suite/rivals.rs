//! The cases that compare a cluster with Valkey, and with a baseline if there is one.

use super::{Case, Suite};
use crate::Result;
use crate::cases::applications::Application;
use crate::cases::locks;
use crate::cases::standard::{self, Standard};
use crate::report::{Bar, Floor};
use crate::system::redis::Redis;
use crate::system::rival::Rival;
use crate::system::warlock::{Warlock, WarlockOptions};

impl Suite {
    /// Compares the shared cluster with the baseline, or else with Redis, and then with Valkey.
    pub(super) fn compete(&mut self, case: Case, standard: &Standard) -> Result<()> {
        let (plan, root) = (self.settings.plan, self.settings.data_root.clone());
        let baseline = match self.baseline.take() {
            // Its load would go to the master.
            _ if case == Case::Follower => None,
            None => self.start_baseline()?,
            running => running,
        };
        let (warlock, redis) = self.shared()?;
        let rival = baseline.as_ref().map_or(Rival::Redis(redis), Rival::Baseline);
        let result = standard.against(case.name(), warlock, rival, plan)?;
        self.record(result);
        // Valkey comes last, so that a machine without it still gets the other figures.
        let valkey = self.valkey.take().map_or_else(|| Redis::start_valkey(&root), Ok)?;
        let result =
            standard.against(case.name(), self.shared()?.0, Rival::Redis(&valkey), plan)?;
        self.record(result);
        (self.valkey, self.baseline) = (Some(valkey), baseline);
        Ok(())
    }

    /// Each type gets empty systems: else it would pay for snapshots of what the others have left.
    pub(super) fn compete_with_types(&mut self) -> Result<()> {
        for commands in Standard::types() {
            self.stop_shared();
            commands.iter().try_for_each(|command| self.compete(Case::Types, command))?;
        }
        self.stop_shared();
        Ok(())
    }

    pub(super) fn compete_through_follower(&mut self) -> Result<()> {
        let (case, alone) = (Case::Follower, (1, 1, 100));
        self.stop_shared();
        let follower = self.shared()?.0.use_follower()?;
        let name = "SET through a follower";
        self.compete(case, &Standard::strings(name, (50, 1, 0), Floor::AtLeast(0.85)))?;
        let name = "GET of one connection on a follower";
        self.compete(case, &Standard::strings(name, alone, Floor::None))?;
        standard::give_read_lease(self.shared()?.0, follower)?;
        let name = "GET of one connection on a follower with a read lease";
        self.compete(case, &Standard::strings(name, alone, Floor::AtLeast(1.0)))?;
        self.stop_shared();
        Ok(())
    }

    pub(super) fn compare_applications(&mut self, case: Case, all: &[Application]) -> Result<()> {
        let plan = self.settings.plan;
        all.iter().try_for_each(|application| {
            self.compare_fresh(|ours, rival| application.compare(case.name(), ours, rival, plan))
        })
    }

    pub(super) fn compare_lock_rates(&mut self) -> Result<()> {
        let plan = self.settings.plan;
        self.compare_fresh(|ours, rival| locks::compare_rates(ours, rival, plan))
    }

    /// Compares a new cluster with a new baseline, and another one with a new Valkey.
    fn compare_fresh(
        &mut self,
        compare: impl Fn(&mut Warlock, Rival<'_>) -> Result<Bar>,
    ) -> Result<()> {
        if let Some(baseline) = self.start_baseline()? {
            let bar = compare(&mut self.fresh()?, Rival::Baseline(&baseline))?;
            self.bars.push(bar);
        }
        let (mut warlock, valkey) = (self.fresh()?, Redis::start_valkey(&self.settings.data_root)?);
        self.bars.push(compare(&mut warlock, Rival::Redis(&valkey))?);
        Ok(())
    }

    fn start_baseline(&self) -> Result<Option<Warlock>> {
        let options = self.settings.baseline.clone().map(WarlockOptions::new);
        options.map(|options| Warlock::start(&self.settings.data_root, &options)).transpose()
    }
}
