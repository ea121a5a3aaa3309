//! The methods of the API, and their messages in the form that tests use.
//!
//! That form is etcd's JSON, but numbers are numbers, and bytes are text in Latin-1.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;
use warlock_etcd_messages::{self as messages, Message};

pub(super) struct Method {
    /// Its path in gRPC, and that in JSON below `/v3/`.
    pub(super) path: &'static str,
    pub(super) route: &'static str,
    pub(super) encode: fn(Json) -> Vec<u8>,
    pub(super) decode: fn(&[u8]) -> Json,
}

macro_rules! methods {
    ($($path:literal $route:literal $request:ident $response:ident)*) => {
        &[$(Method {
            path: $path,
            route: $route,
            encode: encode::<messages::$request>,
            decode: decode::<messages::$response>,
        }),*]
    };
}

const METHODS: &[Method] = methods! {
    "etcdserverpb.KV/Range" "kv/range" RangeRequest RangeResponse
    "etcdserverpb.KV/Put" "kv/put" PutRequest PutResponse
    "etcdserverpb.KV/DeleteRange" "kv/deleterange" DeleteRangeRequest DeleteRangeResponse
    "etcdserverpb.KV/Txn" "kv/txn" TxnRequest TxnResponse
    "etcdserverpb.KV/Compact" "kv/compaction" CompactionRequest HeaderResponse
    "etcdserverpb.Watch/Watch" "watch" WatchRequest WatchResponse
    "etcdserverpb.Lease/LeaseGrant" "lease/grant" LeaseGrantRequest LeaseResponse
    "etcdserverpb.Lease/LeaseKeepAlive" "lease/keepalive" LeaseId LeaseResponse
    "etcdserverpb.Lease/LeaseRevoke" "lease/revoke" LeaseId HeaderResponse
    "etcdserverpb.Lease/LeaseLeases" "lease/leases" Empty LeaseLeasesResponse
    "etcdserverpb.Lease/LeaseTimeToLive" "lease/timetolive"
        LeaseTimeToLiveRequest LeaseTimeToLiveResponse
    "v3lockpb.Lock/Lock" "lock/lock" LockRequest LockResponse
    "v3lockpb.Lock/Unlock" "lock/unlock" UnlockRequest HeaderResponse
    "v3electionpb.Election/Campaign" "election/campaign" CampaignRequest CampaignResponse
    "v3electionpb.Election/Proclaim" "election/proclaim" ProclaimRequest HeaderResponse
    "v3electionpb.Election/Leader" "election/leader" LeaderRequest LeaderResponse
    "v3electionpb.Election/Observe" "election/observe" LeaderRequest LeaderResponse
    "v3electionpb.Election/Resign" "election/resign" ResignRequest HeaderResponse
    "etcdserverpb.Cluster/MemberList" "cluster/member/list" MemberListRequest MemberListResponse
    "etcdserverpb.Maintenance/Status" "maintenance/status" Empty StatusResponse
    "etcdserverpb.Maintenance/Snapshot" "maintenance/snapshot" Empty SnapshotResponse
    "etcdserverpb.Maintenance/MoveLeader" "maintenance/transfer-leadership"
        MoveLeaderRequest HeaderResponse
    "etcdserverpb.Maintenance/HashKV" "maintenance/hashkv" HashKvRequest HashKvResponse
    "etcdserverpb.Cluster/MemberAdd" "cluster/member/add" Empty Empty
    "grpc.health.v1.Health/Check" "" HealthRequest HealthResponse
    "etcdserverpb.Auth/Authenticate" "auth/authenticate" AuthenticateRequest AuthenticateResponse
};

/// The fields that hold bytes. A `name` does too, unless it is that of a user or a member.
const BYTES: [&str; 4] = ["key", "keys", "range_end", "value"];

impl Method {
    pub(super) fn named(name: &str) -> &'static Self {
        METHODS.iter().find(|it| it.path.rsplit('/').next() == Some(name)).unwrap()
    }
}

/// A request in etcd's JSON.
pub(super) fn to_wire(mut request: Json) -> Json {
    each_scalar(&mut request, false, &|scalar, has_bytes| match scalar.as_str() {
        Some(text) if has_bytes && text.is_ascii() => *scalar = STANDARD.encode(text).into(),
        Some(text) if has_bytes => {
            let bytes = Vec::from_iter(text.chars().map(|it| u8::try_from(it).unwrap()));
            *scalar = STANDARD.encode(bytes).into();
        }
        Some(_) | None => {}
    });
    request
}

/// A response that has come in etcd's JSON.
pub(super) fn from_wire(mut response: Json) -> Json {
    each_scalar(&mut response, false, &|scalar, has_bytes| match scalar.as_str() {
        Some(text) if has_bytes => {
            *scalar = Json::String(match STANDARD.decode(text).unwrap() {
                bytes if bytes.is_ascii() => String::from_utf8(bytes).unwrap(),
                bytes => bytes.into_iter().map(char::from).collect(),
            });
        }
        Some(text) => *scalar = text.parse().map_or_else(|_| text.into(), Json::Number),
        None => assert!(!scalar.is_number(), "numbers are sent as strings"),
    });
    response
}

fn each_scalar(value: &mut Json, has_bytes: bool, change: &dyn Fn(&mut Json, bool)) {
    if let Json::Object(fields) = value {
        let has_text_name = fields.contains_key("password") || fields.contains_key("ID");
        // It has 32 bits, and so is a number in both forms.
        for (name, field) in fields.iter_mut().filter(|(name, _)| *name != "hash") {
            let has_bytes = BYTES.contains(&name.as_str()) || (name == "name" && !has_text_name);
            each_scalar(field, has_bytes, change);
        }
    } else if let Json::Array(elements) = value {
        elements.iter_mut().for_each(|element| each_scalar(element, has_bytes, change));
    } else {
        change(value, has_bytes);
    }
}

fn encode<M: Message + messages::Json + Default>(request: Json) -> Vec<u8> {
    let mut message = M::default();
    message.read(&to_wire(request), &[]).unwrap();
    message.encode_to_vec()
}

fn decode<M: Message + messages::Json + Default>(bytes: &[u8]) -> Json {
    let (message, mut text) = (M::decode(bytes).unwrap(), String::new());
    message.write(&mut text, &[]);
    assert_eq!(message.encoded_len(), bytes.len(), "a field is not declared: {text}");
    from_wire(serde_json::from_str(&text).unwrap())
}
