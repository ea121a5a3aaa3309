//! What changes who belongs to the cluster, and who leads it: asked of the master wherever it is,
//! and followed until it is done.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;
use warlock_client::{Client, Command, Error, Options, Value};

use crate::cli::Consent;
use crate::cluster::status::{Node, Status};
use crate::cluster::survey::{SETTLING_MAX, survey};
use crate::output::Output;
use crate::output::failure::{Failure, Kind};

/// Pause between two looks at what is under way.
const PAUSE: Duration = Duration::from_millis(50);

/// How long the clients of a node that leaves are given to move.
const DRAIN_PATIENCE: Duration = Duration::from_secs(1);

/// How often the mastership is moved at most to have a certain node lead: for longer than a node is
/// silent after its start.
const TRANSFERS_MAX: usize = 12;
/// What a node answers if another change was quicker.
const OUTRUN: &str = "is in force, look again";
/// How long one question may take. A node that is to be reset asks the log first.
const QUESTION_MAX: Duration = Duration::from_secs(3);
/// How long nodes may say that there is no master: after several elections no other will help.
const ELECTION_MAX: Duration = Duration::from_secs(5);

/// The membership as a node describes it.
#[derive(Debug, Deserialize)]
pub(crate) struct Membership {
    /// The node that says so.
    pub(crate) node: u64,
    view: u64,
    pub(crate) transitional: bool,
    members: Vec<Member>,
}

#[derive(Debug, Deserialize)]
struct Member {
    id: u64,
    seat: String,
}

impl Membership {
    fn voters(&self) -> Vec<u64> {
        self.seated("voter")
    }

    fn seated(&self, seat: &str) -> Vec<u64> {
        let seated = self.members.iter().filter(|member| member.seat == seat);
        seated.map(|member| member.id).collect()
    }

    /// Whether a plan has led here, or is about to.
    fn comes_from(&self, planned: &Side) -> bool {
        self.voters() == planned.voters && self.seated("observer") == planned.observers
    }
}

/// What a change leads to.
#[derive(Debug, Deserialize, Serialize)]
struct Plan {
    dry_run: bool,
    before: Side,
    after: Side,
    transitional: bool,
    must_answer: Vec<Majority>,
    quorum_at_risk: bool,
}

#[derive(Debug, Deserialize, Serialize)]
struct Side {
    view: u64,
    voters: Vec<u64>,
    observers: Vec<u64>,
    survives: u64,
}

#[derive(Debug, Deserialize, Serialize)]
struct Majority {
    of: Vec<u64>,
    quorum: u64,
}

/// A cluster under an operator's hands.
pub(crate) struct Operator<'a> {
    client: Client,
    options: Options,
    output: &'a Output,
    deadline: Instant,
}

impl<'a> Operator<'a> {
    /// Speaks with the nodes of `options` and those that they name, for `timeout` at most.
    pub(crate) fn new(mut options: Options, output: &'a Output, timeout: Duration) -> Self {
        options.call_timeout = timeout.min(QUESTION_MAX);
        let deadline = Instant::now() + timeout;
        Self { client: Client::new(options.clone()), options, output, deadline }
    }

    /// Has the master change the membership, and waits until it has.
    pub(crate) async fn change(
        &mut self,
        words: &[String],
        consent: Consent,
    ) -> Result<(), Failure> {
        let seen = self.have_confirmed(words, consent).await?;
        self.carry_out(words, consent, seen).await
    }

