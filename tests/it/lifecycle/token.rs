//! A bearer token of the newest user.

use warlock_tests::{Cluster, Node, eventually};

pub(super) struct Token(String);

impl Token {
    /// Its kind of state.
    pub(super) const KIND: &str = "token or ticket";

    /// Logs in until the token is shared: a node that has no master keeps it to itself.
    pub(super) fn issue(cluster: &Cluster, round: usize) -> Self {
        eventually("another node honours a new token", || {
            let mut http = cluster.node(1).gateway();
            http = http.with_login(&format!("user{round}"), &format!("password{round}"));
            let response = http.request("POST", "/v1/login", &[], b"");
            let token = response.json()["token"].as_str().map(|it| Self(format!("Bearer {it}")));
            token.filter(|it| it.is_valid_on(cluster.node(2))).ok_or(format!("{response:?}"))
        })
    }

    pub(super) fn is_valid_on(&self, node: &Node) -> bool {
        eventually("the node has a verdict on the token", || {
            // The user may not read this key.
            match node.gateway().with_header("Authorization", &self.0).get("/v1/keys/other") {
                response if [401, 403].contains(&response.status) => Ok(response.status == 403),
                response => Err(format!("{response:?}")),
            }
        })
    }
}
