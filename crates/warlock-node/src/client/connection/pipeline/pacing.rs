//! Holds a costly request back until it is its turn among those of its user (T6).
//!
//! The request stays first among the deferred ones, so the connection keeps its order.

use std::mem;

use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans};
use warlock_store::{Addressee, Class, Property};

use super::Pipeline;
use crate::api::pacer::{Clearance, QueuePlace, is_costly};
use crate::api::shared::Shared;
use crate::client::commands;
use crate::client::connection::step::Step;
use crate::client::worker::Turn;

/// Where the next request of a connection stands with the pacer.
#[derive(Debug, Default)]
pub(super) enum Pace {
    #[default]
    Unasked,
    Queued(QueuePlace),
    Cleared(Clearance),
}

impl Pipeline {
    /// The clearance for a costly request that is about to be sent to the log, if it needs one.
    ///
    /// # Errors
    /// What has become of the request instead: it waits, or its client has left.
    pub(super) fn clearance(&mut self, turn: &Turn) -> Result<Option<Clearance>, Step> {
        let (pacer, user) = (&turn.shared.pacer, self.state.login.user().tenant());
        let client = Addressee { worker: turn.batcher.worker(), connection: self.state.id };
        let verdict = match mem::take(&mut self.pace) {
            Pace::Unasked if !pacer.neighbours.exist_for(user) => return Ok(None),
            Pace::Unasked => pacer.ask(user, client, turn.now),
            Pace::Queued(place) => Err(place),
            Pace::Cleared(clearance) => Ok(clearance),
        };
        match verdict {
            Ok(clearance) => Ok(Some(clearance)),
            Err(place) if place.is_long && self.arrivals.has_hung_up() => Err(Step::Last),
            Err(place) => {
                self.pace = Pace::Queued(place);
                Err(Step::Blocked)
            }
        }
    }

    /// Goes on with the request that has waited. Returns whether it has taken the clearance.
    pub(crate) fn on_cleared(&mut self, clearance: Clearance, turn: &mut Turn) -> bool {
        if !self.arrivals.has_hung_up() {
            // An old arrival would prolong everybody's leases by the wait.
            self.arrivals.note_wait_ended(turn.now);
        } else if self.is_paced_for_long() {
            self.drop_deferred_and_close();
        }
        if !self.is_paced() {
            return false;
        }
        self.pace = Pace::Cleared(clearance);
        self.advance(turn);
        let is_unused = self.is_cleared();
        if is_unused {
            self.pace = Pace::Unasked;
        }
        !is_unused
    }

    pub(crate) const fn is_paced(&self) -> bool {
        matches!(self.pace, Pace::Queued(_))
    }

    /// Whether a client that hangs up may have given up on its request. During a short wait it has
    /// rather come to the end of a pipeline, and still reads the replies.
    pub(super) const fn is_paced_for_long(&self) -> bool {
        matches!(&self.pace, Pace::Queued(place) if place.is_long)
    }

    /// Such a request is known to need the log, and is not tried beside it again.
    pub(super) const fn is_cleared(&self) -> bool {
        matches!(self.pace, Pace::Cleared(_))
    }
}

/// Whether the node may now hold back one of these requests, and all that follow it.
#[must_use]
pub fn may_be_paced(mut requests: &[u8], shared: &Shared) -> bool {
    if !shared.pacer.neighbours.are_several() {
        return false;
    }
    let (mut parser, mut spans) =
        (RequestParser::new(RequestLimits::CEILING), RequestSpans::default());
    while let Ok(Progress::Complete { consumed }) = parser.parse(requests, &mut spans) {
        let request = spans.request(requests);
        if let Some(spec) = commands::find(request.name())
            && (spec.has(Property::BeginsTransaction)
                || spec.runs_script()
                || (spec.class == Class::Write && is_costly(spec, request)))
        {
            return true;
        }
        requests = &requests[consumed..];
    }
    false
}