    /// Changes the membership that somebody has `seen` and said yes to, if anybody was asked.
    async fn carry_out(
        &mut self,
        words: &[String],
        consent: Consent,
        mut seen: Option<u64>,
    ) -> Result<(), Failure> {
        let mut voters = self.membership().await?.voters();
        let plan = loop {
            let outrun = match self.ask_for_change(words, consent.dry_run, seen).await {
                Err(failure) if failure.message.contains(OUTRUN) => failure,
                outcome => break outcome?,
            };
            // A node that joined may just have got its vote. But what somebody else has taken away
            // makes this another decision.
            let now = self.membership().await?.voters();
            if !voters.iter().all(|voter| now.contains(voter)) {
                return Err(outrun);
            }
            voters = now;
            self.pause("another node has just joined").await?;
            seen = self.have_confirmed(words, consent).await?;
        };
        if !consent.dry_run {
            self.await_view(plan.after.view).await?;
        }
        self.output.progress_end();
        match self.output.json {
            true => self.output.print_json(&plan),
            false => self.output.print(plan.text().as_bytes()),
        }
        Ok(())
    }

    /// Asks whoever sits at a terminal, before the cluster survives fewer failures. Gives the view
    /// that this was about.
    async fn have_confirmed(
        &mut self,
        words: &[String],
        consent: Consent,
    ) -> Result<Option<u64>, Failure> {
        if consent.dry_run || consent.yes || !self.output.can_ask {
            return Ok(None);
        }
        let plan = self.ask_for_change(words, true, None).await?;
        self.output.progress_end();
        if !plan.lowers_tolerance() || self.output.asks(&plan.text()) {
            return Ok(Some(plan.before.view));
        }
        Err(Failure {
            kind: Kind::Refused,
            message: "nothing was changed".to_owned(),
            next: "join another node first, or say --yes",
        })
    }

    /// Has the master decide on a change, for the view that was `seen` or the one in force now.
    async fn ask_for_change(
        &mut self,
        words: &[String],
        dry_run: bool,
        seen: Option<u64>,
    ) -> Result<Plan, Failure> {
        let view = match seen {
            Some(view) => view,
            None => self.membership().await?.view,
        };
        let change = Command::new("WARLOCK").args(words).arg("VIEW").arg(view.to_string());
        let plan: Plan = parse(&self.ask_master(&change.clone().arg("DRYRUN")).await?, &words[0])?;
        self.expect_reach(&plan).await?;
        if dry_run {
            return Ok(plan);
        }
        let mut may_have_passed = false;
        loop {
            match self.ask_master(&change).await {
                // It was meant for one view, so it is refused now if it has taken effect.
                Err(failure) if failure.kind == Kind::Unknown => may_have_passed = true,
                Err(failure) if may_have_passed && failure.message.contains(OUTRUN) => {
                    let done = self.membership().await?.comes_from(&plan.after);
                    return if done { Ok(Plan { dry_run: false, ..plan }) } else { Err(failure) };
                }
                reply => return parse(&reply?, &words[0]),
            }
            self.pause("the master has changed").await?;
        }
    }

    /// Refuses a change after which no node would reach a majority of the voters. The master does
    /// not: it only knows whom it reaches itself.
    async fn expect_reach(&self, plan: &Plan) -> Result<(), Failure> {
        let (_, status) = survey(&self.client, SETTLING_MAX).await?;
        let goes_on = |side: &Side| status.could_go_on(&side.voters, side.voters.len());
        if !goes_on(&plan.before) || goes_on(&plan.after) {
            return Ok(());
        }
        Err(Failure {
            kind: Kind::Refused,
            message: "no majority of the new voters would reach each other".to_owned(),
            next: "see with `warlock-admin status` where the network is cut, and mend that first",
        })
    }

    /// Has the master look for a node elsewhere. It cannot see itself as others do, so if it is the
    /// one that has moved, it hands over first; unless it is alone.
    pub(crate) async fn readdress(
        &mut self,
        node: u64,
        words: &[String],
        consent: Consent,
    ) -> Result<(), Failure> {
        let is_alone = self.membership().await?.voters().len() == 1;
        let status = self.status().await?;
        if status.master() == Some(node) && !is_alone && !consent.dry_run {
            self.hand_over(None, node).await?;
        }
        self.change(words, consent).await
    }

