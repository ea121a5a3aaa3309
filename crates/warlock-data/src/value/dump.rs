//! Converts between values and the payloads of `DUMP` and `RESTORE`. `warlock-rdb` has the format.

mod decode;
mod encode;

use warlock_rdb::StreamId;

pub use self::decode::decode;
pub use self::encode::encode;
use crate::base::limits::STRING_LENGTH_MAX;
use crate::value::stream::Id;

const _: () = assert!(warlock_rdb::limits::STRING_LENGTH_MAX == STRING_LENGTH_MAX as u64);

impl From<StreamId> for Id {
    fn from(StreamId { ms, sequence }: StreamId) -> Self {
        Self { ms, sequence }
    }
}

impl From<Id> for StreamId {
    fn from(Id { ms, sequence }: Id) -> Self {
        Self { ms, sequence }
    }
}
