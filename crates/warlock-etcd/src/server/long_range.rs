//! Encodes one response to `Range` page by page.

use futures_util::{StreamExt, TryStreamExt, stream};
use warlock_etcd_messages::{Json, KeyValue, Message, RangeResponse};

use super::wire::Wire;
use crate::services::Messages;
use crate::services::ranges::LongRange;

pub(super) fn encode(
    wire: Wire,
    LongRange { head, length, pages }: LongRange,
) -> Messages<Vec<u8>> {
    if wire == Wire::Grpc {
        // Messages of protobuf that follow each other are read as one.
        let length = u32::try_from(length).expect("a range has at most 2 GiB").to_be_bytes();
        let start = [&[0][..], &length[..], &head.encode_to_vec()[..]].concat();
        let pages = pages.map_ok(|kvs| RangeResponse { kvs, ..Default::default() }.encode_to_vec());
        return stream::iter([Ok(start)]).chain(pages).boxed();
    }
    let (mut start, mut separator) = (wire.encode(&head, false), "");
    start.pop();
    start.extend_from_slice(b",\"kvs\":[");
    let pages = pages.map_ok(move |kvs: Vec<KeyValue>| {
        let mut text = String::new();
        for pair in kvs {
            text.push_str(std::mem::replace(&mut separator, ","));
            pair.write(&mut text, &[]);
        }
        text.into_bytes()
    });
    stream::iter([Ok(start)]).chain(pages).chain(stream::iter([Ok(b"]}".to_vec())])).boxed()
}