    /// Takes the node that was asked out of the cluster; a master hands over first.
    pub(crate) async fn leave(&mut self, consent: Consent) -> Result<(), Failure> {
        let node = self.membership().await?.node;
        // `self.client` moves on to the master.
        let leaving = self.client.clone();
        let words = ["REMOVE".to_owned(), node.to_string()];
        let status = self.status().await?;
        let seen = self.have_confirmed(&words, consent).await?;
        if status.master() == Some(node) && !consent.dry_run {
            // Who may not leave stays the master.
            self.ask_for_change(&words, true, seen).await?;
            self.hand_over(None, node).await?;
        }
        if !consent.dry_run {
            self.ask_for_change(&words, true, seen).await?;
            self.drain(&leaving).await?;
        }
        self.carry_out(&words, consent, seen).await
    }

    /// Asks the clients of the `leaving` node to move, and gives them a moment to do so.
    async fn drain(&self, leaving: &Client) -> Result<(), Failure> {
        let end = Instant::now() + DRAIN_PATIENCE;
        let command = Command::new("WARLOCK").arg("DRAIN");
        // A node that does not answer can still be removed.
        while matches!(leaving.call(&command).await, Ok(Value::Integer(1..)))
            && Instant::now() < end
        {
            self.pause("clients move to other nodes").await?;
        }
        Ok(())
    }

    /// Makes another node the master.
    pub(crate) async fn transfer(&mut self, to: Option<u64>) -> Result<(), Failure> {
        let before = self.await_master().await?;
        let mut master = match to == Some(before) {
            true => before,
            false => self.hand_over(to, before).await?,
        };
        for _ in 1..TRANSFERS_MAX {
            // Another node was quicker: the one that is meant may just have started.
            if to.is_none_or(|to| to == master) {
                break;
            }
            self.pause(&format!("n{master} was quicker")).await?;
            master = self.hand_over(to, master).await?;
        }
        self.output.progress_end();
        if to.map_or(master == before, |to| to != master) {
            let wanted = to.map_or("another node".to_owned(), |to| format!("n{to}"));
            return Err(Failure {
                kind: Kind::Refused,
                message: format!("n{master} is the master now, and not {wanted}"),
                next: "see with `warlock-admin status` whether that node is well, and try again",
            });
        }
        match self.output.json {
            true => self.output.print_json(&json!({ "master": master, "before": before })),
            false => self.output.print(format!("n{master} is the master\n").as_bytes()),
        }
        Ok(())
    }

    /// Has the node that is asked join a cluster, and waits until it has.
    pub(crate) async fn join(&self, address: &str, observer: bool) -> Result<(), Failure> {
        let mut command = Command::new("WARLOCK").arg("JOIN").arg(address);
        if observer {
            command = command.arg("OBSERVER");
        }
        self.ask(&command).await?;
        loop {
            let membership = self.membership().await?;
            let node = membership.node;
            let seat = membership.members.iter().find(|member| member.id == node);
            let seat = seat.map(|member| member.seat.as_str());
            let wanted = if observer { "observer" } else { "voter" };
            if seat == Some(wanted) && !membership.transitional {
                self.output.progress_end();
                let object = json!({ "node": node, "view": membership.view, "seat": wanted });
                let article = if observer { "an" } else { "a" };
                let view = membership.view;
                let text = format!("n{node} is {article} {wanted} as of view v{view}\n");
                match self.output.json {
                    true => self.output.print_json(&object),
                    false => self.output.print(text.as_bytes()),
                }
                return Ok(());
            }
            let progress = self.status().await.ok().and_then(|status| {
                let own = status.nodes.iter().find(|known| known.id == node);
                own.map(Node::progress).or(status.unready)
            });
            let progress = progress.unwrap_or_else(|| "asking for a seat".to_owned());
            self.pause(&format!("n{node}: {progress}")).await?;
        }
    }

