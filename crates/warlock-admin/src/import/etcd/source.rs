//! Reads a running etcd, with failover between the members that the user has named.

use std::time::{Duration, Instant};

use tokio::time::sleep;
use warlock_client::Credentials;
use warlock_client::internal::{Address, Tls};
use warlock_errors::ErrorCode;
use warlock_etcd_messages::{
    AuthenticateResponse, HeaderResponse, KeyValue, LeaseId, LeaseLeasesResponse,
    LeaseTimeToLiveResponse, Message, RangeRequest, RangeResponse, RawAuthenticateRequest,
};

use super::grpc::{CallError, Channel, decode};
use crate::cli::Import;
use crate::cluster::login::{password_in, unusable, with_files};
use crate::import::limits::{ETCD_PAGE_KEYS, ETCD_PAGE_LENGTH, PAUSE};
use crate::import::unfit;
use crate::output::failure::Failure;

const PORT_DEFAULT: u16 = 2379;

// The statuses of gRPC.
const INVALID_ARGUMENT: u8 = 3;
const PERMISSION_DENIED: u8 = 7;
const FAILED_PRECONDITION: u8 = 9;
const OUT_OF_RANGE: u8 = 11;

/// It holds a password, and so has no `Debug`.
pub(super) struct Source {
    /// The first is the one in use.
    pub(super) members: Vec<String>,
    tls: Option<Tls>,
    login: Option<RawAuthenticateRequest>,
    timeout: Duration,
    channel: Option<Channel>,
    /// The id in the first reply.
    cluster: Option<u64>,
}

impl Source {
    /// Reads the endpoints. No error repeats any of them. TLS or a login at one holds for all.
    pub(super) fn at(options: &Import, timeout: Duration) -> Result<Self, Failure> {
        let certificate = options.source_cert.as_deref().zip(options.source_key.as_deref());
        let trust = with_files(Credentials::default(), options.source_ca.as_deref(), certificate)?;
        let endpoints: Option<Vec<_>> = options.source.split_terminator(',').map(parse).collect();
        let endpoints = endpoints.ok_or_else(|| Failure {
            code: ErrorCode::InvalidUsage,
            message: "the address of the source is not understood".to_owned(),
            next: "Write etcd://[USER[:PASSWORD]@]HOST[:PORT][,HOST[:PORT]...], with no path. A \
                   comma in a password is written as %2C.",
        })?;
        let has_tls = endpoints.iter().any(|it| it.tls) || trust != Credentials::default();
        let password = endpoints.iter().find_map(|it| it.password.clone());
        let password = password
            .or_else(|| ["ETCDCTL_PASSWORD", "REDISCLI_AUTH"].into_iter().find_map(password_in));
        let user = endpoints.iter().find_map(|it| it.user.clone());
        let password = password.unwrap_or_default().into();
        Ok(Self {
            members: endpoints.into_iter().map(|it| it.node).collect(),
            tls: has_tls.then(|| Tls::new(&trust)).transpose().map_err(unusable)?,
            login: user.map(|user| RawAuthenticateRequest { name: user.into(), password }),
            timeout,
            channel: None,
            cluster: None,
        })
    }

    /// The newest revision, and the number of its keys.
    pub(super) async fn head(&mut self) -> Result<(i64, u64), Failure> {
        let range = RangeRequest { count_only: true, ..all_keys() };
        let page: RangeResponse = self.ask("KV/Range", &range).await?;
        Ok((page.header.unwrap_or_default().revision, page.count.cast_unsigned()))
    }

    /// Visits a range in pages. etcd limits only their keys, so each is sized by the one before.
    pub(super) async fn scan(
        &mut self,
        mut range: RangeRequest,
        mut visit: impl FnMut(&[KeyValue]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        range.limit = 1;
        loop {
            let page: RangeResponse = match self.call("KV/Range", &range).await {
                Err(CallError::TooLong) if range.limit > 1 => {
                    range.limit = 1;
                    continue;
                }
                result => result.map_err(|error| self.failure(&error))?,
            };
            visit(&page.kvs)?;
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(()) };
            let fitting = range.limit * i64::from(ETCD_PAGE_LENGTH) / page.encoded_len() as i64;
            range.limit = fitting.clamp(1, ETCD_PAGE_KEYS.min(range.limit * 2));
            range.key = [&last.key[..], &[0]].concat().into();
        }
    }

