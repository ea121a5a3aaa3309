//! Keeps a static `warlockd` or `warlock-admin` from loading the host's name service modules.

use std::env;

const SOURCE: &str = "../warlock-server/src/name_service.c";

pub(crate) fn link() {
    let has = |name, value| env::var(name).is_ok_and(|all| all.split(',').any(|it| it == value));
    if has("CARGO_CFG_TARGET_FEATURE", "crt-static") && has("CARGO_CFG_TARGET_ENV", "gnu") {
        println!("cargo::rerun-if-changed={SOURCE}");
        // From an archive, the linker would not take it: nothing refers to a constructor.
        for object in cc::Build::new().file(SOURCE).compile_intermediates() {
            println!("cargo::rustc-link-arg-bins={}", object.display());
        }
    }
}