    /// Has the node that is asked forget its state, and waits until it has it again.
    pub(crate) async fn reset(&self) -> Result<(), Failure> {
        let node = self.membership().await?.node;
        let before = self.start_of_node().await?;
        self.ask_until_taken(&Command::new("WARLOCK").arg("RESET")).await?;
        loop {
            let progress = match self.start_of_node().await {
                Ok(now) if now != before => match self.status().await {
                    Ok(status) => match status.nodes.iter().find(|known| known.id == node) {
                        Some(own) if own.is_level() && status.master().is_some() => break,
                        Some(own) => own.progress(),
                        None => "starts".to_owned(),
                    },
                    Err(_) => "starts".to_owned(),
                },
                Ok(_) | Err(_) => "starts again without its data".to_owned(),
            };
            self.pause(&format!("n{node} {progress}")).await?;
        }
        self.output.progress_end();
        match self.output.json {
            true => self.output.print_json(&json!({ "node": node, "reset": "done" })),
            false => self.output.print(format!("n{node} has its data again\n").as_bytes()),
        }
        Ok(())
    }

    /// A word that differs from start to start of the node that is asked.
    async fn start_of_node(&self) -> Result<String, Failure> {
        let value = self.ask(&Command::new("INFO").arg("server")).await?;
        let text = crate::output::reply::raw(&value);
        let text = String::from_utf8_lossy(&text);
        let id = text.lines().find_map(|line| line.trim().strip_prefix("run_id:"));
        id.map(str::to_owned).ok_or_else(|| Failure::not_understood("INFO"))
    }

    /// Who is the master, or is elected just now.
    async fn await_master(&self) -> Result<u64, Failure> {
        let began = Instant::now();
        loop {
            if let Some(master) = self.status().await?.master() {
                return Ok(master);
            }
            if began.elapsed() > ELECTION_MAX {
                self.output.progress_end();
                return Err(Failure {
                    kind: Kind::Refused,
                    message: "there is no master that could hand over".to_owned(),
                    next: "see which nodes are up with `warlock-admin status`",
                });
            }
            self.pause("no master: waiting for an election").await?;
        }
    }

    /// Asks the master to hand over, and gives the one that leads then.
    async fn hand_over(&mut self, to: Option<u64>, before: u64) -> Result<u64, Failure> {
        let command = Command::new("WARLOCK").arg("TRANSFER");
        let command = match to {
            Some(node) => command.arg(node.to_string()),
            None => command,
        };
        self.ask_master(&command).await?;
        let mut has_ended = false;
        loop {
            match self.status().await?.master() {
                Some(master) if master != before || has_ended => return Ok(master),
                master => has_ended = master.is_none(),
            }
            self.pause(&format!("n{before} hands over")).await?;
        }
    }

    async fn await_view(&self, view: u64) -> Result<(), Failure> {
        loop {
            // The node asked may be the one that goes: another one answers then.
            if let Ok(known) = self.membership().await
                && known.view >= view
                && !known.transitional
            {
                return Ok(());
            }
            self.pause(&format!("waiting for view v{view}")).await?;
        }
    }

    /// Asks the master, whichever node that is, until it gives an answer that lasts.
    pub(crate) async fn ask_master(&mut self, command: &Command) -> Result<Value, Failure> {
        self.know_all().await;
        let mut without_master = None;
        loop {
            let error = match self.client.call(command).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let why = match error {
                Error::Server(text) if text.starts_with("NOTMASTER ") => {
                    match text.split(' ').nth(2).filter(|it| !it.is_empty()) {
                        Some(address) => {
                            let was_asked_first = self.options.addresses[0] == address;
                            // Also if it was: it may be back.
                            self.prefer(address.to_owned());
                            match was_asked_first {
                                true => format!(
                                    "the master is at {address} (client.advertise), which cannot \
                                     be reached from here: name it with --addr, or run this \
                                     elsewhere"
                                ),
                                false => "looking for the master".to_owned(),
                            }
                        }
                        None => "looking for the master".to_owned(),
                    }
                }
                Error::Server(text) if text.starts_with("TRYAGAIN ") => {
                    text["TRYAGAIN ".len()..].to_owned()
                }
                Error::Refused(text) => {
                    let since = without_master.get_or_insert_with(Instant::now);
                    if since.elapsed() > ELECTION_MAX || self.is_late() {
                        self.output.progress_end();
                        return Err(Failure {
                            kind: Kind::Refused,
                            message: text,
                            next: "see with `warlock-admin status` which nodes must be started, \
                                   or have moved; if they are gone for good, `warlockd recover \
                                   --help`",
                        });
                    }
                    text
                }
                error @ (Error::Connect { .. }
                | Error::Unknown(_)
                | Error::Server(_)
                | Error::Protocol(_)
                | Error::Mismatch(_)
                | Error::Lost(_)
                | Error::Usage(_)) => return Err(failure(error)),
            };
            self.pause(&why).await?;
        }
    }

