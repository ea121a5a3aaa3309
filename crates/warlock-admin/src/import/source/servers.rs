//! The servers that hold the data behind an address, which may be a Sentinel or one of many shards.

use warlock_errors::ErrorCode;

use super::Source;
use super::sentinel::{Master, is_sentinel};
use super::shards::Layout;
use crate::cli::Import;
use crate::import::endpoint::Endpoint;
use crate::import::preflight::refuse_if_stale;
use crate::import::unfit;
use crate::output::failure::Failure;

/// Servers with disjoint keys, which together have all.
pub(in crate::import) struct Servers {
    pub(in crate::import) sources: Vec<Source>,
    origin: Origin,
}

/// Who says that these are the servers.
enum Origin {
    User,
    Sentinel(Box<Source>, Master),
    Cluster(Layout),
}

impl Servers {
    pub(in crate::import) fn behind(mut named: Source, options: &Import) -> Result<Self, Failure> {
        if is_sentinel(&named.call(&[b"INFO", b"server"])?) {
            let master = Master::ask(&mut named, options.master.as_deref())?;
            let sources = vec![master.reach(&named)?];
            return Ok(Self { sources, origin: Origin::Sentinel(Box::new(named), master) });
        }
        if options.master.is_some() {
            return Err(Failure {
                code: ErrorCode::InvalidUsage,
                message: format!("{} is no Sentinel", named.address),
                next: "Name a Sentinel, or leave out --master.",
            });
        }
        if !named.info("cluster")?.contains(&("cluster_enabled".into(), "1".into())) {
            return Ok(Self { sources: vec![named], origin: Origin::User });
        }
        named.read_as_replica();
        if options.shard {
            return Ok(Self { sources: vec![named], origin: Origin::User });
        }
        let layout = Layout::ask(&mut named)?;
        Ok(Self { sources: layout.reach(named)?, origin: Origin::Cluster(layout) })
    }

    /// Fails unless the servers hold all of the current data.
    pub(in crate::import) fn confirm(&mut self) -> Result<(), Failure> {
        self.sources.iter_mut().try_for_each(refuse_if_stale)?;
        match &mut self.origin {
            Origin::User => Ok(()),
            Origin::Cluster(layout) => {
                self.sources.iter_mut().try_for_each(|it| layout.confirm(it))
            }
            Origin::Sentinel(sentinel, master) => match Master::ask(sentinel, Some(&master.name)) {
                Ok(now) if now != *master => Err(unfit(
                    format!("{} has restarted, or is no longer the master", master.address),
                    "Import again from the Sentinel.",
                )),
                // The Sentinels may be stopped together with the application.
                Err(failure) if failure.code == ErrorCode::CannotConnect => Ok(()),
                other => other.map(drop),
            },
        }
    }

    /// Their addresses, for the summary.
    pub(in crate::import) fn name(&self) -> String {
        self.sources.iter().map(|source| &source.address[..]).collect::<Vec<_>>().join(", ")
    }
}
