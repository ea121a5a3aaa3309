//! What a node knows of an entry before the log has executed it.

use warlock_resp::Request;
use warlock_store::CommandSpec;

use super::CostKey;

/// What a command or a transaction asks of the log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand {
    /// An upper bound on its length in the log, in bytes.
    pub(crate) length: usize,
    pub(crate) cost_key: Option<CostKey>,
    /// It may look at much more than its words name.
    pub(crate) is_heavy: bool,
}

impl Demand {
    #[inline]
    pub(crate) fn of(spec: &CommandSpec, request: Request<'_>) -> Self {
        const ARGUMENT_HEAD: usize = 16;
        let length = request.args().map(|argument| argument.len() + ARGUMENT_HEAD).sum();
        let (spec, request) = spec.innermost(&request).unwrap_or((spec, request));
        let cost_key = CostKey::of(spec, request);
        let is_heavy = cost_key.is_some() && !spec.runs_script();
        Self { length, cost_key, is_heavy }
    }

    /// That of an entry which is no command on data.
    pub(crate) fn of_length(length: usize, is_heavy: bool) -> Self {
        Self { length, is_heavy, ..Self::default() }
    }

    /// Adds the next command of a transaction.
    pub(crate) fn add(&mut self, next: Self) {
        self.cost_key = next.cost_key.map(|key| key.after(self.cost_key)).or(self.cost_key);
        self.is_heavy |= next.is_heavy;
    }
}
