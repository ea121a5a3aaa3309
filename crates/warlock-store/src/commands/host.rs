//! The executor as the host of wrappers and scripts.

use std::sync::Arc;

use warlock_data::access::Access;
use warlock_data::base::error::Outcome;
use warlock_data::log::entry::User;
use warlock_keyspace::features::scripts::Registered;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_lua::Chunk;
use warlock_resp::Request;

use super::executor::Executor;
use super::judge::judge_words;
use super::script_call::{Call, Known, Sha};
use super::spec::CommandSpec;
use super::step::{Host, Step};
use super::table::lookup;

impl Host for Executor {
    fn check(
        &self,
        shared: &Shared,
        request: &Request<'_>,
    ) -> Result<&'static CommandSpec, String> {
        self.commands.check(shared, request)
    }

    fn is_built_in(&self, name: &[u8]) -> bool {
        lookup(name).is_some()
    }

    fn allows(&self, access: &Access, user: User, words: &[&[u8]]) -> bool {
        judge_words(access, (user, 0), words).is_ok()
    }

    fn run(&mut self, step: &mut Step<'_, '_, '_>, spec: &CommandSpec) {
        step.run(self, spec);
    }

    fn run_once(&mut self, step: &mut Step<'_, '_, '_>) -> Outcome {
        step.run_once(self)
    }

    fn last_script(&mut self) -> &mut Option<Known> {
        &mut self.scripts.last
    }

    fn compiled(
        &mut self,
        step: &mut Step<'_, '_, '_>,
        sha: Sha,
        length: usize,
    ) -> Outcome<Option<Arc<Chunk>>> {
        step.compiled(self, sha, length)
    }

    fn compile(&mut self, sha: Sha, name: &str, source: &[u8]) -> Result<Arc<Chunk>, String> {
        self.scripts.compile(sha, name, source)
    }

    fn forget_compiled(&mut self) {
        self.scripts.compiled.clear();
    }

    fn run_script(&mut self, step: &mut Step<'_, '_, '_>, call: Call<'_>) -> Outcome {
        step.run_script(self, call)
    }

    fn register(
        &mut self,
        step: &mut Step<'_, '_, '_>,
        chunk: &Arc<Chunk>,
    ) -> Outcome<Vec<Registered>> {
        step.register(self, chunk)
    }
}
