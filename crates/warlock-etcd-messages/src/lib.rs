//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The requests and responses of etcd 3.5. Messages with equal fields share one type.

#![expect(missing_docs, reason = "the API reference of etcd describes each field")]

mod declare;
mod json;

use bytes::{BufMut, Bytes};
pub use prost::Message;

use self::declare::messages;
pub use self::json::{Field, Json};

/// Bytes before a message in gRPC: whether it is compressed, and its length.
pub const PREFIX_LENGTH: usize = 5;

/// The values of each enumeration, in the order of their numbers.
pub const SORT_ORDERS: &[&str] = &["NONE", "ASCEND", "DESCEND"];
pub const SORT_TARGETS: &[&str] = &["KEY", "VERSION", "CREATE", "MOD", "VALUE"];
pub const COMPARE_RESULTS: &[&str] = &["EQUAL", "GREATER", "LESS", "NOT_EQUAL"];
pub const COMPARE_TARGETS: &[&str] = &["VERSION", "CREATE", "MOD", "VALUE", "LEASE"];
pub const ALARM_ACTIONS: &[&str] = &["GET", "ACTIVATE", "DEACTIVATE"];
pub const HEALTH_STATES: &[&str] = &["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];
pub const EVENT_KINDS: &[&str] = &["PUT", "DELETE"];
/// A filter has the number of the kind of events that it drops.
pub const FILTERS: &[&str] = &["NOPUT", "NODELETE"];

/// The value of an enumeration that has this number.
pub fn word(words: &[&'static str], number: i32) -> Option<&'static str> {
    words.get(usize::try_from(number).ok()?).copied()
}

/// A message as gRPC sends it. It must be shorter than 4 GiB.
pub fn frame(message: &impl Message) -> Vec<u8> {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_LENGTH + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).expect("its sender limits the length of a message"));
    message.encode(&mut bytes).expect("a vector grows");
    bytes
}

messages! {
    ResponseHeader {
        1 cluster_id: uint64,
        2 member_id: uint64,
        3 revision: int64,
        4 raft_term: uint64,
    }
    Empty {}
    HeaderResponse { 1 header: ResponseHeader }
    KeyValue {
        1 key: bytes,
        2 create_revision: int64,
        3 mod_revision: int64,
        4 version: int64,
        5 value: bytes,
        6 lease: int64,
    }
}

// KV.
messages! {
    RangeRequest {
        1 key: bytes,
        2 range_end: bytes,
        3 limit: int64,
        4 revision: int64,
        5 sort_order: (enum SORT_ORDERS),
        6 sort_target: (enum SORT_TARGETS),
        7 serializable: bool,
        8 keys_only: bool,
        9 count_only: bool,
        10 min_mod_revision: int64,
        11 max_mod_revision: int64,
        12 min_create_revision: int64,
        13 max_create_revision: int64,
    }
    RangeResponse { 1 header: ResponseHeader, 2 kvs: [KeyValue], 3 more: bool, 4 count: int64 }
    PutRequest {
        1 key: bytes,
        2 value: bytes,
        3 lease: int64,
        4 prev_kv: bool,
        5 ignore_value: bool,
        6 ignore_lease: bool,
    }
    PutResponse { 1 header: ResponseHeader, 2 prev_kv: KeyValue }
    DeleteRangeRequest { 1 key: bytes, 2 range_end: bytes, 3 prev_kv: bool }
    DeleteRangeResponse { 1 header: ResponseHeader, 2 deleted: int64, 3 prev_kvs: [KeyValue] }
    RequestOp {
        1 request_range: (box RangeRequest),
        2 request_put: (box PutRequest),
        3 request_delete_range: (box DeleteRangeRequest),
        4 request_txn: (box TxnRequest),
    }
    ResponseOp {
        1 response_range: RangeResponse,
        2 response_put: PutResponse,
        3 response_delete_range: DeleteRangeResponse,
        4 response_txn: TxnResponse,
    }
    Compare {
        1 result: (enum COMPARE_RESULTS),
        2 target: (enum COMPARE_TARGETS),
        3 key: bytes,
        4 version: int64,
        5 create_revision: int64,
        6 mod_revision: int64,
        7 value: bytes,
        8 lease: int64,
        64 range_end: bytes,
    }
    TxnRequest { 1 compare: [Compare], 2 success: [RequestOp], 3 failure: [RequestOp] }
    TxnResponse { 1 header: ResponseHeader, 2 succeeded: bool, 3 responses: [ResponseOp] }
    CompactionRequest { 1 revision: int64, 2 physical: bool }
}

// Watch.
messages! {
    WatchRequest {
        1 create_request: WatchCreateRequest,
        2 cancel_request: WatchCancelRequest,
        3 progress_request: Empty,
    }
    WatchCreateRequest {
        1 key: bytes,
        2 range_end: bytes,
        3 start_revision: int64,
        4 progress_notify: bool,
        5 filters: [enum FILTERS],
        6 prev_kv: bool,
        7 watch_id: int64,
        8 fragment: bool,
    }
    WatchCancelRequest { 1 watch_id: int64 }
    WatchResponse {
        1 header: ResponseHeader,
        2 watch_id: int64,
        3 created: bool,
        4 canceled: bool,
        5 compact_revision: int64,
        6 cancel_reason: string,
        7 fragment: bool,
        11 events: [Event],
    }
    Event { 1 kind as "type": (enum EVENT_KINDS), 2 kv: KeyValue, 3 prev_kv: KeyValue }
}

// Lease.
messages! {
    LeaseId { 1 id as "ID": int64 }
    LeaseGrantRequest { 1 ttl as "TTL": int64, 2 id as "ID": int64 }
    LeaseResponse { 1 header: ResponseHeader, 2 id as "ID": int64, 3 ttl as "TTL": int64 }
    LeaseTimeToLiveRequest { 1 id as "ID": int64, 2 keys: bool }
    LeaseTimeToLiveResponse {
        1 header: ResponseHeader,
        2 id as "ID": int64,
        3 ttl as "TTL": int64,
        4 granted_ttl as "grantedTTL": int64,
        5 keys: [bytes],
    }
    LeaseLeasesResponse { 1 header: ResponseHeader, 2 leases: [LeaseId] }
}

// Lock and Election.
messages! {
    LockRequest { 1 name: bytes, 2 lease: int64 }
    LockResponse { 1 header: ResponseHeader, 2 key: bytes }
    UnlockRequest { 1 key: bytes }
    CampaignRequest { 1 name: bytes, 2 lease: int64, 3 value: bytes }
    CampaignResponse { 1 header: ResponseHeader, 2 leader: LeaderKey }
    LeaderKey { 1 name: bytes, 2 key: bytes, 3 rev: int64, 4 lease: int64 }
    LeaderRequest { 1 name: bytes }
    LeaderResponse { 1 header: ResponseHeader, 2 kv: KeyValue }
    ResignRequest { 1 leader: LeaderKey }
    ProclaimRequest { 1 leader: LeaderKey, 2 value: bytes }
}

// Cluster, Maintenance and Auth.
messages! {
    MemberListRequest { 1 linearizable: bool }
    MemberListResponse { 1 header: ResponseHeader, 2 members: [Member] }
    Member {
        1 id as "ID": uint64,
        2 name: string,
        3 peer_urls as "peerURLs": [string],
        4 client_urls as "clientURLs": [string],
        5 is_learner as "isLearner": bool,
    }
    SnapshotResponse { 1 header: ResponseHeader, 2 remaining_bytes: uint64, 3 blob: bytes }
    MoveLeaderRequest { 1 target_id as "targetID": uint64 }
    HashKvRequest { 1 revision: int64 }
    HashKvResponse { 1 header: ResponseHeader, 2 hash: uint32, 3 compact_revision: int64 }
    AlarmRequest { 1 action: (enum ALARM_ACTIONS) }
    StatusResponse {
        1 header: ResponseHeader,
        2 version: string,
        3 db_size as "dbSize": int64,
        4 leader: uint64,
        5 raft_index as "raftIndex": uint64,
        6 raft_term as "raftTerm": uint64,
        7 raft_applied_index as "raftAppliedIndex": uint64,
        8 errors: [string],
        9 db_size_in_use as "dbSizeInUse": int64,
        10 is_learner as "isLearner": bool,
    }
    AuthenticateRequest { 1 name: string, 2 password: string }
    // etcd also takes a name and a password that are not UTF-8.
    RawAuthenticateRequest { 1 name: bytes, 2 password: bytes }
    AuthenticateResponse { 1 header: ResponseHeader, 2 token: string }
    AuthStatusResponse { 1 header: ResponseHeader, 2 enabled: bool }
}

// The health check of gRPC.
messages! {
    HealthRequest { 1 service: string }
    HealthResponse { 1 status: (enum HEALTH_STATES) }
}

impl Event {
    pub const PUT: i32 = 0;

    pub fn key(&self) -> &[u8] {
        self.kv.as_ref().map_or(&[], |kv| &kv.key)
    }

    pub fn revision(&self) -> i64 {
        self.kv.as_ref().map_or(0, |kv| kv.mod_revision)
    }
}
