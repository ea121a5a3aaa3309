//! Finds out whether a cluster holds the data of an import that has not finished.
//!
//! Such data is incomplete, and its deadlines may be placeholders.

use std::time::Duration;

use tokio::task::spawn_blocking;
use warlock_client::internal::Login;
use warlock_client::{Client, Command, FromValue as _};
use warlock_resp::Value;

use super::cluster::Cluster;
use super::connection::Requests;
use super::endpoint::Endpoint as _;
use super::marker::MARKER_DATABASE;
use super::writer::MARKER;

/// How long the cluster has for each reply.
const ANSWER_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unfinished {
    Running,
    Killed,
}

impl Unfinished {
    /// `None` also if the cluster does not respond, or the user may not read the marker.
    pub(crate) async fn find(client: &Client, login: &Login) -> Option<Self> {
        // Most clusters have nothing in that database, which saves a connection.
        match client.call_within(&Command::new("INFO").arg("keyspace"), ANSWER_MAX).await {
            Err(error) if error.is_denied() => {}
            reply => {
                let databases = String::from_value(reply.ok()?).ok()?;
                databases.contains(&format!("db{MARKER_DATABASE}:")).then_some(())?;
            }
        }
        let (addresses, login) = (client.options().addresses.clone(), login.clone());
        let look = move || {
            let mut cluster = Cluster::find(&addresses, login, ANSWER_MAX).ok()?;
            let is_marked = |cluster: &mut Cluster| {
                let replies = cluster.read(MARKER_DATABASE, &Requests::of(&[b"EXISTS", MARKER]));
                replies.is_ok_and(|it| it == [Value::Integer(1)])
            };
            match is_marked(&mut cluster) {
                true if cluster.has_client(MARKER) => Some(Self::Running),
                // It may have finished meanwhile.
                true => is_marked(&mut cluster).then_some(Self::Killed),
                false => None,
            }
        };
        spawn_blocking(look).await.expect("the task does not panic")
    }
}
