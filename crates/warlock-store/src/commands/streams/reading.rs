//! The options and the reply that `XREAD` and `XREADGROUP` share.

use warlock_data::base::version::{Feature, Version};
use warlock_keyspace::features::clients::blocked::Wait;
use warlock_keyspace::keyspace::clients::blocked::Wanted;
use warlock_resp::{Protocol, ReplyWriter};

use crate::commands::args::Args;
use crate::commands::blocking::parse_milliseconds;
use crate::commands::{Outcome, SYNTAX, refuse};

/// What stands before and behind `STREAMS`.
#[derive(Debug, Default)]
pub(crate) struct Reading<'a> {
    /// At most so many entries of each stream; all if 0.
    pub(crate) count: usize,
    /// For how long to wait if there is nothing, in milliseconds; 0 is no timeout.
    pub(crate) timeout_ms: Option<u64>,
    pub(crate) needs_no_confirmation: bool,
    /// Entries that have been pending for so many milliseconds are delivered before new ones.
    pub(crate) claim_ms: Option<u64>,
    pub(crate) group: Option<(&'a [u8], &'a [u8])>,
    /// Keys, each with the id behind which to read.
    pub(crate) streams: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> Reading<'a> {
    pub(crate) fn parse(mut args: Args<'a>, in_group: bool, version: Version) -> Outcome<Self> {
        let (mut reading, may_claim) =
            (Self::default(), in_group && version.has(Feature::NewerOptions));
        loop {
            match () {
                () if args.takes_option("COUNT") => {
                    reading.count = usize::try_from(args.next_integer()?).unwrap_or(0);
                }
                () if args.takes_option("BLOCK") => {
                    reading.timeout_ms = Some(parse_milliseconds(args.next()?)?);
                }
                () if in_group && args.len() > 2 && args.takes("GROUP") => {
                    reading.group = Some((args.next()?, args.next()?));
                }
                () if in_group && args.takes("NOACK") => reading.needs_no_confirmation = true,
                () if may_claim && args.takes_option("CLAIM") => {
                    let refusal = "ERR min-idle-time is not an integer or out of range";
                    let ms = u64::try_from(args.next_integer_or(refusal)?);
                    reading.claim_ms =
                        Some(ms.map_err(|_| "ERR min-idle-time must be a positive integer")?);
                }
                () if args.takes_option("STREAMS") => break,
                () => return Err(SYNTAX),
            }
        }
        if !args.len().is_multiple_of(2) {
            return refuse(if in_group {
                "ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' \
                 must be specified."
            } else {
                "ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be \
                 specified."
            });
        }
        let count = args.len() / 2;
        reading.streams = args.rest().zip(args.rest().skip(count)).collect();
        Ok(reading)
    }

    /// What the command waits for if there is nothing, if it does.
    pub(crate) fn wait(&self) -> Option<Wait> {
        let keys = self.streams.iter().map(|(key, _)| *key);
        let wait = Wait::new(Wanted::Entry, keys, self.timeout_ms?);
        Some(match self.group {
            Some((group, _)) => Wait { wanted: Wanted::Delivery, group: group.to_vec(), ..wait },
            None => wait,
        })
    }

    pub(crate) fn most(&self) -> usize {
        if self.count == 0 { usize::MAX } else { self.count }
    }
}

/// Announces what several streams have. RESP3: a map.
#[expect(clippy::disallowed_methods, reason = "it only writes the reply")]
pub(crate) fn reply_streams(count: usize, reply: &mut ReplyWriter<'_>) {
    match (count, reply.protocol()) {
        (0, _) => reply.null_array(),
        (count, Protocol::Resp2) => reply.array(count),
        (count, Protocol::Resp3) => reply.map(count),
    }
}

/// Begins what one of them has.
#[expect(clippy::disallowed_methods, reason = "it only writes the reply")]
pub(crate) fn reply_stream(name: &[u8], entries: usize, reply: &mut ReplyWriter<'_>) {
    if reply.protocol() == Protocol::Resp2 {
        reply.array(2);
    }
    reply.bulk(name);
    reply.array(entries);
}
