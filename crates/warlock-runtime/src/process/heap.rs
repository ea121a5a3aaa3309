//! The allocator that the program has chosen.

use std::sync::OnceLock;

use warlock_node::client::HeapFacts;

/// What a node needs of its allocator, beside memory.
pub trait Allocator: Sync {
    /// Starts a thread that returns free pages to the system.
    fn start_purging(&self) -> Result<(), String>;

    /// Its present statistics.
    fn facts(&self) -> Option<HeapFacts>;
}

static ALLOCATOR: OnceLock<&dyn Allocator> = OnceLock::new();

/// Makes the global allocator known.
pub fn install(allocator: &'static dyn Allocator) {
    ALLOCATOR.get_or_init(|| allocator);
}

/// Has free memory returned also while the process is idle. Call it after any change of the user.
pub fn start_purging() {
    if let Some(Err(error)) = ALLOCATOR.get().map(|allocator| allocator.start_purging()) {
        tracing::warn!(
            %error,
            "cannot start the allocator's thread, so an idle node keeps its free memory: raise \
             the limits on threads and memory"
        );
    }
}

/// The allocator's present statistics.
pub fn facts() -> Option<HeapFacts> {
    ALLOCATOR.get()?.facts()
}

/// The resident memory of the whole process; zero if unknown.
pub(crate) fn resident_bytes() -> u64 {
    reported_bytes("/proc/self/status", "VmRSS:")
}

/// What the kernel says in `file` behind `name`, in bytes; zero if it does not say.
pub(crate) fn reported_bytes(file: &str, name: &str) -> u64 {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|it| it.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) * 1024
}
