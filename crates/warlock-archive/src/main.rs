//! `warlock-archive`. All code is in the library, which can compile beside `warlockd`.

fn main() -> std::process::ExitCode {
    warlock_archive::main()
}
