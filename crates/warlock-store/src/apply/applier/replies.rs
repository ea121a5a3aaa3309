//! How the replies of a batch leave the store.

use warlock_data::log::entry::{ConnectionId, EntryId, Head};
use warlock_keyspace::keyspace::refusals::Addressee;
use warlock_resp::{Protocol, ReplyWriter, Request};

use super::Applier;
use super::postponing::Applied;

/// The reply to a damaged or forged entry. On all nodes alike it does nothing, and stops none.
pub const MALFORMED: &str =
    "ERR the command was damaged on its way into the log; it was not executed";

/// Takes the replies of a batch, and follows its progress. The applier is passed for its events
/// and its observer.
pub trait Replies {
    /// The applier has moved on. This is called for every entry, so it must be cheap.
    fn reach(&mut self, _: Position) {}

    /// The next entry was stored: in parts, or because it was postponed.
    fn reach_stored(&mut self, _: Head, _: Request<'_>) {}

    /// The next entries come from this source. It begins again if it has run out of fuel.
    fn begin(&mut self, _: Source, _: &mut Applier) {}

    /// Calls `run` once, with the client of this node that waits for the next entry, if any, and a
    /// writer for its reply. No client waits for an entry unless it `is_asked`.
    fn answer(
        &mut self,
        applier: &mut Applier,
        is_asked: bool,
        run: impl FnOnce(&mut Applier, Option<Addressee>, &mut ReplyWriter<'_>) -> Applied,
    ) -> Applied;

    /// The source has no further entry that can be decoded.
    fn end(&mut self, _: &mut Applier) {}
}

/// Where entries come from.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "`node` has proposed them")]
pub enum Source {
    /// The proposal with this index in the batch.
    Proposal { index: usize, node: u16 },
    /// One entry that was postponed under this id.
    Postponed { id: EntryId, node: u16, connection: Option<ConnectionId> },
}

/// A place in a batch. The numbers are the index of a proposal, and that of an entry in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Position {
    /// Before the first entry or after the last, where keys and locks expire and keys are evicted.
    Upkeep,
    /// At this entry.
    At(usize, usize),
    /// At this entry or a later one: a remote backend executes several together.
    From(usize, usize),
}

/// Keeps each reply in RESP2, for programs that apply batches without a cluster.
impl Replies for Vec<Vec<u8>> {
    fn answer(
        &mut self,
        applier: &mut Applier,
        _: bool,
        run: impl FnOnce(&mut Applier, Option<Addressee>, &mut ReplyWriter<'_>) -> Applied,
    ) -> Applied {
        run(applier, None, &mut ReplyWriter::new(self.push_mut(Vec::new()), Protocol::Resp2))
    }
}
