//! Tells when the requests of a connection have reached the node, which may be long before it
//! reads them.

use warlock_paxos::{Instant, Span};
use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans};
use warlock_store::Renewal;

use crate::client::limits::{RENEWAL_SEARCH_LENGTH, RENEWAL_SEARCH_REQUESTS};
use crate::scheduler::stalls::LastStall;

/// The last bytes of a client that has hung up count as at most so old.
const ABANDONED_MAX: Span = Span::from_millis(30_000);

/// The last two reads of a connection.
#[derive(Debug)]
pub(super) struct Arrivals {
    opened: Instant,
    before: Option<Instant>,
    read: Option<Instant>,
    has_hung_up: bool,
}

impl Arrivals {
    pub(super) const fn new(opened: Instant) -> Self {
        Self { opened, before: None, read: None, has_hung_up: false }
    }

    pub(super) const fn note_read(&mut self, now: Instant) {
        self.before = self.read.replace(now);
    }

    /// Requests that were sent behind a wait are meant for its end.
    pub(super) const fn note_wait_ended(&mut self, now: Instant) {
        (self.before, self.read) = (Some(now), Some(now));
    }

    pub(super) const fn note_hang_up(&mut self) {
        self.has_hung_up = true;
    }

    pub(super) const fn has_hung_up(&self) -> bool {
        self.has_hung_up
    }

    /// The earliest time at which the latest request may have arrived. If the client has hung up
    /// behind it, the network may have held both back since the previous read.
    pub(super) fn earliest(&self, stalls: [LastStall; 2]) -> Instant {
        let read = self.read.unwrap_or(self.opened);
        let limit = Instant::from_nanos(read.nanos().saturating_sub(ABANDONED_MAX.nanos()));
        let abandoned = self.has_hung_up.then(|| self.before.unwrap_or(self.opened).max(limit));
        let stalled = stalls.into_iter().filter_map(|stall| stall.start(self.before, read));
        stalled.chain(abandoned).fold(read, Instant::min)
    }
}

/// Whether one of the first requests in `input` may renew a lease.
pub(super) fn has_renewal(input: &[u8], spans: &mut RequestSpans) -> bool {
    let mut rest = &input[..input.len().min(RENEWAL_SEARCH_LENGTH)];
    let mut parser = RequestParser::new(RequestLimits::CEILING);
    for _ in 0..RENEWAL_SEARCH_REQUESTS {
        match parser.parse(rest, spans) {
            Ok(Progress::Complete { consumed }) => {
                let request = spans.request(rest);
                let spec = warlock_store::lookup(request.name());
                if spec.is_some_and(|spec| spec.renewal(&request) != Renewal::Never) {
                    return true;
                }
                rest = &rest[consumed..];
            }
            Ok(Progress::Empty { consumed }) => rest = &rest[consumed..],
            Ok(Progress::Incomplete) | Err(_) => break,
        }
    }
    false
}