    /// Asks the same node again while it wants to be.
    async fn ask_until_taken(&self, command: &Command) -> Result<(), Failure> {
        loop {
            match self.client.call(command).await {
                Ok(_) => return Ok(()),
                Err(Error::Server(text)) if text.starts_with("TRYAGAIN ") => {
                    self.pause(&text["TRYAGAIN ".len()..]).await?;
                }
                Err(error) => return Err(failure(error)),
            }
        }
    }

    async fn ask(&self, command: &Command) -> Result<Value, Failure> {
        self.client.call(command).await.map_err(failure)
    }

    async fn membership(&self) -> Result<Membership, Failure> {
        let command = Command::new("WARLOCK").arg("MEMBERSHIP");
        parse(&self.ask(&command).await?, "MEMBERSHIP")
    }

    async fn status(&self) -> Result<Status, Failure> {
        let command = Command::new("WARLOCK").arg("STATUS");
        parse(&self.ask(&command).await?, "STATUS")
    }

    /// Adds every node of the cluster to those that may be asked.
    async fn know_all(&mut self) {
        let Ok(status) = self.status().await else { return };
        let known = &mut self.options.addresses;
        for address in status.nodes.into_iter().filter_map(|node| node.addr) {
            if !known.contains(&address) {
                known.push(address);
            }
        }
    }

    /// Asks this node first from now on.
    fn prefer(&mut self, address: String) {
        let known = &mut self.options.addresses;
        known.retain(|other| *other != address);
        known.insert(0, address);
        self.client = Client::new(self.options.clone());
    }

    /// Whether there is no time to ask again.
    fn is_late(&self) -> bool {
        self.deadline.saturating_duration_since(Instant::now()) <= PAUSE
    }

    /// Waits a little, unless there is no time left.
    pub(crate) async fn pause(&self, why: &str) -> Result<(), Failure> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        if self.is_late() {
            self.output.progress_end();
            return Err(Failure {
                kind: Kind::TimedOut,
                message: format!("not done in time: {why}"),
                next: "see how far it is with `warlock-admin members`; --timeout gives more time",
            });
        }
        self.output.progress(&format!("{why} ({} s left)", left.as_secs()));
        sleep(PAUSE).await;
        Ok(())
    }
}

fn failure(error: Error) -> Failure {
    if let Error::Server(text) = error { refused(&text) } else { error.into() }
}

fn parse<T: for<'de> Deserialize<'de>>(value: &Value, what: &str) -> Result<T, Failure> {
    let Value::Bulk(text) = value else {
        return Err(Failure::not_understood(what));
    };
    serde_json::from_slice(text).map_err(|_| Failure::not_understood(what))
}

