//! Feature versions, and everything that earlier versions do differently from today's code.
//!
//! A log entry is executed under the feature version that is in force at its slot: in a cluster
//! that is being upgraded, and whenever an old log is replayed. The result must then be that of the
//! release with this version, byte for byte. The rest of the crate is written for the newest
//! version and asks [`Version`] wherever an earlier one differs. `docs/internals/versions.md`
//! describes how to add a difference.

use crate::apply::applier::Applier;
use crate::base::limits::PARTS;
use crate::commands::Function;
use crate::commands::table::CommandSpec;
use crate::features::parts::STRINGS;
use crate::keyspace::scope::Scope;

/// The newest feature version that this program supports. All changes of the state machine between
/// two releases share one version.
pub const FEATURE_VERSION: u32 = 2;

/// How one feature version differs from the next.
struct Differences {
    version: u32,
    /// Commands and subcommands (`family|name`) that it lacks. Scripts can tell an unknown command
    /// from a forbidden one, so connection commands are listed too.
    missing_commands: &'static [&'static str],
    /// Directives that it lacks, by their first word.
    missing_directives: &'static [&'static str],
    /// Cluster settings that it lacks.
    missing_settings: &'static [&'static str],
    /// Commands that have other options or results, with their implementation in this version.
    functions: &'static [(&'static str, Function)],
}

/// Oldest first.
static EARLIER: &[Differences] = &[
    #[cfg(test)]
    tests::VERSION_0,
    // Release 0.1.0.
    Differences {
        version: 1,
        missing_commands: &["warlock|upgrade"],
        missing_directives: &[],
        missing_settings: &[],
        functions: &[],
    },
];

/// A feature version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) u32);

impl Version {
    /// That of a state which has no record of its version.
    pub(crate) const FIRST: Self = Self(1);
    pub(crate) const NEWEST: Self = Self(FEATURE_VERSION);

    /// The first version that has this command or subcommand.
    pub(crate) fn of(spec: &CommandSpec) -> Self {
        let lacking = EARLIER.iter().rfind(|it| it.missing_commands.contains(&spec.name));
        lacking.map_or(Self::FIRST, |it| Self(it.version + 1))
    }

    #[inline]
    pub(crate) fn has_command(self, spec: &CommandSpec) -> bool {
        !self.differences().any(|it| it.missing_commands.contains(&spec.name))
    }

    pub(crate) fn has_directive(self, name: &[u8]) -> bool {
        let mut missing = self.differences().flat_map(|it| it.missing_directives);
        !missing.any(|it| it.as_bytes() == name)
    }

    pub(crate) fn has_setting(self, name: &str) -> bool {
        !self.differences().any(|it| it.missing_settings.contains(&name))
    }

    /// What executes the command in this version.
    #[inline]
    pub(crate) fn function(self, spec: &CommandSpec) -> Option<Function> {
        if self >= Self::NEWEST {
            return spec.function;
        }
        let mut replaced = self.differences().flat_map(|it| it.functions);
        replaced.find(|(name, _)| *name == spec.name).map(|(_, old)| *old).or(spec.function)
    }

    /// From this version to the newest.
    #[inline]
    fn differences(self) -> impl Iterator<Item = &'static Differences> {
        EARLIER.iter().filter(move |it| it.version >= self.0)
    }
}

impl Applier {
    /// Executes batches under at least this feature version, from the next one on. A version that
    /// is in force never falls. Without this call it is the newest, [`FEATURE_VERSION`].
    pub const fn request_feature_version(&mut self, version: u32) {
        self.requested_version = Version(version);
    }

    /// The feature version in force.
    #[must_use]
    pub fn feature_version(&self) -> u32 {
        self.shared.version().0
    }

    /// Puts the requested version into force. It is recorded in the state, so that it is part of
    /// every snapshot and backup, and replicas that disagree about it have different digests.
    pub(crate) fn raise_version(&mut self) {
        let requested = self.requested_version;
        if requested > self.shared.version() {
            self.shared.publish_version(requested);
            let mut scope = self.scope(PARTS);
            scope.put_string(scope.key(RECORD), &requested.0.to_le_bytes(), None);
        }
    }

    /// Takes over the version that a restored state records.
    pub(crate) fn load_version(&self) {
        let mut scope = Scope::of_log(&self.shared, PARTS, &self.state, 0);
        let record = scope.string(scope.key(RECORD)).expect(STRINGS);
        let number = record.and_then(|it| it.bytes().first_chunk().copied());
        self.shared.publish_version(number.map(u32::from_le_bytes).map_or(Version::FIRST, Version));
    }
}

/// Key of the version in the hidden database.
const RECORD: &[u8] = b"VERSION";

#[cfg(test)]
mod tests;
