//! Sets the version of `warlock-archive`, and links the options of its name service.

#[path = "../warlock-server/name_service.rs"]
mod name_service;
#[path = "../warlock-server/version.rs"]
mod version;

fn main() {
    version::emit();
    name_service::link();
}
