//! The messages of etcd's API that an import needs, with only the fields that it uses.

use bytes::Bytes;

macro_rules! messages {
    ($($name:ident { $($field:ident: $type:ty = ($($encoding:tt)*)),* $(,)? })*) => {$(
        #[derive(prost::Message)]
        pub(super) struct $name {
            $(#[prost($($encoding)*)] pub(super) $field: $type,)*
        }
    )*};
}

messages! {
    Header {
        cluster: u64 = (uint64, tag = "1"),
        revision: i64 = (int64, tag = "3"),
    }
    Pair {
        key: Bytes = (bytes = "bytes", tag = "1"),
        created: i64 = (int64, tag = "2"),
        revision: i64 = (int64, tag = "3"),
        version: i64 = (int64, tag = "4"),
        value: Bytes = (bytes = "bytes", tag = "5"),
        lease: i64 = (int64, tag = "6"),
    }
    Range {
        key: Vec<u8> = (bytes = "vec", tag = "1"),
        end: Vec<u8> = (bytes = "vec", tag = "2"),
        limit: u64 = (uint64, tag = "3"),
        revision: i64 = (int64, tag = "4"),
        omits_values: bool = (bool, tag = "8"),
        only_counts: bool = (bool, tag = "9"),
    }
    Page {
        header: Header = (message, required, tag = "1"),
        pairs: Vec<Pair> = (message, repeated, tag = "2"),
        has_more: bool = (bool, tag = "3"),
        count: u64 = (uint64, tag = "4"),
    }
    Lease { id: i64 = (int64, tag = "1") }
    Leases { leases: Vec<Lease> = (message, repeated, tag = "2") }
    TimeToLive {
        left: i64 = (int64, tag = "3"),
        granted: u64 = (uint64, tag = "4"),
    }
    Login {
        user: Vec<u8> = (bytes = "vec", tag = "1"),
        password: Vec<u8> = (bytes = "vec", tag = "2"),
    }
    Token { token: String = (string, tag = "2") }
    Reply { header: Header = (message, required, tag = "1") }
}

impl Range {
    /// All keys at the newest revision.
    pub(super) fn all() -> Self {
        Self { key: vec![0], end: vec![0], ..Self::default() }
    }
}
