//! The status page: one table, no scripts, nothing loaded from elsewhere. `maud` escapes all text.

use std::net::SocketAddr;

use maud::{DOCTYPE, Html, html};
use warlock_node::status::{LimitUse, NodeStatus, Role, State, Status};

const STYLE: &str = "\
:root { color-scheme: light dark; }
body { font: 16px/1.5 system-ui, sans-serif; margin: 2rem auto; max-width: 60rem; padding: 0 1rem; }
h1 { font-size: 1.25rem; margin-bottom: 0; }
p { margin: .25rem 0 1rem; }
table { border-collapse: collapse; width: 100%; }
th, td { border-bottom: 1px solid #8884; padding: .4rem .75rem .4rem 0; text-align: left; }
th { font-weight: 600; }
.number { font-variant-numeric: tabular-nums; text-align: right; }
.up { color: #2a7f3f; }
.down, .faulty { color: #c0392b; font-weight: 600; }
.recovering { color: #b8860b; }
.master td:first-child { font-weight: 600; }
@media (max-width: 48rem) {
  thead { display: none; }
  tr { border-bottom: 1px solid #8884; display: block; padding: .5rem 0; }
  td { border: 0; display: inline-block; overflow-wrap: anywhere; padding: 0 1rem 0 0; }
  td[data-name]::before { content: attr(data-name) \" \"; opacity: .7; }
  td:empty { display: none; }
  .number { text-align: left; }
}
footer { font-size: .875rem; margin-top: 1rem; opacity: .7; }
";

/// The page of a running node. `unready` is the reason why it cannot serve, if any.
pub(super) fn render(
    status: &Status,
    unready: Option<&str>,
    near_limits: &[LimitUse],
    gateway: Option<SocketAddr>,
) -> String {
    page(&html! {
        h1 { "Cluster " (status.cluster) }
        @match unready {
            Some(reason) => p.down { "Not ready: " (reason) },
            None => (verdict(status, near_limits)),
        }
        @for limit in near_limits { p.recovering { "Warning: " (limit) } }
        p {
            @if let Some(master) = status.master {
                "Master n" (master) " " code { (status.ballot) } " \u{b7} "
            }
            "view v" (status.view) " \u{b7} seen by n" (status.local)
            @if let Some(gateway) = gateway {
                " \u{b7} " a href=(console(status, gateway)) { "Open the console" }
            }
        }
        table {
            thead { tr {
                @for title in ["Node", "Role", "State", "Clients", "Peers"] { th { (title) } }
                @for title in ["Applied", "Behind", "Lease left"] { th.number { (title) } }
                th { "Backend" } th { "Version" }
            } }
            tbody { @for node in &status.nodes { (row(node)) } }
        }
    })
}

/// The page of a node that does not know its cluster yet.
pub(super) fn render_starting(reason: &str) -> String {
    page(&html! { h1 { "Starting" } p.down { "Not ready: " (reason) } })
}

fn page(content: &Html) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width";
                meta http-equiv="refresh" content="2";
                title { "Warlock" }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                (content)
                footer {
                    "Refreshed every 2 seconds. "
                    a href="/metrics" { "Metrics" } " \u{b7} " a href="/readyz" { "Ready" }
                }
            }
        }
    };
    page.into_string()
}

/// The address of the console. A gateway on all interfaces is at the host that clients are told.
fn console(status: &Status, gateway: SocketAddr) -> String {
    let own = status.nodes.iter().find(|node| node.id == status.local);
    match own.and_then(|node| node.addr.rsplit_once(':')) {
        Some((host, _)) if gateway.ip().is_unspecified() => {
            format!("//{host}:{}/ui/", gateway.port())
        }
        Some(_) | None => format!("//{gateway}/ui/"),
    }
}

/// The health of the cluster as this node sees it. `warlock-admin status` asks all nodes.
fn verdict(status: &Status, limits: &[LimitUse]) -> Html {
    let is_whole = status.voters().all(NodeStatus::is_well) && !limits.iter().any(|it| it.full);
    let (class, word) = if is_whole { ("up", "Healthy") } else { ("faulty", "Degraded") };
    let survives = match status.survives().unwrap_or(0) {
        0 => "no failure".to_owned(),
        1 => "1 failure".to_owned(),
        count => format!("{count} failures"),
    };
    html! { p class=(class) { (word) ", survives " (survives) } }
}

fn row(node: &NodeStatus) -> Html {
    let role = match node.role {
        Role::Master => "master",
        Role::Follower => "follower",
        Role::Observer => "observer",
    };
    let state = node.state.name();
    html! {
        tr class=(role) {
            td { "n" (node.id) }
            td {
                (role)
                @if node.placement.priority > 0 { br; "priority " (node.placement.priority) }
                @if node.placement.read_lease { br; "local reads" }
                @else if node.placement.local_reads { br; "waits for its read lease" }
            }
            td class=(state) {
                (state)
                @if node.disk_full { br; "disk full" }
                @else if node.memory_full { br; "memory full" }
                @if let Some(trouble) = &node.trouble { br; (trouble) }
            }
            td data-name="clients" { (node.addr) }
            td data-name="peers" { (node.peer) }
            td.number data-name="applied" { (node.applied) }
            // The lag of a node that is down is unknown.
            td.number data-name="lag" { @if node.state != State::Down { (node.lag) } }
            td.number data-name="lease" { @if let Some(ms) = node.lease_ms_left { (ms) " ms" } }
            td data-name="backend" { (node.backend) }
            td data-name="version" { (node.version) }
        }
    }
}
