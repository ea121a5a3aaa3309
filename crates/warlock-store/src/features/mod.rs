//! Behaviour built on the keyspace. A feature takes a scope; a command or the applier calls it.

pub(crate) mod audit;
pub(crate) mod clients;
pub(crate) mod etcd;
pub(crate) mod eviction;
pub(crate) mod export;
pub(crate) mod feeds;
pub(crate) mod history;
pub(crate) mod locks;
pub(crate) mod objects;
pub(crate) mod parts;
pub(crate) mod passes;
pub(crate) mod pins;
pub(crate) mod placement;
pub(crate) mod scripts;
pub(crate) mod settings;
pub(crate) mod shadows;
pub(crate) mod watches;
