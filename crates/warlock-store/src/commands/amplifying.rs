//! Short commands that can store far more than they carry (T8).
//!
//! Their size is known only afterwards. Under a quota, they are therefore undone like a script.

use warlock_data::base::limits::QUOTA_EXCESS_BYTES_LEAST;
use warlock_data::base::version::Feature;
use warlock_data::value::item::Item;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_resp::Request;

use super::executor::Executor;
use super::room;
use super::spec::CommandSpec;
use super::step::Step;

impl Step<'_, '_, '_> {
    /// Executes its request, and refuses it if it takes a quota far beyond its limit.
    #[inline(never)]
    pub(super) fn execute_within_quotas(&mut self, executor: &mut Executor, spec: &CommandSpec) {
        // A transaction is judged when it has ended.
        let is_judged = self.scope.state().undo.is_none()
            && self.scope.shared.has(Feature::ExactLimits)
            && (room::may_grow_app(&self.scope.state().quotas, spec, self.request)
                || may_amplify(self.scope, spec, self.request));
        let position = self.reply.position();
        if is_judged {
            self.scope.state_mut().begin_changes();
            room::force_if_app_grows(self.scope, spec, self.request);
        }
        self.execute(executor, spec);
        if !is_judged {
            return;
        }
        match room::check_excess(self.scope) {
            Ok(()) => self.scope.state_mut().end_changes(),
            Err(error) => {
                self.scope.undo_changes();
                self.wait = None;
                self.reply.take_back_to(position);
                self.reply.error(&error.text(spec.name));
            }
        }
    }
}

fn may_amplify(scope: &mut Scope<'_>, spec: &CommandSpec, request: Request<'_>) -> bool {
    let quotas = &scope.state().quotas;
    let offset = match spec.name {
        _ if !spec.accepts_length(request.len()) => return false,
        "rename" | "renamenx" => {
            return quotas.of(&request[2]).is_some_and(|quota| !quota.covers(&request[1]));
        }
        _ if spec.copies_keys() => return request.args().any(|word| quotas.of(word).is_some()),
        _ => spec.write_offset(request),
    };
    // Undoing copies the string, which a write within its length must not pay for.
    let Some(offset) = offset.filter(|offset| *offset >= QUOTA_EXCESS_BYTES_LEAST) else {
        return false;
    };
    let held = scope.get(scope.key(&request[1])).ok().flatten().map_or(0, Item::footprint);
    offset >= held + QUOTA_EXCESS_BYTES_LEAST
}
