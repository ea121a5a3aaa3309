//! Sends operator commands: follows redirects to the master, and retries temporary refusals until
//! one deadline.

use std::time::{Duration, Instant};

use tokio::time::sleep;
use warlock_client::{Client, Command, Error, Options, Value};
use warlock_errors::{ErrorCode, Phrase, split_reply};
use warlock_node::status::MembershipFacts;

use super::distance::{Distance, REQUEST_MAX};
use super::query::describe;
use super::status::Status;
use super::survey::single_try;
use crate::output::Output;
use crate::output::failure::Failure;

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// How long to wait for a master without `--timeout`. If several elections fail, more of them will
/// not help.
pub(crate) const ELECTION_MAX: Duration = Duration::from_secs(5);

/// A connection to a cluster for the duration of one operator command.
pub(crate) struct Operator {
    client: Client,
    /// The known addresses, in the order in which to try them.
    options: Options,
    output: Output,
    deadline: Instant,
    election_max: Duration,
    /// The user has given the deadline, so an outage does not end the command before it.
    is_patient: bool,
}

impl Operator {
    /// Talks to the nodes of `client`, and to those that they name, for at most its call timeout.
    pub(crate) fn new(client: &Client, output: Output) -> Self {
        let (options, election_max) = (client.options().clone(), ELECTION_MAX);
        let deadline = Instant::now() + options.call_timeout;
        Self { client: client.clone(), options, output, deadline, election_max, is_patient: false }
    }

    /// Connects, and fits the limit of each request to the distance. A `timeout` that the user has
    /// given is also the time to wait for a node and for a master.
    pub(crate) async fn connect(&mut self, timeout: Option<Duration>) -> Result<(), Failure> {
        // Its connection closes again, because `secure` counts the clients of a node.
        let probe = self.client.with_options(self.options.clone());
        let distance = Distance::measure(&probe, timeout.unwrap_or(REQUEST_MAX)).await?;
        self.options.call_timeout = distance.within(&self.client, REQUEST_MAX);
        self.election_max = timeout.unwrap_or(distance.extend(ELECTION_MAX));
        self.is_patient = timeout.is_some();
        self.client = self.client.with_options(self.options.clone());
        Ok(())
    }

    /// Whether to give up on an election that has lasted `since` then.
    pub(crate) fn is_election_overdue(&self, since: Instant) -> bool {
        since.elapsed() > self.election_max || self.is_late()
    }

    /// Talks only to the node that answers now, although `--addr` may list others.
    pub(crate) async fn of_one_node(self) -> Result<Self, Failure> {
        Ok(Self { client: self.client.current_node().await?, ..self })
    }

    /// The same operator with another client, such as one with another login.
    pub(crate) fn through(&self, client: Client) -> Self {
        Self { client, options: self.options.clone(), ..*self }
    }

    /// Sends `command` to the master, until the reply is final. Later requests go there too.
    pub(crate) async fn ask_master(&mut self, command: &Command) -> Result<Value, Failure> {
        self.learn_addresses().await;
        let mut without_master = None;
        loop {
            let reason = match self.client.call(command).await {
                Ok(value) => return Ok(value),
                Err(Error::Server(reply)) => match split_reply(&reply) {
                    ("NOTMASTER", master, _) => self.redirect(master).await?,
                    ("TRYAGAIN", reason, _) => reason.to_owned(),
                    _ => return Err(failure(Error::Server(reply))),
                },
                Err(Error::Refused(reason)) => {
                    if self.is_election_overdue(*without_master.get_or_insert_with(Instant::now)) {
                        self.output.progress_end();
                        return Err(Failure::new(ErrorCode::ClusterDown, reason));
                    }
                    reason
                }
                Err(error) => return Err(error.into()),
            };
            self.pause(&reason).await?;
        }
    }

    /// Sends `command` to the current node, until the reply is final.
    pub(crate) async fn ask(&self, command: &Command) -> Result<Value, Failure> {
        loop {
            if let Some(reply) = self.ask_once(command).await? {
                return Ok(reply);
            }
        }
    }

    /// Sends `command` to the current node. Returns `None`, after a pause, if it is to be repeated.
    pub(crate) async fn ask_once(&self, command: &Command) -> Result<Option<Value>, Failure> {
        let result = self.client.call(command).await;
        match &result {
            Err(Error::Server(reply)) if let ("TRYAGAIN", reason, _) = split_reply(reply) => {
                self.pause(reason).await.map(|()| None)
            }
            Err(Error::Refused(reason)) if self.is_patient && !self.is_late() => {
                self.pause(reason).await.map(|()| None)
            }
            _ => result.map(Some).map_err(failure),
        }
    }

