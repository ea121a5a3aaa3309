//! Finds the method of a request, and calls it.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, ORIGIN};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use serde_json::json;

use super::condition::Conditions;
use super::input::Input;
use super::long_range;
use super::metrics::{self, Handled};
use super::output::{Output, counted, page, refusal};
use super::wire::Wire;
use crate::services::ranges::{self, Listing};
use crate::services::{
    Call, Client, Messages, auth, cluster, election, health, kv, lease, lock, maintenance, renewal,
    watch,
};
use crate::status::{Code, Result, Status, TIMED_OUT};

/// A call, and how it is answered.
struct Exchange {
    call: Call,
    wire: Wire,
    conditions: Conditions,
    needs_leader: bool,
}

type Handler = for<'a> fn(&'a Exchange, Input) -> BoxFuture<'a, Result<Output>>;

/// A method with one request and one response.
macro_rules! unary {
    ($method:path) => {
        unary!($method, decode)
    };
    ($method:path, $decode:ident) => {
        |exchange, mut input| {
            Box::pin(async move {
                let request = exchange.wire.$decode(input.only().await?, input.bytes_max)?;
                let response = $method(&exchange.call, request).await?;
                exchange.respond(exchange.wire.encode(&response, false))
            })
        }
    };
}

/// One that waits for other clients.
macro_rules! waiting {
    ($method:path) => {
        |exchange, input| Box::pin(exchange.wait(unary!($method), input))
    };
}

macro_rules! streaming {
    ($method:path) => {
        |exchange, input| {
            Box::pin(async move {
                let (all, wire) = ($method(&exchange.call, input.stream()).await?, exchange.wire);
                exchange.stream(all.map_ok(move |it| wire.encode(&it, true)).boxed()).await
            })
        }
    };
}

/// The path of each method in gRPC, its paths in JSON, and its handler.
#[rustfmt::skip]
const ROUTES: &[(&str, &[&str], Handler)] = &[
    ("/etcdserverpb.KV/Range", &["kv/range"], |it, input| Box::pin(it.range(input))),
    ("/etcdserverpb.KV/Put", &["kv/put"], unary!(kv::put)),
    ("/etcdserverpb.KV/Txn", &["kv/txn"], unary!(kv::txn, decode_txn)),
    ("/etcdserverpb.KV/DeleteRange", &["kv/deleterange"], unary!(kv::delete)),
    ("/etcdserverpb.KV/Compact", &["kv/compaction"], unary!(kv::compact)),
    ("/etcdserverpb.Watch/Watch", &["watch"], streaming!(watch::watch)),
    ("/etcdserverpb.Lease/LeaseGrant", &["lease/grant"], unary!(lease::grant)),
    ("/etcdserverpb.Lease/LeaseKeepAlive", &["lease/keepalive"], streaming!(renewal::keep_alive)),
    ("/etcdserverpb.Lease/LeaseRevoke", &["lease/revoke", "kv/lease/revoke"],
        unary!(lease::revoke)),
    ("/etcdserverpb.Lease/LeaseTimeToLive", &["lease/timetolive", "kv/lease/timetolive"],
        unary!(lease::time_to_live)),
    ("/etcdserverpb.Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"],
        unary!(lease::leases)),
    ("/v3lockpb.Lock/Lock", &["lock/lock"], waiting!(lock::lock)),
    ("/v3lockpb.Lock/Unlock", &["lock/unlock"], unary!(lock::unlock)),
    ("/v3electionpb.Election/Campaign", &["election/campaign"], waiting!(election::campaign)),
    ("/v3electionpb.Election/Proclaim", &["election/proclaim"], unary!(election::proclaim)),
    ("/v3electionpb.Election/Leader", &["election/leader"], unary!(election::leader)),
    ("/v3electionpb.Election/Observe", &["election/observe"], streaming!(election::observe)),
    ("/v3electionpb.Election/Resign", &["election/resign"], unary!(election::resign)),
    ("/etcdserverpb.Cluster/MemberList", &["cluster/member/list"], unary!(cluster::members)),
    ("/etcdserverpb.Maintenance/Status", &["maintenance/status"], unary!(cluster::status)),
    ("/etcdserverpb.Maintenance/Alarm", &["maintenance/alarm"], unary!(cluster::alarm)),
    ("/etcdserverpb.Maintenance/Defragment", &["maintenance/defragment"],
        unary!(cluster::defragment)),
    ("/etcdserverpb.Maintenance/Snapshot", &["maintenance/snapshot"],
        streaming!(maintenance::snapshot)),
    ("/etcdserverpb.Maintenance/MoveLeader", &["maintenance/transfer-leadership"],
        unary!(maintenance::move_leader)),
    ("/etcdserverpb.Maintenance/HashKV", &["maintenance/hashkv"], unary!(maintenance::hash)),
    ("/etcdserverpb.Auth/Authenticate", &["auth/authenticate"], unary!(auth::authenticate)),
    ("/etcdserverpb.Auth/AuthStatus", &["auth/status"], unary!(auth::status)),
    ("/grpc.health.v1.Health/Check", &[], unary!(health::check)),
    ("/grpc.health.v1.Health/Watch", &[], streaming!(health::watch)),
];

