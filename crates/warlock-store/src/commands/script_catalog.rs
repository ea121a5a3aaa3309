//! The scripts and functions that one thread can run beside the log, ready to run.
//!
//! They are found by the second word of a request as it is, so a call hashes nothing and locks
//! nothing. An entry is valid while the database of scripts keeps its digest.

use std::collections::BTreeMap;
use std::sync::Arc;

use warlock_data::base::limits::{CATALOG_SHARE, COMPOUND_SOURCE_LENGTH, PARTS};
use warlock_keyspace::features::apps::scripts::SCRIPTS;
use warlock_keyspace::features::scripts::{Dialect, Flags, Invocation, sha1_hex};
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_lua::Chunk;
use warlock_resp::{Request, mutant};

use super::executor::Executor;
use super::legacy::Legacy as _;
use super::script_cache::ScriptCache;
use super::script_call::Sha;
use super::script_host::compile_source;
use super::spec::{CommandSpec, Flag, ScriptName};
use super::step::Step;
use super::{CommandError, Outcome, functions, scripting};

/// Bytes that an entry takes beside its word.
const ENTRY_BYTES: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// That of what is compiled.
    dialect: Option<Dialect>,
    /// Where the entry of a word is: by [`ScriptName`], and by whether the command ends in `_RO`.
    places: [[BTreeMap<Box<[u8]>, usize>; 2]; 3],
    entries: Vec<Entry>,
    chunks: ScriptCache,
}

#[derive(Debug)]
struct Entry {
    digest: u64,
    /// `None` if it may write, or is too long.
    script: Option<Script>,
}

/// A script or a function that changes nothing.
#[derive(Debug)]
pub(crate) struct Script {
    chunk: Arc<Chunk>,
    /// What errors call it.
    name: Vec<u8>,
    /// The name of a function, in lower case.
    function: Option<Vec<u8>>,
}

/// What the state knows of a script or a function.
#[derive(Debug)]
struct Stored {
    sha: Sha,
    length: usize,
    flags: Option<Flags>,
    /// The name of a function, and that of its library.
    function: Option<(String, Vec<u8>)>,
}

impl Catalog {
    pub(crate) fn new(shared: &Shared) -> Self {
        Self { chunks: ScriptCache::new(shared), ..Self::default() }
    }

    /// The script of a valid request, with the digest under which the state has it. `None` if the
    /// log has to run it. It never waits for a lock.
    pub(crate) fn find(
        &mut self,
        shared: &Shared,
        (spec, request): (&CommandSpec, &Request<'_>),
        may_compile: bool,
    ) -> Option<(&Script, u64)> {
        let word = request.arg(1).filter(|word| word.len() <= COMPOUND_SOURCE_LENGTH)?;
        let (naming, is_read_only) = (spec.routing.script?, spec.has_flag(Flag::ReadOnly));
        if naming == ScriptName::Source && !is_read_only && !scripting::declares_no_writes(word) {
            return None;
        }
        let dialect = Some(shared.version().dialect());
        if self.dialect != dialect {
            *self = Self { dialect, ..Self::new(shared) };
        }
        let (row, column) = (naming as usize, usize::from(is_read_only));
        let known = self.places[row][column].get(word).copied();
        let is_valid = |entry: &Entry| {
            entry.digest == shared.scripts_digest() || mutant!(FlushedScriptStillRuns)
        };
        let place = match known {
            Some(place) if is_valid(&self.entries[place]) => place,
            _ if self.chunks.bytes() > self.chunks.bytes_max() / CATALOG_SHARE => {
                *self = Self::new(shared);
                return self.find(shared, (spec, request), may_compile);
            }
            Some(place) => {
                self.entries[place] =
                    self.load(shared, (naming, is_read_only), word, may_compile)?;
                place
            }
            None => {
                let entry = self.load(shared, (naming, is_read_only), word, may_compile)?;
                self.places[row][column].insert(word.into(), self.entries.len());
                self.entries.push(entry);
                self.chunks.count(ENTRY_BYTES + word.len());
                self.entries.len() - 1
            }
        };
        let Entry { digest, script } = &self.entries[place];
        Some((script.as_ref()?, *digest))
    }

    /// `None` if the state does not have the script, or the applier is in the way.
    fn load(
        &mut self,
        shared: &Shared,
        (naming, is_read_only): (ScriptName, bool),
        word: &[u8],
        may_compile: bool,
    ) -> Option<Entry> {
        let mut scope = Scope::of_reader(shared, PARTS, 0, None);
        let Stored { sha, length, flags, function } = Stored::find(&mut scope, naming, word)?;
        // The applier publishes the digest before it releases the lock that is held here.
        let digest = shared.scripts_digest();
        if !flags.map_or(is_read_only, Flags::only_reads) || length > COMPOUND_SOURCE_LENGTH {
            return Some(Entry { digest, script: None });
        }
        if may_compile && self.chunks.get(&sha).is_none() {
            let (name, source) = match &function {
                Some((_, library)) => (functions::CHUNK, functions::source(&mut scope, library)),
                None => (scripting::CHUNK, scripting::with_source(&mut scope, sha, <[u8]>::to_vec)),
            };
            drop(scope);
            let chunk = compile_source(name, &source.ok()??).ok()?;
            self.chunks.insert(sha, chunk);
        }
        let chunk = Arc::clone(self.chunks.get(&sha)?);
        let name = function.as_ref().map_or(&sha.0[..], |(name, _)| name.as_bytes()).to_vec();
        let function = function.map(|_| word.to_ascii_lowercase());
        Some(Entry { digest, script: Some(Script { chunk, name, function }) })
    }
}

impl Stored {
    fn find(scope: &mut Scope<'_>, naming: ScriptName, word: &[u8]) -> Option<Self> {
        let sha = match naming {
            ScriptName::Source => Sha(sha1_hex(word)),
            ScriptName::Sha => scripting::parse_sha(word)?,
            ScriptName::Function => return Self::of_function(scope, word),
        };
        scope.try_lock(scope.key(SCRIPTS)).ok()?;
        let look = |source: &[u8]| (source.len(), scripting::parse_flags(source));
        let (length, flags) = scripting::with_source(scope, sha, look).ok()??;
        Some(Self { sha, length, flags: flags.ok()?, function: None })
    }

    fn of_function(scope: &mut Scope<'_>, name: &[u8]) -> Option<Self> {
        scope.try_lock(scope.key(functions::FUNCTIONS)).ok()?;
        let found = functions::find(scope, &name.to_ascii_lowercase()).ok()??;
        Some(Self {
            sha: Sha(found.sha),
            length: found.length,
            flags: Some(Flags::from_byte(found.flags)),
            function: Some((found.name, found.library)),
        })
    }
}

impl Script {
    /// Runs it for the request of `step`. The log answers a request with a wrong number of keys.
    pub(crate) fn run(&self, step: &mut Step<'_, '_, '_>, executor: &mut Executor) -> Outcome {
        let (words, keys) =
            scripting::keys_and_arguments(step).map_err(|_| CommandError::Undecided)?;
        let ((keys, arguments), function) = (words.split_at(keys), self.function.as_deref());
        let invocation = Invocation { chunk: &self.chunk, function, keys, arguments };
        step.run_script_beside(executor, invocation, &self.name)
    }
}
