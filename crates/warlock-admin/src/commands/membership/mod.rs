//! `promote`, `remove`, `replace`, `readdress` and `leave`: asks the master for a membership
//! change, and waits until it is in force.

pub(super) mod moves;
mod plan;

use serde_json::json;
use warlock_client::{Command, Value};
use warlock_errors::ErrorCode;
use warlock_node::status::MembershipFacts;

use self::plan::{Members, Plan};
use super::transfer::hand_over;
use crate::cli::{Consent, LoginFlags, Stored};
use crate::cluster::operator::Operator;
use crate::cluster::query::{describe, parse, warlock};
use crate::cluster::survey::{SETTLING_MAX, survey};
use crate::machine::unit::Unit;
use crate::machine::{Machine, root_user};
use crate::output::Output;
use crate::output::failure::Failure;

const ROTATE: &str = "a node that was down at its removal still has the cluster's secret and the \
                      key of its CA. Unless you erase its disk, run `warlock-admin secure rotate` \
                      and `warlock-admin cert rotate-ca`";

/// One membership change, from the confirmation to the result.
pub(super) struct Change<'a> {
    operator: Operator,
    consent: Consent,
    output: &'a Output,
}

impl<'a> Change<'a> {
    pub(super) const fn new(operator: Operator, consent: Consent, output: &'a Output) -> Self {
        Self { operator, consent, output }
    }

    /// Makes the change that `WARLOCK verb node` requests.
    pub(super) async fn of(&mut self, verb: &str, node: u16) -> Result<(), Failure> {
        self.run(&[verb, &node.to_string()]).await
    }

    /// Makes the change that `WARLOCK` with these arguments requests.
    pub(super) async fn run(&mut self, change: &[&str]) -> Result<(), Failure> {
        let confirmed = self.confirm(change).await?;
        self.carry_out(change, confirmed).await
    }

    /// Removes the node that is asked. A master transfers the leadership first.
    pub(super) async fn leave(mut self, login: &LoginFlags) -> Result<(), Failure> {
        // The operator's client moves on to the master.
        let leaving = self.operator.client().current_node().await?;
        let node = describe::<MembershipFacts>(&leaving, "MEMBERSHIP").await?.node;
        let change = &["REMOVE", &node.to_string()];
        let is_master = self.operator.status().await?.master == Some(node);
        let confirmed = self.confirm(change).await?;
        if is_master && !self.consent.dry_run {
            // A master that may not leave keeps the leadership.
            self.request(change, true, confirmed).await?;
            self.operator.require_access_beyond(node).await?;
            hand_over(&mut self.operator, None, node).await?;
        }
        self.carry_out(change, confirmed).await?;
        let machine = Machine::this();
        let is_own = matches!(login.stored, Stored::Used(_))
            && machine.member().is_some_and(|(_, member)| member.node == node);
        // Otherwise the unit would fail at each boot.
        match is_own && !self.consent.dry_run {
            true => Unit::on(&machine)?.map_or(Ok(()), Unit::disable),
            false => Ok(()),
        }
    }

    /// Asks a person at a terminal before the cluster survives fewer failures. Returns the view to
    /// which the consent applies.
    async fn confirm(&mut self, change: &[&str]) -> Result<Option<u64>, Failure> {
        if self.consent.dry_run || self.consent.yes || !self.output.can_ask {
            return Ok(None);
        }
        let plan = self.request(change, true, None).await?;
        self.output.progress_end();
        match !plan.lowers_tolerance() || self.output.confirms(&plan.to_string()) {
            true => Ok(Some(plan.before.view)),
            false => Err(Failure::new(ErrorCode::NotConfirmed, "nothing was changed")),
        }
    }

    /// Changes the `confirmed` view, or the current one, and waits until that is in force.
    async fn decide(
        &mut self,
        change: &[&str],
        mut confirmed: Option<u64>,
    ) -> Result<Plan, Failure> {
        let mut voters = self.operator.membership().await?.seated("voter");
        let plan = loop {
            let outrun = match self.request(change, self.consent.dry_run, confirmed).await {
                Err(failure) if failure.code == ErrorCode::ViewChanged => failure,
                outcome => break outcome?,
            };
            // A joining node may just have become a voter. But if another operator has removed a
            // voter, the decision must be made again.
            let now = self.operator.membership().await?.seated("voter");
            if !voters.iter().all(|voter| now.contains(voter)) {
                return Err(outrun);
            }
            voters = now;
            self.operator.pause("another node has just joined").await?;
            confirmed = self.confirm(change).await?;
        };
        if !self.consent.dry_run {
            self.await_view(plan.after.view).await?;
        }
        self.output.progress_end();
        Ok(plan)
    }