    /// Shows `reason` as the progress and waits a little. Fails at the deadline.
    pub(crate) async fn pause(&self, reason: &str) -> Result<(), Failure> {
        if self.is_late() {
            self.output.progress_end();
            return Err(Failure::new(ErrorCode::TimedOut, format!("not done in time: {reason}")));
        }
        let left = self.deadline.saturating_duration_since(Instant::now());
        self.output.progress(&format!("{reason} ({} s left)", left.as_secs()));
        sleep(PAUSE).await;
        Ok(())
    }

    pub(crate) async fn membership(&self) -> Result<MembershipFacts, Failure> {
        describe(&self.client, "MEMBERSHIP").await
    }

    pub(crate) async fn status(&self) -> Result<Status, Failure> {
        describe(&self.client, "STATUS").await
    }

    /// The client of the current node.
    pub(crate) const fn client(&self) -> &Client {
        &self.client
    }

    async fn learn_addresses(&mut self) {
        let Ok(status) = self.status().await else { return };
        let known = &mut self.options.addresses;
        for address in status.members().iter().filter_map(|node| node.addr.clone()) {
            if !known.contains(&address) {
                known.push(address);
            }
        }
    }

    /// Tries the master first from now on, and returns the progress to show. `master` is the rest
    /// of a `NOTMASTER` reply: the node, and its address if that is known.
    async fn redirect(&mut self, master: &str) -> Result<String, Failure> {
        let searching = "looking for the master".to_owned();
        let Some(address) = master.split(' ').nth(1).filter(|it| !it.is_empty()) else {
            return Ok(searching);
        };
        let known = &mut self.options.addresses;
        let was_first = known[0] == address;
        known.retain(|other| other != address);
        // If the master is not at that address, it may be at another one that is known.
        if was_first && !known.is_empty() {
            known.rotate_left(1);
        }
        known.insert(0, address.to_owned());
        // Reconnect even if it was tried first: it may be back.
        self.client = self.client.with_options(self.options.clone());
        if !was_first {
            return Ok(searching);
        }
        // The client has passed over the master, and does not say why.
        match self.greet(address).await {
            Err(failure) if is_lasting(&failure) => {
                Err(self.refused_by("the master", address, failure))
            }
            _ => Ok(format!(
                "the master is at {address} (client.advertise), which cannot be reached from \
                 here, or leads to another node: name it with --addr, or run this elsewhere"
            )),
        }
    }

    /// Fails if the other members refuse this client. A master checks that before it transfers the
    /// leadership for a command that its successor must finish.
    pub(crate) async fn require_access_beyond(&self, master: u16) -> Result<(), Failure> {
        let (status, mut refusal) = (self.status().await?, None);
        let others = status.members().iter().filter(|it| it.id != master && !it.is_down());
        for address in others.filter_map(|node| node.addr.as_deref()) {
            match self.greet(address).await {
                Ok(()) => return Ok(()),
                Err(failure) if is_lasting(&failure) => refusal = Some((address, failure)),
                Err(_) => {}
            }
        }
        refusal.map_or(Ok(()), |(at, it)| Err(self.refused_by("the next master", at, it)))
    }

    async fn greet(&self, address: &str) -> Result<(), Failure> {
        Ok(single_try(address.to_owned(), &self.client, None).identify().await.map(drop)?)
    }

    fn refused_by(&self, who: &str, address: &str, failure: Failure) -> Failure {
        self.output.progress_end();
        if Phrase::ProtectedMode.is_in(&failure.message) {
            let message = format!(
                "{who} at {address} must carry out this command, and needs a login from this \
                 machine, because the cluster is in protected mode"
            );
            return Failure::new(failure.code, message).advise(
                "Pass --credentials FILE. If the cluster has no administrator yet, `warlock-admin \
                 secure init --out FILE` creates one.",
            );
        }
        Failure { message: format!("{who} at {address}: {}", failure.message), ..failure }
    }

    /// Whether too little time is left for another attempt.
    fn is_late(&self) -> bool {
        self.deadline.saturating_duration_since(Instant::now()) <= PAUSE
    }
}

/// Whether a node runs, but refuses the login or a certificate. Waiting does not help then.
fn is_lasting(failure: &Failure) -> bool {
    failure.is_denied() || failure.code == ErrorCode::CertificateRefused
}

/// The failure of an operator command. Its message omits the prefix of a refusal.
fn failure(error: Error) -> Failure {
    let mut failure = Failure::from(error);
    if let ("REFUSED", message, _) = split_reply(&failure.message) {
        failure.message = message.to_owned();
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_gets_the_remedy_of_its_code() {
        let message = "n4 has a vote already: name an observer";
        let failure = failure(Error::Server(format!("REFUSED {message} [already-a-voter]")));
        assert_eq!((failure.code, &*failure.message), (ErrorCode::AlreadyAVoter, message));
        assert!(failure.next.contains("--cluster.join_as observer"));
    }
}
