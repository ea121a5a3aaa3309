//! `warlockd`, the Warlock daemon.

#[cfg(warlock_mutants)]
compile_error!("warlock_mutants: warlockd is never built with mutants");

fn main() -> std::process::ExitCode {
    warlock_server::cli::main()
}
