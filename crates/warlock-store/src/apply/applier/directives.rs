//! Applies directives: the entries that nodes write, about settings, clients and long commands.
//!
//! A new directive is also listed in `commands/legacy.rs`.

use std::sync::Arc;

use warlock_data::base::limits::{CLIENTS, PARTS};
use warlock_data::log::directive::Directive;
use warlock_keyspace::features::clients::{self, offers, subscriptions};
use warlock_keyspace::features::eviction::chooser::Chooser;
use warlock_keyspace::features::{apps, parts, quotas, redis_size, room, settings, watches};
use warlock_keyspace::keyspace::clients::topics::Topic;
use warlock_keyspace::keyspace::refusals::Context;
use warlock_resp::{ReplyWriter, Request, mutant};

use super::Applier;
use super::batch::{NAME_LENGTH, Proposal};
use super::replies::MALFORMED;
use crate::apply::{admin, rights};
use crate::commands::legacy::Legacy as _;

const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

impl Applier {
    /// Parses a directive. One that the feature version in force lacks is [`Directive::Nothing`].
    pub(super) fn directive<'a>(&self, request: &Request<'a>) -> Directive<'a> {
        match self.keyspace.shared.version().has_directive(request.name()) {
            true => Directive::parse(request),
            false => Directive::Nothing,
        }
    }
    /// Applies a directive. One that is [no step](Directive::is_step) comes with its proposal.
    pub(super) fn direct(
        &mut self,
        directive: Directive<'_>,
        proposal: Option<&Proposal<'_>>,
        reply: &mut ReplyWriter<'_>,
    ) {
        let (exists, keyspace) = (self.setting_exists(), &mut self.keyspace);
        if let Err(denial) = rights::judge_directive(&keyspace.state, directive) {
            return reply.error(&keyspace.state.deny(&denial, Context::TopLevel));
        }
        match (directive, proposal) {
            (Directive::Keep(part), Some(it)) => {
                parts::keep(&mut keyspace.scope(PARTS), &it.name, part);
            }
            (Directive::Drop(names), Some(_)) => {
                drop(parts::take(&mut keyspace.scope(PARTS), names.as_chunks::<NAME_LENGTH>().0));
            }
            (Directive::Reset(node), Some(_)) => {
                let is_allowed = parts::allow_reset(&mut keyspace.scope(PARTS), node);
                let node = node.try_into().ok().map(u16::from_le_bytes);
                self.progress.outcome.reset = node.map(|node| (node, is_allowed));
            }
            (Directive::Nothing, Some(_)) => reply.error(MALFORMED),
            // What a deposed master did not hear is ignored.
            (Directive::Absent(_) | Directive::Overdue(_), Some(_)) => {}
            (Directive::Limit(bytes), _) => {
                settings::limit_memory(keyspace, bytes, &exists);
                room::store(keyspace);
            }
            (Directive::Size(content), _) => redis_size::record(keyspace, content),
            (Directive::Configure(new), _) => settings::configure(keyspace, new, &exists, reply),
            (Directive::Admin(act), _) => {
                let before = Arc::clone(&keyspace.state.access);
                admin::apply(keyspace, act, &exists, reply);
                rights::revoke(keyspace, &before);
                if !Arc::ptr_eq(&before, &keyspace.state.access) {
                    apps::end_removed(keyspace, &before);
                    quotas::link_apps(keyspace);
                }
            }
            (Directive::Address(address), _) => address.clone_into(&mut self.address),
            (Directive::Modules(it), _) => settings::name_module_commands(keyspace, it, &exists),
            (Directive::Track, _) if let Some(caller) = keyspace.state.caller => {
                subscriptions::subscribe(&mut keyspace.scope(CLIENTS), caller, Topic::Keys, b"");
                reply.simple("OK");
            }
            (Directive::Watch(keys), _) => watches::register(&mut keyspace.scope(0), keys, reply),
            (Directive::TimeOut(id), _) => clients::unblock(keyspace, id, None, reply),
            (Directive::Unblock(id), _) => clients::unblock(keyspace, id, Some(UNBLOCKED), reply),
            (Directive::Cancel(connections), _) => clients::cancel(keyspace, connections),
            (Directive::Resume(connections), _) => self.note_resumed(connections),
            (Directive::Present, _) => clients::note_present(keyspace),
            (Directive::Relayed, _) => {
                self.progress.outcome.relayed.push(keyspace.state.clients.origin().node);
                clients::note_present(keyspace);
            }
            (Directive::Alive(slot), _) => offers::note_alive(keyspace, slot),
            (Directive::Absent(node), _) => clients::note_absent(keyspace, node),
            (Directive::Awaited(node), _) => clients::note_awaited(keyspace, node),
            (Directive::Overdue(node), _) => clients::note_overdue(keyspace, node),
            (Directive::Evict(named), _) => {
                self.chooser.note_applied(named);
                let own = mutant!(VictimsOfNode).then(|| Chooser::default().choose(keyspace, true));
                self.evict_named(own.flatten().as_deref().unwrap_or(named));
            }
            _ => reply.error("ERR the directive was damaged on its way into the log"),
        }
    }
}
