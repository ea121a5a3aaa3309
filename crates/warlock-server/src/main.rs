//! `warlockd`, the Warlock daemon.
//!
//! All but the allocator is in `warlock-daemon`, which is optimised for size. Link-time
//! optimisation takes its level from this crate, and a new commit recompiles only this crate.

#[cfg(warlock_mutants)]
compile_error!("warlock_mutants: warlockd is never built with mutants");

mod jemalloc;

fn main() -> std::process::ExitCode {
    warlock_daemon::main(env!("VERSION_AND_COMMIT"), &jemalloc::Jemalloc)
}
