//! The processes that work for the gateway, so that their failure does not end the node.

use rustix::process::{Resource, Rlimit, setrlimit};

/// Makes the command that starts this program again.
pub(crate) type WorkerCommand = fn() -> std::process::Command;

/// Limits this process to so many bytes of `memory`, and forbids core dumps.
pub(crate) fn limit_memory(memory: Resource, bytes: u64) {
    for (resource, limit) in [(memory, bytes), (Resource::Core, 0)] {
        // A service manager may forbid the call, and then has limits of its own.
        _ = setrlimit(resource, Rlimit { current: Some(limit), maximum: Some(limit) });
    }
}
