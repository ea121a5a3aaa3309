//! Where Cargo has put the running program.

use std::env;
use std::path::PathBuf;

/// The directory of the profile that this program was built with, such as `target/debug`. For a
/// copy of the program, it is the directory of the copy.
#[must_use]
pub fn target() -> PathBuf {
    let program = env::current_exe().expect("the path of this program is known");
    // Cargo keeps test programs some levels below it, in a layout that it may change.
    let profile = program.ancestors().find(|it| it.join(".cargo-lock").exists());
    profile.or(program.parent()).expect("a program is in a directory").to_owned()
}