/// A word in the path of methods that are not offered, and what takes their place.
const REPLACEMENTS: &[(&str, &str)] = &[
    ("hash", "`warlock-admin digest`"),
    ("downgrade", "`warlock-admin upgrade status`"),
    ("member", "`warlock-admin join`, `remove` or `promote`"),
    ("auth", "ACL SETUSER and `warlock-admin secure`"),
];

pub(super) async fn answer(
    request: Request<Incoming>,
    client: Arc<Client>,
    conditions: Conditions,
) -> Response<Output> {
    let (parts, body) = request.into_parts();
    let path = parts.uri.path();
    let route = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"));
    let is_grpc = parts
        .headers
        .get(CONTENT_TYPE)
        .is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
    let wire = if is_grpc && route.is_none() { Wire::Grpc } else { Wire::Json };
    // Browsers add it, so this keeps web pages out (G4).
    if parts.headers.contains_key(ORIGIN) {
        return refusal(wire, &FROM_BROWSER);
    }
    let found = match route {
        Some(route) => ROUTES.iter().position(|(_, routes, _)| routes.contains(&route)),
        None if is_grpc => ROUTES.iter().position(|(method, ..)| *method == path),
        None => return describe(&parts, &client),
    };
    let Some(method) = found else { return refusal(wire, &unimplemented(path)) };
    if parts.method != Method::POST {
        let mut response = refusal(wire, &Code::Unimplemented.saying("this method needs POST"));
        *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
        return response;
    }
    let (handled, (.., handler)) = (Handled::new(method), ROUTES[method]);
    let mut result = Exchange::new(parts, wire, client, conditions).run(handler, body).await;
    match &mut result {
        Ok(output) if output.rest.is_some() => output.handled = Some(handled),
        result => handled.end(result.as_ref().err().map(|status| status.code)),
    }
    match result {
        Ok(output) => output.into_response(wire),
        Err(status) => refusal(wire, &status),
    }
}

/// The pages beside the API.
fn describe(Parts { uri, headers, .. }: &Parts, client: &Client) -> Response<Output> {
    // A liveness probe asks so, and must not restart a node for lack of a majority.
    let is_local = uri.query().is_some_and(|it| it.contains("serializable=true"));
    let is_ready = || is_local || client.api.cluster.facts().is_ready;
    match uri.path() {
        "/version" => {
            let server = client.api.cluster.version();
            let cluster = format!("{}0", server.trim_end_matches(|it| it != '.'));
            page(StatusCode::OK, &json!({ "etcdserver": server, "etcdcluster": cluster }))
        }
        "/metrics" => {
            let paths = Vec::from_iter(ROUTES.iter().map(|(path, ..)| *path));
            let page = metrics::page(client, headers, &paths);
            page.map(|text| Output::of(Wire::Json, Some(text.into()), None))
        }
        "/health" | "/readyz" if !is_ready() => {
            let reason = "the node is not ready: see `warlock-admin status`";
            page(StatusCode::SERVICE_UNAVAILABLE, &json!({ "health": "false", "reason": reason }))
        }
        "/health" | "/readyz" | "/livez" => {
            page(StatusCode::OK, &json!({ "health": "true", "reason": "" }))
        }
        _ => refusal(Wire::Json, &NO_PAGE),
    }
}