    /// The same, and prints the result.
    async fn carry_out(&mut self, change: &[&str], confirmed: Option<u64>) -> Result<(), Failure> {
        let is_secured = self.is_secured().await;
        let plan = self.decide(change, confirmed).await?;
        self.output.show(&plan, &plan.to_string());
        if is_secured && plan.removes_a_node() {
            self.output.remark(&format!("note: {ROTATE}"), &json!({ "warning": ROTATE }));
        }
        for node in plan.removed().filter(|_| is_secured && !self.consent.dry_run) {
            self.delete_root_user(node).await;
        }
        Ok(())
    }

    /// Ends the login that `init` or `join TOKEN` gave to root on the machine of a removed node.
    /// That may be the user of this command, so nothing can follow.
    async fn delete_root_user(&self, node: u16) {
        let (client, name) = (self.operator.client(), root_user::name(node));
        let acl = async |subcommand| {
            let command = Command::new("ACL").arg(subcommand).arg(&name);
            match client.call(&command).await.map_err(Failure::from) {
                // The node that was asked may be the one that stops.
                Err(failure) if !failure.is_denied() => Ok(client.call(&command).await?),
                reply => reply,
            }
        };
        if !matches!(acl("GETUSER").await, Ok(Value::Array(_) | Value::Map(_))) {
            return;
        }
        let deleted: Result<Value, Failure> = acl("DELUSER").await;
        let text = match deleted {
            Err(failure) if failure.code != ErrorCode::WrongPass => format!(
                "root on the machine of n{node} is still an administrator ({}). Run `warlock-admin \
                 exec ACL DELUSER {name}` on a member",
                failure.message
            ),
            Ok(_) | Err(_) => format!(
                "root on the machine of n{node} is no longer an administrator. To add the machine \
                 again, run `sudo warlock-admin join` there with a token from `sudo warlock-admin \
                 token create`"
            ),
        };
        self.output.remark(&format!("note: {text}"), &json!({ "note": text }));
    }

    /// Whether the members hold the key of a certificate authority.
    async fn is_secured(&self) -> bool {
        let reply = self.operator.client().call(&warlock("SECURE").arg("STATUS")).await.ok();
        let status = reply.and_then(|reply| parse::<serde_json::Value>(&reply, "SECURE").ok());
        status.is_some_and(|status| status["authority"].is_string())
    }

    /// Has the master decide on the change, for the `confirmed` view or the current one.
    async fn request(
        &mut self,
        change: &[&str],
        dry_run: bool,
        confirmed: Option<u64>,
    ) -> Result<Plan, Failure> {
        let view = match confirmed {
            Some(view) => view,
            None => self.operator.membership().await?.view,
        };
        let command = Command::new("WARLOCK").args(change).arg("VIEW").arg(view.to_string());
        let reply = self.operator.ask_master(&command.clone().arg("DRYRUN")).await?;
        let mut plan: Plan = parse(&reply, change[0])?;
        self.check_links(&plan).await?;
        if dry_run {
            return Ok(plan);
        }
        let mut may_have_passed = false;
        loop {
            match self.operator.ask_master(&command).await {
                // The request names one view, so a repetition is refused if it has taken effect.
                Err(failure) if failure.code == ErrorCode::Unknown => may_have_passed = true,
                Err(failure) if may_have_passed && failure.code == ErrorCode::ViewChanged => {
                    let now = self.operator.membership().await?;
                    let is_done = now.seated("voter") == plan.after.voters
                        && now.seated("observer") == plan.after.observers;
                    plan.dry_run = false;
                    return if is_done { Ok(plan) } else { Err(failure) };
                }
                reply => return parse(&reply?, change[0]),
            }
            self.operator.pause("the master has changed").await?;
        }
    }

    /// Refuses a change after which no node would reach a majority of the voters. The master cannot
    /// check this, because it knows only its own links.
    async fn check_links(&self, plan: &Plan) -> Result<(), Failure> {
        let (_, survey) = survey(self.operator.client(), SETTLING_MAX).await?;
        let can_elect = |it: &Members| survey.can_elect(&it.voters, it.voters.len());
        if !can_elect(&plan.before) || can_elect(&plan.after) {
            return Ok(());
        }
        let message = "no majority of the new voters would reach each other";
        Err(Failure::new(ErrorCode::VotersPartitioned, message))
    }

    async fn await_view(&self, view: u64) -> Result<(), Failure> {
        // The current node may be the one that leaves. Another one responds then.
        while !self.operator.membership().await.is_ok_and(|it| it.view >= view && !it.transitional)
        {
            self.operator.pause(&format!("waiting for view v{view}")).await?;
        }
        Ok(())
    }
}
