//! Lists the whole folder periodically while the log is being stored, to detect lost objects and to
//! delete expired ones (V7).

use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use warlock_admin::shared::Failure;

use crate::catalog::Catalog;
use crate::store::folder::Folder;
use crate::time::Time;

/// The number of inspections per retention period, and the limits of the pause between two.
const INSPECTIONS: u32 = 8;
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_hours(1));

pub(super) struct Upkeep<'a> {
    folder: &'a Folder,
    keep: Duration,
    running: JoinSet<Result<Option<Loss>, Failure>>,
    began_at: Option<Instant>,
    problem: Option<String>,
}

/// The store lacks an object that the newest state needs.
#[derive(Debug)]
pub(super) struct Loss {
    /// The last time that can be restored.
    pub(super) restorable: Option<Time>,
}

impl<'a> Upkeep<'a> {
    pub(super) fn new(folder: &'a Folder, keep: Duration) -> Self {
        Self { folder, keep, running: JoinSet::new(), began_at: None, problem: None }
    }

    /// Starts an inspection if one is due. `date` is the cluster's time. The state before the slot
    /// `restorable`, if any, has been stored completely.
    pub(super) fn start_if_due(&mut self, date: Time, restorable: Option<u64>) {
        let pause = (self.keep / INSPECTIONS).clamp(PAUSES.0, PAUSES.1);
        if self.running.is_empty() && self.began_at.is_none_or(|at| at.elapsed() >= pause) {
            self.began_at = Some(Instant::now());
            // A single clock that runs ahead must not expire anything.
            let now = date.min(Time::now());
            self.running.spawn(inspect(self.folder.clone(), now, self.keep, restorable));
        }
    }

    /// Takes the result of an inspection that has ended.
    pub(super) fn take_loss(&mut self) -> Option<Loss> {
        let outcome = self.running.try_join_next()?.expect("an inspection does not panic");
        self.problem = outcome.as_ref().err().map(|it| format!("nothing expires: {}", it.message));
        outcome.ok()?
    }

    pub(super) fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }
}

async fn inspect(
    folder: Folder,
    now: Time,
    keep: Duration,
    restorable: Option<u64>,
) -> Result<Option<Loss>, Failure> {
    let catalog = Catalog::new(folder.list(drop).await?);
    let last = catalog.periods().pop();
    if restorable.is_some_and(|slot| last.is_none_or(|last| last.last_slot + 1 < slot)) {
        return Ok(Some(Loss { restorable: last.map(|last| last.to) }));
    }
    let expired = catalog.expired(now.before(keep), now);
    drop(catalog);
    folder.delete(&expired).await.map(|()| None)
}
