//! Runs a command that lists many keys or fields in slices, so that other connections are served.
//!
//! The request stays first among the deferred ones until it has its reply.

use warlock_paxos::Span;
use warlock_resp::Request;
use warlock_store::{CommandSpec, Listing, ListingStep};

use super::pipeline::Pipeline;
use super::read_grant::Permit;
use super::request::Step;
use crate::client::limits::LISTING_SLICE;
use crate::client::state::ReadLevel;
use crate::client::worker::Turn;

/// A listing, and how long its slices have taken.
#[derive(Debug)]
pub(super) struct RunningListing {
    listing: Listing,
    took: Span,
    /// The version of the users by which it began.
    access_version: u64,
}

impl Pipeline {
    /// Starts a listing, if the request needs one. The permit covers all its steps: the local state
    /// only moves forward, so any later moment includes what the permit vouches for (L3).
    pub(super) fn start_listing(
        &self,
        permit: &Permit<'_>,
        spec: &CommandSpec,
        request: Request<'_>,
        now_us: u64,
        turn: &Turn,
    ) -> Option<Box<RunningListing>> {
        // A key is tracked from its reply on, so a change between the slices would go unreported.
        if spec.lists_fields() && self.state.tracking.is_some() {
            return None;
        }
        let store = self.state.reader(&turn.shared.store);
        // A client that accepts any staleness does not wait for the log to expire keys.
        let now_us = if self.state.reads == ReadLevel::Any { store.log_time_us() } else { now_us };
        // A pending batch may have expired the key, and another node may have revealed that.
        let now_us = permit.outlook().map_or(now_us, |outlook| outlook.time_us(now_us));
        let reply = (self.state.protocol, turn.memory.reply_limit(turn.now));
        let (login, database) = (&self.state.login, self.state.database);
        let listing = store.listing(spec, (login.user(), database), request, now_us, reply)?;
        let access_version = login.access().version;
        Some(Box::new(RunningListing { listing, took: Span::ZERO, access_version }))
    }

    /// Runs one slice, and replies if that was the last.
    pub(super) fn continue_listing(
        &mut self,
        mut running: Box<RunningListing>,
        turn: &mut Turn,
    ) -> Step {
        let (began, now_us) = (turn.front.now(), turn.log_time_us());
        let elapsed = || turn.front.now().since(began);
        let mut progress = running.listing.step(now_us);
        while progress == ListingStep::More && elapsed() < LISTING_SLICE {
            progress = running.listing.step(now_us);
        }
        if turn.shared.store.access_version() != running.access_version {
            // It may have gathered what the client must not see (A2), so it begins again.
            self.is_interrupted = true;
            return Step::Blocked;
        }
        if progress == ListingStep::Done {
            turn.time_slice.note_earlier(running.took);
            running.listing.reply(&mut self.reply());
            return Step::Done;
        }
        running.took = running.took.plus(elapsed());
        (self.listing, self.is_interrupted) = (Some(running), true);
        Step::Blocked
    }

    /// Bytes that a listing holds for the connection.
    pub(super) fn listing_bytes(&self) -> usize {
        self.listing.as_ref().map_or(0, |running| running.listing.memory())
    }
}
