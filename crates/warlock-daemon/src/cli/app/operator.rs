//! The administrative commands of a local app, sent to the node of this machine.

use std::cell::Cell;
use std::env;
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout_at};
use warlock_client::{Client, Command, Credentials, Error, FromValue, Options};
use warlock_errors::ErrorCode;
use warlock_node::limits::{TOKEN_TTL_MAX_S, TOKEN_USES_MAX};
use warlock_node::status::{MembershipFacts, NodeStatus, Role, State};
use warlock_node::{JoinToken, split_address};
use warlock_store::access::Token;

use super::POLL;
use super::machine::{INVITATION_TIME, Machine};
use super::network::Place;
use super::view::View;
use crate::cli::Failure;

/// That of the first machine. Each further one gets the next lower.
const FIRST_PRIORITY: u32 = 1000;

/// How long the steps after the start may take, through elections and changes of the membership.
const SETTLE_PATIENCE: Duration = Duration::from_secs(30);

const CALL_PATIENCE: Duration = Duration::from_secs(1);

/// The user that `WARLOCK SECURE INIT` creates. Nobody knows its password.
const ADMIN: &str = "admin";

/// For how long the certificate of a machine is valid: ten years. Each start renews it.
const CERTIFICATE_SECONDS: &str = "315360000";

/// How often a running machine replaces its own token, which is valid for a year.
const TOKEN_RENEWED: Duration = Duration::from_secs(7 * 24 * 3600);

pub(super) struct Operator {
    /// Without a login, unless `WARLOCK_PASSWORD` is set.
    plain: Client,
    /// With the certificate of this machine, for a cluster that has been given a password since.
    certified: Option<Client>,
    credentials: Option<Credentials>,
    is_denied: Cell<bool>,
    /// When it last tried to replace the machine's token, by a clock that goes on during sleep.
    renewed: SystemTime,
}

impl Operator {
    pub(super) fn new(place: &Place, machine: &Machine) -> Self {
        let options = Options::new([place.local(place.client_port).to_string()]);
        let credentials = Credentials::read(machine.credentials_file()).ok();
        let certified = credentials.as_ref().and_then(|it| connect(options.clone(), it).ok());
        let mut login = Credentials::default();
        login.password = env::var("WARLOCK_PASSWORD").ok().filter(|it| !it.is_empty());
        let plain = connect(options, &login).expect("a password alone has no mistake");
        Self {
            plain,
            certified,
            credentials,
            is_denied: Cell::new(false),
            renewed: SystemTime::now(),
        }
    }

    pub(super) fn client(&self) -> &Client {
        self.certified.as_ref().filter(|_| self.is_denied.get()).unwrap_or(&self.plain)
    }

    /// `None` while the node does not answer.
    pub(super) async fn view(&self) -> Option<View> {
        let membership = self.describe(&["MEMBERSHIP"]).await.ok()?;
        Some(View { membership, status: self.describe(&["STATUS"]).await.ok()? })
    }

    /// Gives the cluster the peer address of this node. It takes several calls if this node is the
    /// master, because only another one can check the address.
    pub(super) async fn readdress(&self, view: &View, address: &str) {
        let words = ["READDRESS", &view.node().to_string(), address];
        if view.is_master() && view.voters().count() > 1 {
            // Two machines that have moved would otherwise pass the role back and forth for ever.
            if !view.others().any(has_moved) {
                _ = self.ask(&["TRANSFER"]).await;
            }
        } else if view.is_master() {
            _ = self.ask(&words).await;
        } else {
            // A node that the others cannot reach does not hear which of them is the master.
            for other in view.others().filter(|it| !it.addr.is_empty()) {
                _ = self.ask_other(&other.addr, &words).await;
            }
        }
    }

    /// Whether the member with this client address knows that this node was removed.
    pub(super) async fn is_removed(&self, view: &View, address: &str) -> bool {
        let text = self.ask_other(address, &["MEMBERSHIP"]).await.unwrap_or_default();
        serde_json::from_str(&text)
            .is_ok_and(|it: MembershipFacts| it.has_dropped(&view.membership))
    }

    /// Removes a member, unless the membership is no longer that of `view`.
    pub(super) async fn remove_absent(&self, view: &View, node: u16) -> Result<(), Error> {
        let words = ["REMOVE", &node.to_string(), "VIEW", &view.membership.view.to_string()];
        self.ask(&words).await.map(drop)
    }

