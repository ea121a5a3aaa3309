//! Clients that hold, wait and listen while other nodes restart.

use warlock_tests::{Client, Node, eventually, text};

/// Longer than any test.
const TTL_MS: &str = "3600000";

/// A lock that is held through a session, and a request that waits for it. Both outlast every node.
pub(super) struct HeldLock {
    session: String,
    token: String,
}

impl HeldLock {
    pub(super) fn acquire(node: &Node) -> Self {
        let mut client = node.connect();
        let session = client.text(&["SESSION.OPEN", TTL_MS]);
        let token = client.text(&["LOCK.ACQUIRE", "held", "holder", "SESSION", &session]);
        assert_eq!(Self::ask_for_turn(&mut client), "QUEUED");
        Self { session, token }
    }

    fn ask_for_turn(client: &mut Client) -> String {
        client.text(&["LOCK.ACQUIRE", "held", "waiter", "PX", TTL_MS, "QUEUE", "0"])
    }

    pub(super) fn assert_held(&self, node: &Node) {
        let mut client = node.connect();
        client.ok(&["SESSION.RENEW", &self.session]);
        client.ok(&["LOCK.GUARD", "held", &self.token, "INCR", "guarded"]);
        assert_eq!(client.text(&["LOCK.ACQUIRE", "held", "stranger", "PX", TTL_MS]), "nil");
        assert!(
            client.text(&["LOCK.INFO", "held"]).contains("waiter "),
            "the waiter has its place"
        );
    }

    /// Ends the session. The waiter then has the lock, with a higher token.
    pub(super) fn hand_over(self, node: &Node) {
        let mut client = node.connect();
        assert_eq!(client.text(&["SESSION.CLOSE", &self.session]), "1");
        assert_eq!(client.text(&["LOCK.ACQUIRE", "held", "stranger", "PX", TTL_MS]), "nil");
        let next: u64 = Self::ask_for_turn(&mut client).parse().expect("a token");
        assert!(next > self.token.parse().expect("a token"));
    }
}

/// A client in `BLPOP`, one that waits for a lock, and a subscriber, all on one node.
pub(super) struct Waiters {
    name: String,
    token: String,
    clients: [Client; 3],
}

impl Waiters {
    pub(super) fn attach(node: &Node) -> Self {
        let name = format!("awaited-on-{}", node.id);
        let mut client = node.connect();
        let token = client.text(&["LOCK.ACQUIRE", &name, "first", "PX", TTL_MS]);
        let [mut popper, mut locker, mut subscriber] = [(); 3].map(|()| node.connect());
        popper.send(&["BLPOP", &name, "0"]).expect("the node takes a command");
        locker
            .send(&["LOCK.ACQUIRE", &name, "second", "PX", TTL_MS, "BLOCK", "0"])
            .expect("the node takes a command");
        subscriber.ok(&["SUBSCRIBE", &name]);
        eventually("two clients are blocked", || match client.text(&["INFO", "clients"]) {
            info if info.contains("blocked_clients:2\r") => Ok(()),
            info => Err(info),
        });
        Self { name, token, clients: [popper, locker, subscriber] }
    }

    /// Sends what they wait for through `node`, and checks that each gets it.
    pub(super) fn serve_through(self, node: &Node) {
        let Self { name, token, clients } = self;
        let mut client = node.connect();
        client.ok(&["RPUSH", &name, "element"]);
        client.ok(&["LOCK.RELEASE", &name, &token]);
        assert_eq!(client.text(&["PUBLISH", &name, "news"]), "1");
        let [popped, granted, message] =
            clients.map(|mut it| text(&it.receive().expect("a reply")));
        assert_eq!(popped, format!("[{name} element]"));
        assert_eq!(message, format!("[message {name} news]"));
        assert!(granted.parse::<u64>().expect(&granted) > token.parse().expect("a token"));
        client.ok(&["LOCK.RELEASE", &name, &granted]);
    }
}
