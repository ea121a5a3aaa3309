//! What the members reply to `WARLOCK SECURE STATUS`, and its summary for the operator.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::task::JoinSet;
use warlock_client::Client;
use warlock_errors::ErrorCode;
use warlock_resp::text::escape;

use super::names;
use crate::cluster::query::{describe, parse, warlock};
use crate::cluster::status::Status;
use crate::cluster::survey::single_try;
use crate::output::counted;
use crate::output::failure::Failure;

/// The reply of one node.
#[derive(Debug, Deserialize)]
pub(in crate::commands) struct Report {
    node: u16,
    pub(in crate::commands) authority: Option<String>,
    pub(super) next_authority: Option<String>,
    pub(super) secret: Option<String>,
    pub(super) waiting_for: Option<Vec<u16>>,
    pub(super) policy: BTreeMap<String, String>,
    default_user: String,
    pub(super) own_certificate: bool,
    plain_clients: Stragglers,
    anonymous_clients: Stragglers,
    pub(super) plain_peers: Vec<u16>,
    warnings: Vec<String>,
}

#[derive(Debug, Deserialize, Serialize)]
struct Stragglers {
    count: u64,
    examples: Vec<String>,
}

/// The replies of all members, beginning with the one that was asked first.
#[derive(Debug)]
pub(super) struct Reports {
    pub(super) all: Vec<Report>,
    /// The others, each with the reason.
    unreached: BTreeMap<u16, String>,
    /// One of the others does not accept TLS from clients yet.
    lacks_tls: bool,
}

impl Report {
    pub(in crate::commands) async fn of(client: &Client) -> Result<Self, Failure> {
        parse(&client.call(&warlock("SECURE").arg("STATUS")).await?, "SECURE STATUS")
    }

    /// What `secure enforce` would break on this node.
    fn obstacles(&self) -> impl Iterator<Item = String> {
        let node = self.node;
        let clients = |what, it: &Stragglers| {
            let (count, examples) = (counted(it.count, "client"), it.examples.join(", "));
            (it.count > 0).then(|| escape(format!("n{node}: {count} {what}: {examples}")))
        };
        let peers = names(self.plain_peers.iter().copied());
        let lines = [
            clients("without TLS", &self.plain_clients),
            clients("without a login", &self.anonymous_clients),
            peers.map(|it| format!("n{node}: no TLS to {it}")),
        ];
        lines.into_iter().flatten()
    }
}

impl Reports {
    pub(super) async fn gather(client: &Client) -> Result<Self, Failure> {
        let asked = Report::of(client).await?;
        let (status, mut answers) = (describe::<Status>(client, "STATUS").await?, JoinSet::new());
        let (mut all, mut unreached) = (Vec::new(), BTreeMap::new());
        for node in status.members().iter().filter(|it| it.id != asked.node) {
            unreached.insert(node.id, "its address is unknown".to_owned());
            let Some(address) = node.addr.clone() else { continue };
            let (client, id) = (single_try(address, client, Some(node)), node.id);
            answers.spawn(async move { (id, Report::of(&client).await) });
        }
        let answers = answers.join_all().await;
        let mut failures = answers.iter().filter_map(|(_, answer)| answer.as_ref().err());
        let lacks_tls = failures.any(|it| it.code == ErrorCode::TlsUnavailable);
        for (id, answer) in answers {
            match answer {
                Ok(report) if report.node == id => {
                    unreached.remove(&id);
                    all.push(report);
                }
                Ok(_) => _ = unreached.insert(id, "its address leads to another node".to_owned()),
                Err(failure) => _ = unreached.insert(id, escape(&failure.message)),
            }
        }
        all.sort_by_key(|it| it.node);
        all.insert(0, asked);
        Ok(Self { all, unreached, lacks_tls })
    }

    /// Whether every member that this machine reaches accepts TLS and has no plain link.
    pub(super) fn are_encrypted(&self) -> bool {
        !self.lacks_tls && self.all.iter().all(|it| it.plain_peers.is_empty())
    }

    pub(super) fn asked(&self) -> &Report {
        &self.all[0]
    }

    /// Why `secure enforce` may break something.
    pub(super) fn obstacles(&self) -> Vec<String> {
        let unknown =
            self.unreached.iter().map(|(id, why)| format!("n{id} cannot be asked: {why}"));
        self.all.iter().flat_map(Report::obstacles).chain(unknown).collect()
    }

    /// `uninitialized` before `secure init`, then `initializing`, `initialized` and `enforced`.
    fn stage(&self) -> &'static str {
        let Report { authority, policy, default_user, .. } = self.asked();
        match (authority, default_user.as_str()) {
            (None, _) if self.asked().waiting_for.is_some() => "initializing",
            (None, _) => "uninitialized",
            (_, "off" | "password") if policy.values().all(|it| it != "optional") => "enforced",
            _ => "initialized",
        }
    }

    pub(super) fn json(&self) -> serde_json::Value {
        let node = |it: &Report| {
            json!({
                "id": it.node,
                "own_certificate": it.own_certificate,
                "plain_clients": it.plain_clients,
                "anonymous_clients": it.anonymous_clients,
                "plain_peers": it.plain_peers,
                "warnings": it.warnings,
            })
        };
        let asked = self.asked();
        json!({
            "stage": self.stage(),
            "authority": asked.authority,
            "next_authority": asked.next_authority,
            "secret": asked.secret,
            "waiting_for": asked.waiting_for,
            "policy": asked.policy,
            "default_user": asked.default_user,
            "nodes": self.all.iter().map(node).collect::<Vec<_>>(),
            "unreached": self.unreached.keys().collect::<Vec<_>>(),
        })
    }

    pub(super) fn text(&self) -> String {
        let (asked, obstacles) = (self.asked(), self.obstacles());
        let next = match self.stage() {
            "uninitialized" => "next, run `warlock-admin secure init --out FILE`",
            "initializing" => "to finish, run `warlock-admin secure init` with the same file",
            "enforced" => "every client and node must use TLS and prove who it is",
            _ if obstacles.is_empty() => "next, run `warlock-admin secure enforce`",
            _ => "resolve what is listed below, then run `warlock-admin secure enforce`",
        };
        let mut lines = vec![format!("{}: {next}", self.stage()), String::new()];
        let authorities =
            [("authority", &asked.authority), ("next authority", &asked.next_authority)];
        let rows = authorities.into_iter().filter_map(|(name, it)| Some((name, it.as_ref()?)));
        let rows = rows.chain([("user default", &asked.default_user)]);
        let rows = rows.chain(asked.policy.iter().map(|(name, value)| (name.as_str(), value)));
        lines.extend(rows.map(|(name, value)| escape(format!("{name:22} {value}"))));
        let lacking = asked.waiting_for.as_ref().and_then(|it| names(it.iter().copied()));
        let mut notes = Vec::from_iter(lacking.map(|it| format!("new keys are waiting for {it}")));
        notes.extend(obstacles);
        for Report { node, warnings, .. } in &self.all {
            notes.extend(warnings.iter().map(|it| escape(format!("n{node}: warning: {it}"))));
        }
        lines.extend((!notes.is_empty()).then(String::new).into_iter().chain(notes));
        lines.join("\n") + "\n"
    }
}