    /// Does what a machine needs once its node is a voter. Each step can be repeated.
    pub(super) async fn settle(&mut self, machine: &mut Machine) -> Result<(), Failure> {
        let end = Instant::now() + SETTLE_PATIENCE;
        loop {
            match self.try_to_settle(machine).await {
                Err(_) if Instant::now() < end => sleep(POLL).await,
                outcome => return outcome,
            }
        }
    }

    /// Replaces the machine's own token if that is due. After a failure, the old one still has
    /// months left, so the next turn is soon enough.
    pub(super) async fn keep_token_fresh(&mut self, machine: &mut Machine) {
        if let Some(priority) = machine.priority()
            && self.renewed.elapsed().is_ok_and(|it| it >= TOKEN_RENEWED)
        {
            self.renewed = SystemTime::now();
            _ = self.replace_token(machine, priority).await;
        }
    }

    /// Has the node removed, and notes where the `others` are. Returns `false` if there are none.
    ///
    /// # Errors
    /// Why it is still a member at the `end`.
    pub(super) async fn leave(
        &self,
        others: &mut Vec<String>,
        end: Instant,
    ) -> Result<bool, String> {
        let (mut reason, mut master) = ("the node does not answer".to_owned(), None);
        while let Ok(step) = timeout_at(end, self.try_to_leave(others, &mut master)).await {
            match step {
                Ok(has_left) => return Ok(has_left),
                Err(error) => reason = error.to_string(),
            }
            sleep(POLL / 2).await;
        }
        Err(reason)
    }

    async fn try_to_settle(&mut self, machine: &mut Machine) -> Result<(), Failure> {
        let view = self.view().await.ok_or("the node does not answer")?;
        let node = view.node().to_string();
        self.secure().await?;
        let credentials = self.issue(CERTIFICATE_SECONDS).await?;
        credentials.write(machine.credentials_file())?;
        self.certified = Some(connect(self.plain.options().clone(), &credentials)?);
        self.credentials = Some(credentials);
        let lowest =
            view.status.nodes.iter().map(|it| it.placement.priority).filter(|it| *it > 0).min();
        let priority =
            machine.priority().unwrap_or(lowest.map_or(FIRST_PRIORITY, |it| (it - 1).max(1)));
        self.ask(&["PRIORITY", &node, &priority.to_string()]).await?;
        // It is made now, because the others may remove this machine after a crash.
        self.replace_token(machine, priority).await?;
        if !machine.has_invitation() {
            let token = self.create_token(INVITATION_TIME.as_secs(), TOKEN_USES_MAX).await?;
            machine.note_invitation(token)?;
        }
        Ok(())
    }

    async fn replace_token(&self, machine: &mut Machine, priority: u32) -> Result<(), Failure> {
        let (old, new) = (machine.own_token(), self.create_token(TOKEN_TTL_MAX_S, 1).await?);
        machine.note_member(priority, new)?;
        if let Some(old) = old {
            // The cluster may have dropped it already.
            _ = self.ask(&["TOKEN", "REVOKE", &Token::id(&JoinToken::hash(&old.secret))]).await;
        }
        Ok(())
    }

    /// Gives a new cluster the authority that join tokens need.
    async fn secure(&self) -> Result<(), Failure> {
        let status: serde_json::Value = self.describe(&["SECURE", "STATUS"]).await?;
        if status["authority"].is_null() {
            let setting = ["SET", "tls-auth-clients-user", "CN"];
            self.client().call(&Command::new("CONFIG").args(setting)).await?;
            let mut hash = [0; 32];
            getrandom::fill(&mut hash)?;
            self.ask(&["SECURE", "INIT", &hex::encode(hash), ADMIN]).await?;
        }
        Ok(())
    }

    async fn create_token(&self, seconds: u64, uses: u16) -> Result<String, Failure> {
        let words = ["TOKEN", "CREATE", "TTL", &seconds.to_string(), "USES", &uses.to_string()];
        let created: serde_json::Value = self.describe(&words).await?;
        Ok(created["token"].as_str().ok_or("the node has sent no token")?.to_owned())
    }