fn unimplemented(path: &str) -> Status {
    let path = path.to_ascii_lowercase();
    let found = REPLACEMENTS.iter().find(|(word, _)| path.contains(word));
    let advice = found.map_or("the methods of etcd 3.5, or `warlock-admin`", |(_, own)| own);
    Code::Unimplemented.because(format!("Warlock does not offer this method: use {advice}"))
}

impl Exchange {
    fn new(parts: Parts, wire: Wire, client: Arc<Client>, conditions: Conditions) -> Self {
        let (mut token, mut needs_leader) = (None, false);
        for (name, value) in &parts.headers {
            match name.as_str().strip_prefix("grpc-metadata-").unwrap_or(name.as_str()) {
                _ if value.is_empty() => {}
                "hasleader" => needs_leader = value == "true",
                "token" => token = Some(value.clone()),
                // A password in this header is meant for a proxy.
                _ if name == AUTHORIZATION && !value.as_bytes().starts_with(b"Basic ") => {
                    token.get_or_insert_with(|| value.clone());
                }
                _ => {}
            }
        }
        Self { call: Call { client, token }, wire, conditions, needs_leader }
    }

    async fn run(&self, handler: Handler, body: Incoming) -> Result<Output> {
        let Client { api, seat, .. } = &*self.call.client;
        if self.needs_leader {
            self.conditions.require_leader(&*api.cluster)?;
        }
        let call = seat.begin_call()?;
        let input = Input::new(body, self.wire, seat.clone(), api.cluster.request_bytes_max());
        let mut output = handler(self, input).await?;
        output.call = Some(call);
        Ok(output)
    }

    /// Without room for its response, the client does not learn whether its request was executed.
    fn respond(&self, bytes: Vec<u8>) -> Result<Output> {
        let memory = self.call.client.seat.hold(bytes.len()).or(Err(TIMED_OUT))?;
        Ok(Output::of(self.wire, Some(counted(bytes, memory)), None))
    }

    async fn range(&self, mut input: Input) -> Result<Output> {
        let request = self.wire.decode(input.only().await?, input.bytes_max)?;
        match ranges::range(&self.call, request).await? {
            Listing::Whole(response) => self.respond(self.wire.encode(&response, false)),
            Listing::Long(range) => self.stream(long_range::encode(self.wire, range)).await,
        }
    }

    async fn wait(&self, handler: Handler, input: Input) -> Result<Output> {
        tokio::select! {
            biased;
            result = handler(self, input) => result,
            status = self.conditions.interruption(self.needs_leader) => Err(status),
        }
    }

    async fn stream(&self, mut responses: Messages<Vec<u8>>) -> Result<Output> {
        let mut interruption = self.conditions.interruption(self.needs_leader).fuse().boxed();
        let responses = stream::poll_fn(move |context| {
            let end = interruption.poll_unpin(context).map(|status| Some(Err(status)));
            if end.is_ready() { end } else { responses.poll_next_unpin(context) }
        });
        let seat = self.call.client.seat.clone();
        let count = move |bytes: Vec<u8>| -> Bytes {
            let memory = seat.hold_anyway(bytes.len());
            counted(bytes, memory)
        };
        let mut rest = responses.map_ok(count).fuse().boxed();
        // Patroni takes a renewal that has the status 200 and no result for the end of its lease.
        let first = if self.wire == Wire::Json { rest.try_next().await? } else { None };
        Ok(Output::of(self.wire, first, Some(rest)))
    }
}

const FROM_BROWSER: Status =
    Code::PermissionDenied.saying("the etcd API refuses requests that have the header Origin");
const NO_PAGE: Status =
    Code::NotFound.saying("this port has the etcd v3 API under /v3/, and no v2 API");
