//! The status page: one table, no scripts, nothing loaded from elsewhere.

use std::fmt::{self, Write as _};

use warlock_node::api::status::{NodeStatus, Role, State, Status};

const HEAD: &str = "\
<!doctype html>
<html lang=\"en\">
<head>
<meta charset=\"utf-8\">
<meta name=\"viewport\" content=\"width=device-width\">
<meta http-equiv=\"refresh\" content=\"2\">
<title>Warlock</title>
<style>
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
</style>
</head>
<body>
";

const FOOT: &str = "<footer>Renewed every 2 seconds. <a href=\"/metrics\">Metrics</a> \
                    &middot; <a href=\"/readyz\">Ready</a></footer>\n</body>\n</html>\n";

/// The page; `unready` says why this node cannot serve, if so.
pub(super) fn render(status: &Status, unready: Option<&str>) -> String {
    let mut html = String::with_capacity(8 * 1024);
    write(&mut html, status, unready).expect("writing to a string cannot fail");
    html
}

/// The page of a node that does not know its cluster yet.
pub(super) fn render_starting(reason: &str) -> String {
    let reason = Escaped(reason);
    format!("{HEAD}<h1>Starting</h1>\n<p class=\"down\">Not ready: {reason}</p>\n{FOOT}")
}

fn write(html: &mut String, status: &Status, unready: Option<&str>) -> fmt::Result {
    html.push_str(HEAD);
    writeln!(html, "<h1>Cluster {}</h1>", Escaped(&status.cluster))?;
    write_verdict(html, status, unready)?;
    html.push_str("<p>");
    if let Some(master) = status.master {
        write!(html, "Master n{master} <code>{}</code> &middot; ", Escaped(&status.ballot))?;
    }
    write!(html, "view v{} &middot; seen by n{}", status.view, status.local)?;
    html.push_str(
        "</p>\n<table>\n<thead><tr><th>Node</th><th>Role</th><th>State</th><th>Clients</th>\
         <th>Peers</th><th class=\"number\">Applied</th><th class=\"number\">Lag</th>\
         <th class=\"number\">Lease left</th><th>Back end</th><th>Version</th></tr>\
         </thead>\n<tbody>\n",
    );
    for node in &status.nodes {
        write_row(html, node)?;
    }
    html.push_str("</tbody>\n</table>\n");
    html.push_str(FOOT);
    Ok(())
}

/// What to think of the cluster, as far as this node sees it; `warlock-admin status` asks all.
fn write_verdict(html: &mut String, status: &Status, unready: Option<&str>) -> fmt::Result {
    if let Some(reason) = unready {
        return writeln!(html, "<p class=\"down\">Not ready: {}</p>", Escaped(reason));
    }
    let is_well = |node: &&NodeStatus| node.state == State::Up && node.trouble.is_none();
    let voters = || status.nodes.iter().filter(|node| node.role != Role::Observer);
    let (well, all) = (voters().filter(is_well).count(), voters().count());
    let (class, word) = if well == all { ("up", "Healthy") } else { ("faulty", "Degraded") };
    let survives = match well.saturating_sub(all / 2 + 1) {
        0 => "no failure".to_owned(),
        1 => "1 failure".to_owned(),
        count => format!("{count} failures"),
    };
    writeln!(html, "<p class=\"{class}\">{word}, survives {survives}</p>")
}

fn write_row(html: &mut String, node: &NodeStatus) -> fmt::Result {
    let role = match node.role {
        Role::Master => "master",
        Role::Follower => "follower",
        Role::Observer => "observer",
    };
    let state = match node.state {
        State::Up => "up",
        State::Down => "down",
        State::Recovering => "recovering",
        State::Faulty => "faulty",
    };
    let trouble = node.trouble.as_ref().map(ToString::to_string);
    let trouble = trouble.map_or_else(String::new, |it| format!("<br>{}", Escaped(&it)));
    let shown = match node {
        NodeStatus { disk_full: true, .. } => format!("{state}<br>disk full"),
        NodeStatus { memory_full: true, .. } => format!("{state}<br>memory full"),
        _ => state.to_owned(),
    };
    let shown = shown + &trouble;
    // Of a node that is down nobody knows what it lacks.
    let lag = Some(node.lag).filter(|_| node.state != State::Down);
    let lag = lag.map_or_else(String::new, |lag| lag.to_string());
    let lease = node.lease_ms_left.map_or_else(String::new, |left| format!("{left} ms"));
    writeln!(
        html,
        "<tr class=\"{role}\"><td>n{}</td><td>{role}</td><td class=\"{state}\">{shown}</td>\
         <td data-name=\"clients\">{}</td><td data-name=\"peers\">{}</td>\
         <td class=\"number\" data-name=\"applied\">{}</td>\
         <td class=\"number\" data-name=\"lag\">{lag}</td>\
         <td class=\"number\" data-name=\"lease\">{lease}</td>\
         <td data-name=\"back end\">{}</td><td data-name=\"version\">{}</td></tr>",
        node.id,
        Escaped(&node.addr),
        Escaped(&node.peer),
        node.applied,
        Escaped(&node.backend),
        Escaped(&node.version),
    )
}

/// Text that cannot become markup, whoever sent it.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for c in self.0.chars() {
            match c {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\'' => f.write_str("&#39;")?,
                c => f.write_char(c)?,
            }
        }
        Ok(())
    }
}
