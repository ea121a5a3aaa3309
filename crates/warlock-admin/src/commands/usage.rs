//! `usage`: what each user holds on all nodes, and how much of each limit is used.

use std::collections::BTreeMap;

use serde::Serialize;
use tokio::task::JoinSet;
use warlock_client::Client;
use warlock_node::status::{LimitUse, Usage, UserUsage};
use warlock_resp::text::escape;

use crate::cluster::query::describe;
use crate::cluster::status::Status;
use crate::cluster::survey::{ready_node, single_try};
use crate::output::failure::Failure;
use crate::output::{Cell, Output, bytes, render};

const USER_COLUMNS: [&str; 1 + UserUsage::FIGURES] = [
    "USER", "CONNS", "LOCKS", "SESSIONS", "WAITS", "WATCHES", "FEEDS", "SUBS", "LOG MS", "PACED",
    "REFUSED",
];

/// The JSON form of `usage`.
#[derive(Serialize)]
struct ClusterUsage {
    users: Vec<UserUsage>,
    limits: Vec<LimitUse>,
    /// The members whose own figures are left out.
    missing: Vec<u16>,
}

pub(super) async fn usage(client: &Client, output: &Output) -> Result<(), Failure> {
    let usage = gather(&ready_node(client).await?).await?;
    let mut users = output.table(&USER_COLUMNS);
    for user in &usage.users {
        let figures = user.figures().map(|it| number(it.to_string()));
        users.add_row([Cell::new(&user.user)].into_iter().chain(figures));
    }
    let mut limits = output.table(&["LIMIT", "OF", "USED", "MAX", "LARGEST USER"]);
    for limit in usage.limits.iter().filter(|it| it.used > 0 || it.prefix.is_some()) {
        limits.add_row(row(limit));
    }
    let mut text = format!("{}\n{}", render(&users), render(&limits));
    text.extend(warnings(&usage.limits));
    let missing = usage.missing.iter();
    text.extend(missing.map(|it| format!("\nwarning: n{it} has not reported on its clients\n")));
    output.show(&usage, &text);
    Ok(())
}

/// A paragraph for each limit that is nine tenths used.
pub(super) fn warnings(limits: &[LimitUse]) -> impl Iterator<Item = String> {
    let near = limits.iter().filter(|it| it.is_near());
    near.map(|it| format!("\nwarning: {}\n", escape(it.to_string())))
}

async fn gather(client: &Client) -> Result<ClusterUsage, Failure> {
    let Usage { node: asked, users, mut limits } = describe(client, "USAGE").await?;
    let status: Status = describe(client, "STATUS").await?;
    let (mut missing, mut answers) = (Vec::new(), JoinSet::new());
    for node in status.members().iter().filter(|node| node.id != asked) {
        missing.push(node.id);
        let Some(address) = node.addr.clone() else { continue };
        let (id, client) = (node.id, single_try(address, client, Some(node)));
        // From here, an address such as 127.0.0.1 may lead to a different node.
        answers.spawn(async move {
            describe::<Usage>(&client, "USAGE").await.ok().filter(|it| it.node == id)
        });
    }
    let mut users = BTreeMap::from_iter(users.into_iter().map(|it| (it.user.clone(), it)));
    for other in answers.join_all().await.into_iter().flatten() {
        missing.retain(|id| *id != other.node);
        limits.extend(other.limits.into_iter().filter(|it| it.node.is_some()));
        for user in other.users {
            users.entry(user.user.clone()).and_modify(|it| it.include_node(&user)).or_insert(user);
        }
    }
    limits.sort_by_key(|it| it.node);
    Ok(ClusterUsage { users: users.into_values().collect(), limits, missing })
}

fn row(limit: &LimitUse) -> [Cell; 5] {
    let node = limit.node.map_or_else(|| "cluster".to_owned(), |id| format!("n{id}"));
    let amount = |it| number(if limit.is_memory() { bytes(it) } else { it.to_string() });
    let largest = limit.user.as_ref().map(|it| format!("{it} ({})", limit.user_used));
    [
        Cell::new(&limit.name),
        Cell::new(limit.prefix.as_ref().unwrap_or(&node)),
        amount(limit.used),
        amount(limit.max),
        Cell::new(largest.unwrap_or_default()),
    ]
}

fn number(text: String) -> Cell {
    Cell::new(text).right_aligned()
}
