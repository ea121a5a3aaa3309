//! Sets the version of `warlockd`, and links the options of its allocator and its name service.

mod name_service;
mod version;

const OPTIONS: &str = "src/jemalloc_options.c";

fn main() {
    version::emit();
    name_service::link();
    println!("cargo::rerun-if-changed={OPTIONS}");
    // From an archive, the linker would not take it: jemalloc has a weak symbol of that name.
    for object in cc::Build::new().file(OPTIONS).compile_intermediates() {
        println!("cargo::rustc-link-arg-bins={}", object.display());
    }
}