/// What a node refused, with the way out.
fn refused(text: &str) -> Failure {
    let message = text.strip_prefix("REFUSED ").unwrap_or(text).to_owned();
    let ways = [
        ("start or remove it", "nothing was changed; see `warlock-admin upgrade status`"),
        (
            "of the new voters only",
            "start the nodes that are down, or first `remove` or `replace` what is gone for good",
        ),
        (OUTRUN, "somebody else changed the membership: look, and decide anew"),
        ("would be lost", "start the nodes that are down first"),
        ("cannot see itself", "run `warlock-admin transfer-master`, and try again"),
        (
            "is not at",
            "start it there first, and name its address for peers (port 7379, unless set)",
        ),
        ("does not answer", "start that node, or name another one"),
        ("cannot lead", "mend that node first, or name another one"),
        ("answers, but", "mend that node first, or name another one"),
        ("has no vote that", "see who votes with `warlock-admin members`"),
        (
            "has a vote already",
            "start a node with --cluster.join_as observer, or remove the old one",
        ),
        ("there is no master", "see which nodes are up with `warlock-admin status`"),
        ("is no member", "see who is with `warlock-admin members`"),
        ("no voter left", "join another node first, or stop this one"),
        ("nothing would change", "it is so already: see `warlock-admin members`"),
        ("look at WARLOCK MEMBERSHIP", "see with `warlock-admin members` whether it took effect"),
        ("belongs to a cluster already", "name the node that is to join with --addr"),
    ];
    let way = ways.iter().find(|(part, _)| message.contains(part)).map(|(_, way)| *way);
    let next = way.unwrap_or("nothing was changed; correct the command");
    Failure { kind: Kind::Refused, message, next }
}

impl Plan {
    /// Whether the cluster survives less afterwards.
    fn lowers_tolerance(&self) -> bool {
        self.after.survives < self.before.survives || self.quorum_at_risk
    }

    /// The plan for people.
    fn text(&self) -> String {
        let mut text = String::new();
        if !self.dry_run {
            let _ = writeln!(text, "done: {}", self.after.text());
            return text;
        }
        let _ = writeln!(text, "before  {}", self.before.text());
        let _ = writeln!(text, "after   {}", self.after.text());
        let majority = |it: &Majority| format!("{} of {}", it.quorum, names(&it.of));
        let majorities: Vec<String> = self.must_answer.iter().map(majority).collect();
        let _ = writeln!(text, "must answer: {}", majorities.join(", then "));
        if self.quorum_at_risk {
            text.push_str("note: of the nodes that answer now, all would be needed afterwards\n");
        }
        text
    }
}

impl Side {
    fn text(&self) -> String {
        let mut text = format!("v{}, voters {}", self.view, names(&self.voters));
        if !self.observers.is_empty() {
            let _ = write!(text, ", observers {}", names(&self.observers));
        }
        let _ = write!(text, "; with all of them up it survives {}", failures(self.survives));
        text
    }
}

fn failures(count: u64) -> String {
    match count {
        0 => "no failure".to_owned(),
        1 => "1 failure".to_owned(),
        more => format!("{more} failures"),
    }
}

fn names(nodes: &[u64]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
    names.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_are_sentences() {
        let side = |view, voters: &[u64], survives| Side {
            view,
            voters: voters.to_vec(),
            observers: vec![],
            survives,
        };
        let mut plan = Plan {
            dry_run: true,
            before: side(1, &[1, 2, 3], 1),
            after: side(3, &[1, 2], 0),
            transitional: true,
            must_answer: vec![
                Majority { of: vec![1, 2, 3], quorum: 2 },
                Majority { of: vec![1, 2], quorum: 2 },
            ],
            quorum_at_risk: true,
        };
        let text = plan.text();
        assert!(
            text.contains(
                "before  v1, voters n1 n2 n3; with all of them up it survives 1 failure\n"
            ),
            "{text}"
        );
        assert!(text.contains("must answer: 2 of n1 n2 n3, then 2 of n1 n2\n"), "{text}");
        assert!(text.ends_with("all would be needed afterwards\n"), "{text}");
        plan.dry_run = false;
        assert_eq!(
            plan.text(),
            "done: v3, voters n1 n2; with all of them up it survives no failure\n"
        );
    }

    #[test]
    fn refusals_name_a_way_out() {
        let failure = refused("REFUSED n4 has a vote already: name an observer");
        assert_eq!(failure.message, "n4 has a vote already: name an observer");
        assert!(failure.next.contains("--cluster.join_as observer"));
    }
}