    /// `master` is the client that has asked for the removal, and the id of this node.
    async fn try_to_leave(
        &self,
        others: &mut Vec<String>,
        master: &mut Option<(Client, u16)>,
    ) -> Result<bool, Error> {
        let Some((node, status)) = self.view().await.map(|it| (it.node(), it.status)) else {
            // A node stops when it is removed, which may be before the reply arrives.
            let (client, node) = master.as_ref().ok_or(Error::Usage("the node does not answer"))?;
            return remove(client, *node).await.map(|()| true);
        };
        *others =
            status.nodes.iter().filter(|it| it.id != node).map(|it| it.peer.clone()).collect();
        if status.nodes.iter().all(|it| it.id == node || it.role == Role::Observer) {
            return Ok(false);
        }
        let leader = status.nodes.iter().find(|it| Some(it.id) == status.master);
        let leader = leader.ok_or(Error::Usage("most other machines are down or out of reach"))?;
        let client = match leader.id == node {
            true => self.client().clone(),
            false => self.log_in(&leader.addr).await?,
        };
        let (client, _) = master.insert((client, node));
        let outcome = remove(client, node).await;
        // A machine that is down must not keep the others from leaving. It can join again.
        let down = status.nodes.iter().find(|it| it.state == State::Down);
        if let Some(down) = down.filter(|_| is_refused(&outcome, ErrorCode::WouldLoseQuorum)) {
            remove(client, down.id).await?;
        }
        outcome.map(|()| true)
    }

    /// A client of another machine, with a certificate that the node of this one issues.
    async fn log_in(&self, address: &str) -> Result<Client, Error> {
        let options = Options { call_timeout: CALL_PATIENCE, ..Options::new([address]) };
        connect(options, &self.issue("86400").await?)
    }

    /// A certificate of the administrator.
    async fn issue(&self, seconds: &str) -> Result<Credentials, Error> {
        let ca = self.ask(&["CERT", "CA"]).await?;
        let issued = self.ask(&["CERT", "ISSUE", ADMIN, "TTL", seconds]).await?;
        let (certificate, key) = issued.split_at(issued.rfind("-----BEGIN").unwrap_or(0));
        let mut credentials = Credentials::default();
        (credentials.ca, credentials.certificate) = (Some(ca), Some(certificate.to_owned()));
        credentials.key = Some(key.to_owned());
        Ok(credentials)
    }

    async fn ask(&self, words: &[&str]) -> Result<String, Error> {
        let command = Command::new("WARLOCK").args(words);
        let mut reply = self.client().call_within(&command, CALL_PATIENCE).await;
        if reply.as_ref().is_err_and(Error::is_denied) {
            self.is_denied.set(!self.is_denied.get());
            reply = self.client().call_within(&command, CALL_PATIENCE).await;
        }
        FromValue::from_value(reply?)
    }

    /// Asks another machine, with the certificate that this one has kept.
    async fn ask_other(&self, address: &str, words: &[&str]) -> Result<String, Error> {
        let credentials = self.credentials.as_ref().ok_or(Error::Usage("there is no login"))?;
        let (client, command) =
            (connect(Options::new([address]), credentials)?, Command::new("WARLOCK").args(words));
        FromValue::from_value(client.call_within(&command, CALL_PATIENCE).await?)
    }

    async fn describe<T: DeserializeOwned>(&self, words: &[&str]) -> Result<T, Error> {
        serde_json::from_str(&self.ask(words).await?).map_err(|it| Error::Mismatch(it.to_string()))
    }
}

/// Whether a node runs on another host than the membership says.
fn has_moved(node: &NodeStatus) -> bool {
    let host = |address| split_address(address).0;
    node.state != State::Down && !node.addr.is_empty() && host(&node.addr) != host(&node.peer)
}

fn connect(options: Options, credentials: &Credentials) -> Result<Client, Error> {
    let client = Client::with_credentials(options, credentials);
    Ok(client.map_err(|error| Error::Refused(error.to_string()))?.with_discovery(false))
}

/// A node that is no member counts as removed: an earlier attempt has succeeded.
async fn remove(master: &Client, node: u16) -> Result<(), Error> {
    let outcome = master.call(&Command::new("WARLOCK").arg("REMOVE").arg(node.to_string())).await;
    if is_refused(&outcome, ErrorCode::NotAMember) { Ok(()) } else { outcome.map(drop) }
}

fn is_refused<T>(outcome: &Result<T, Error>, code: ErrorCode) -> bool {
    let (Err(Error::Server(text)) | Err(Error::Refused(text))) = outcome else { return false };
    ErrorCode::of_reply(text) == Some(code)
}
