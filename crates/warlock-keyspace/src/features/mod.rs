//! Behaviour built on the keyspace. A feature takes a scope; a command or the applier calls it.

pub mod apps;
pub mod audit;
pub mod clients;
pub mod declarations;
pub mod etcd;
pub mod eviction;
pub mod export;
pub mod feeds;
pub mod history;
mod key_pass;
pub mod locks;
pub mod objects;
pub mod parts;
pub mod passes;
pub mod pins;
pub mod placement;
pub mod quotas;
pub mod redis_size;
pub mod room;
pub mod scripts;
pub mod settings;
pub mod shadows;
pub mod watches;
