//! The conformance suite against real servers, started and reached as a node does it.
//! `WARLOCK_SIDE_PROGRAM` names another one than `redis-server`.

use std::env;

use parking_lot::Mutex;
use warlock_store::{Backend, conformance};
use warlock_support::needs;

use super::*;

#[test]
fn a_side_server_conforms() {
    needs!("redis-server");
    let program = env::var("WARLOCK_SIDE_PROGRAM").unwrap_or_else(|_| "redis-server".to_owned());
    let directories = Mutex::new(Vec::new());
    conformance::check_all(|| {
        let directory = tempfile::tempdir().unwrap();
        let path = AnchoredPath::open(directory.path()).unwrap();
        let (server, target) = ChildServer::start(&program, &path).unwrap();
        let mut link = Link::open(target, Some(server), &path).unwrap();
        directories.lock().push(directory);
        link.set_up().unwrap();
        Backend::Redis(Arc::new(
            RedisBackend::open(Box::new(link), |fault| panic!("{fault:?}")).unwrap(),
        ))
    });
}
