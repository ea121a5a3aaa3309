//! Sets the version of `warlock-admin`.

#[path = "../warlock-server/version.rs"]
mod version;

fn main() {
    version::emit();
}
