//! What operators do: settings, membership changes, backups, upgrades and monitoring.

mod admin;
mod admission;
mod audit;
mod backends;
mod backing_redis;
mod dev;
mod enrolment;
mod export;
mod history;
mod http;
mod import;
mod login;
mod membership;
mod memory;
mod migrate;
mod monitoring;
mod program;
mod recovery;
mod service;
mod settings;
mod side_servers;
mod stop;
mod system_calls;
mod tls;
mod tools;
mod units;
pub(crate) mod upgrade;