    pub(super) async fn lease_ids(&mut self) -> Result<Vec<i64>, Failure> {
        let list: LeaseLeasesResponse = self.ask("Lease/LeaseLeases", &()).await?;
        Ok(list.leases.iter().map(|it| it.id).collect())
    }

    /// The seconds that a lease was granted for, unless it has ended.
    pub(super) async fn time_to_live(&mut self, id: i64) -> Result<Option<u64>, Failure> {
        let reply: LeaseTimeToLiveResponse =
            self.ask("Lease/LeaseTimeToLive", &LeaseId { id }).await?;
        Ok((reply.ttl >= 0).then_some(reply.granted_ttl.cast_unsigned()))
    }

    async fn ask<T: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<T, Failure> {
        self.call(method, request).await.map_err(|error| self.failure(&error))
    }

    /// Each retry has a new connection and a new token. Until a member has answered, each is tried
    /// only once.
    async fn call<T: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<T, CallError> {
        let (began, mut tries) = (Instant::now(), 0);
        loop {
            let result = self.attempt(method, request).await;
            tries += 1;
            match &result {
                Ok(_) | Err(CallError::TooLong | CallError::Status(OUT_OF_RANGE, _)) => {}
                Err(CallError::Status(INVALID_ARGUMENT | PERMISSION_DENIED, _))
                    if self.cluster.is_none() => {}
                Err(_) if self.cluster.is_none() && tries == self.members.len() => {}
                Err(_) if began.elapsed() >= self.timeout => {}
                Err(_) => {
                    self.members.rotate_left(1);
                    sleep(PAUSE).await;
                    continue;
                }
            }
            return result;
        }
    }

    async fn attempt<T: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<T, CallError> {
        let channel = match self.channel.take() {
            Some(channel) => channel,
            None => self.connect().await?,
        };
        let reply = channel.call(method, request).await?;
        let cluster =
            decode::<HeaderResponse>(reply.clone())?.header.unwrap_or_default().cluster_id;
        if *self.cluster.get_or_insert(cluster) != cluster {
            return Err(CallError::OtherCluster);
        }
        self.channel = Some(channel);
        decode(reply)
    }

    async fn connect(&self) -> Result<Channel, CallError> {
        let patience = self.timeout.div_f64(self.members.len() as f64);
        let mut channel = Channel::open(&self.members[0], self.tls.as_ref(), patience).await?;
        if let Some(login) = &self.login {
            channel.token = match channel.call("Auth/Authenticate", login).await {
                // Authentication is not enabled.
                Err(CallError::Status(FAILED_PRECONDITION, _)) => None,
                reply => Some(decode::<AuthenticateResponse>(reply?)?.token),
            };
        }
        Ok(channel)
    }

    fn failure(&self, error: &CallError) -> Failure {
        let message = format!("cannot read etcd at {}: {error}", self.members[0]);
        if let CallError::Status(OUT_OF_RANGE, _) = error {
            unfit(message, "Stop all clients that write to etcd, and import again.")
        } else if let CallError::Status(INVALID_ARGUMENT | PERMISSION_DENIED, _) = error {
            Failure::new(ErrorCode::NoAuth, message).advise(
                "Name a user who may read all keys, as in etcd://root@HOST, and put its password \
                 into ETCDCTL_PASSWORD.",
            )
        } else {
            Failure::new(ErrorCode::CannotConnect, message).advise(
                "Check that etcd is healthy and serves clients there. For TLS, pass --source-ca, \
                 and --source-cert with --source-key if it wants a client certificate.",
            )
        }
    }
}

/// All keys at the newest revision.
pub(super) fn all_keys() -> RangeRequest {
    RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..RangeRequest::default() }
}

/// Whether a URL of etcd asks for TLS, and what follows its scheme.
pub(super) fn split_scheme(url: &str) -> Option<(bool, &str)> {
    let (scheme, rest) = url.trim().split_once("://")?;
    match scheme.to_ascii_lowercase().as_str() {
        "etcd" | "http" => Some((false, rest)),
        "etcds" | "https" => Some((true, rest)),
        _ => None,
    }
}

fn parse(endpoint: &str) -> Option<Address> {
    let bare = (!endpoint.contains(['@', '/'])).then_some((false, endpoint.trim()));
    let (tls, rest) = split_scheme(endpoint).or(bare)?;
    let address = Address::parse_with_port(&format!("tcp://{rest}"), PORT_DEFAULT).ok()?;
    address.database.is_none().then_some(Address { tls, ..address })
}
