//! A command that lists many keys or fields. It runs in slices, so that other connections are
//! served.

use warlock_paxos::Span;
use warlock_resp::ReplyWriter;
use warlock_store::{Listing, ListingStep};

use crate::client::limits::LISTING_SLICE;
use crate::client::worker::Turn;

/// A listing, and how long its slices have taken.
#[derive(Debug)]
pub(crate) struct SlicedListing {
    listing: Listing,
    took: Span,
    /// The version of the users by which it began.
    access_version: u64,
}

/// What one slice has led to.
#[derive(Debug)]
pub(crate) enum Slice {
    More(Box<SlicedListing>),
    Replied,
    /// The users have changed. It may have gathered what the client must not see (A2).
    Outdated,
}

impl SlicedListing {
    pub(crate) const fn new(listing: Listing, access_version: u64) -> Self {
        Self { listing, took: Span::ZERO, access_version }
    }

    /// Runs one slice, and replies if that was the last.
    pub(crate) fn run(mut self: Box<Self>, reply: &mut ReplyWriter<'_>, turn: &mut Turn) -> Slice {
        let (began, now_us) = (turn.front.now(), turn.log_time_us());
        let elapsed = || turn.front.now().since(began);
        let mut progress = self.listing.step(now_us);
        while progress == ListingStep::More && elapsed() < LISTING_SLICE {
            progress = self.listing.step(now_us);
        }
        if turn.shared.store.security().version() != self.access_version {
            Slice::Outdated
        } else if progress == ListingStep::Done {
            turn.time_slice.note_earlier(self.took);
            self.listing.reply(reply);
            Slice::Replied
        } else {
            self.took = self.took.plus(elapsed());
            Slice::More(self)
        }
    }

    pub(super) fn memory(&self) -> usize {
        self.listing.memory()
    }
}
