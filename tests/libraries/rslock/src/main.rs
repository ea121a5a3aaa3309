//! rslock through the nodes whose addresses are the arguments, after the name of the test.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rslock::{LockError, LockManager};

const TTL: Duration = Duration::from_secs(60);

fn manager(address: &str) -> LockManager {
    let mut manager = LockManager::new(vec![format!("redis://{address}")]);
    manager.set_retry(2, Duration::from_millis(20));
    manager
}

/// Counts in a way that loses what another one counts meanwhile.
async fn count(manager: LockManager, counter: Arc<AtomicU32>) {
    for _ in 0..10 {
        let lock = manager.acquire_no_guard("counter", TTL).await.expect("it tries for ever");
        let seen = counter.load(Ordering::SeqCst);
        manager.extend(&lock, TTL).await.expect("the holder extends");
        counter.store(seen + 1, Ordering::SeqCst);
        manager.unlock(&lock).await;
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let nodes: Vec<String> = std::env::args().skip(2).collect();
    let (first, second) = (manager(&nodes[0]), manager(&nodes[1]));
    let lock = first.lock("report", TTL).await.expect("nobody holds it");
    assert!(matches!(second.lock("report", TTL).await, Err(LockError::Unavailable)));
    first.unlock(&lock).await;
    second.lock("report", TTL).await.expect("it was released");
    assert!(first.extend(&lock, TTL).await.is_err(), "who has released it extends it");

    let counter = Arc::new(AtomicU32::new(0));
    let mut contenders = tokio::task::JoinSet::new();
    for node in nodes.iter().cycle().take(6) {
        contenders.spawn(count(manager(node), Arc::clone(&counter)));
    }
    contenders.join_all().await;
    assert_eq!(counter.load(Ordering::SeqCst), 60);
}
