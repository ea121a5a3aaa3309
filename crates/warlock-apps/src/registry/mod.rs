//! The domain registry: a directory of where users can be reached. It follows Pereira, *Domain
//! Registry: a Highly Available Infrastructure for Hyperty Discovery*, and the REST interface of
//! the reTHINK project.
//!
//! It is also the worked example of a service on Warlock. It keeps no state of its own: each
//! request is one command or script, which runs with the rights of the caller.
//!
//! | module | contents |
//! |---|---|
//! | `hyperties`, `objects`, `service` | the routes |
//! | `search` | the filter in a query string |
//! | `store`, `scripts/` | the keys, and the Lua that reads and changes them |
//! | `record` | a record between JSON and its stored form |
//! | `answer` | responses |
//! | `schema` | the bodies, and the test that generates `openapi.json` |

mod answer;
mod changes;
mod hyperties;
mod limits;
mod objects;
mod record;
#[cfg(test)]
mod schema;
mod search;
mod service;
mod store;

use axum::Extension;
use warlock_gateway::routes::Application;
use warlock_gateway::server::Wording;

/// The settings of the registry.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// A greater `expires` is lowered to this, in seconds.
    pub expires_max: u64,
}

/// Has the gateway's own errors on the registry's paths look like the registry's.
pub const WORDING: Wording =
    Wording { segments: &["hyperty", "dataobject", "registry", "live"], body: answer::reworded };

/// The routes of the registry.
#[must_use]
pub fn router(options: Options) -> Application {
    let router = hyperties::routes().merge(objects::routes()).merge(service::routes());
    let description = include_str!("openapi.json");
    Application { router: router.layer(Extension(options)), description, is_for_apps: false }
}
