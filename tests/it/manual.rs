//! Runs the examples of the manual, as they stand on its pages.
//!
//! Other tests run the rest: `tests/libraries/recipes.py` the recipes, `scripts/stages/pods.sh` the
//! Kubernetes manifest, and `scripts/test-full readme package` the installation.

mod compatibility;
mod curl;
mod feeds;
mod load_balancer;
mod machines;
mod operating;
pub(crate) mod page;
mod proxies;
mod sessions;
mod standby;
