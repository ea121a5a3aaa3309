//! Whether a newcomer would see all changes of a client, and what to do if not.
//!
//! An update may build on one that never arrived: a tab of the same browser has made it, or a full
//! document has refused it. The gateway then sends its state vector, as it does at the start, and
//! the client answers with all that is missing.

use std::mem;

/// Requests to confirm that wait for that answer. One more gets a no.
const QUESTIONS_MAX: usize = 4096;

/// Pulses for which they wait. A client that is not y-websocket may never answer.
const PULSES_MAX: u32 = 3;

#[derive(Default)]
pub(super) struct Delivery {
    standing: Standing,
    /// The client has a state vector that it has not answered yet.
    is_asked: bool,
    /// The numbers of the requests to confirm that have no reply yet.
    questions: Vec<u64>,
    pulses: u32,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Standing {
    #[default]
    Complete,
    /// Some of its stored updates build on missing ones.
    Incomplete,
    /// The document has refused an update for its size, and so takes none that builds on it.
    Full(Retry),
    /// The user may not write.
    Denied,
}

/// When to ask the client for what a full document has refused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Retry {
    Never,
    /// Another client has changed the document.
    AtPulse,
    Now,
}

impl Delivery {
    /// Whether an update can be stored. The answer to a state vector builds on nothing refused.
    pub(super) const fn admits(&self, is_answer: bool) -> bool {
        match self.standing {
            Standing::Complete | Standing::Incomplete => true,
            Standing::Full(_) => is_answer,
            Standing::Denied => false,
        }
    }

    /// Notes a stored update, and whether the document is certain to show it.
    pub(super) const fn note_stored(&mut self, is_answer: bool, is_shown: bool) {
        if is_answer {
            (self.standing, self.is_asked) = (Standing::Complete, false);
        } else if !is_shown {
            self.standing = Standing::Incomplete;
        }
    }

    /// Notes an update that was not stored.
    pub(super) fn note_dropped(&mut self, is_answer: bool, has_deletions: bool) {
        match &mut self.standing {
            Standing::Full(retry) if is_answer => (*retry, self.is_asked) = (Retry::Never, false),
            Standing::Full(retry) if has_deletions => *retry = Retry::Now,
            Standing::Complete | Standing::Incomplete | Standing::Full(_) | Standing::Denied => {}
        }
    }

    pub(super) const fn note_full(&mut self) {
        self.standing = Standing::Full(Retry::Never);
    }

    pub(super) const fn note_denied(&mut self) {
        self.standing = Standing::Denied;
    }

    pub(super) const fn note_asked(&mut self) {
        self.is_asked = true;
    }

    pub(super) fn note_change_of_other(&mut self) {
        if let Standing::Full(retry) = &mut self.standing {
            *retry = Retry::AtPulse.max(*retry);
        }
    }

    pub(super) fn note_question(&mut self, number: u64) {
        self.questions.push(number);
    }

    pub(super) fn note_pulse(&mut self) {
        self.pulses += u32::from(!self.questions.is_empty());
        if self.standing == Standing::Full(Retry::AtPulse) {
            self.standing = Standing::Full(Retry::Now);
        }
    }

    /// Whether to send the state vector now.
    pub(super) fn should_ask(&self) -> bool {
        self.needs_answer() && !self.is_asked
    }

    /// The requests to confirm that get their reply now, and that reply.
    pub(super) fn take_replies(&mut self) -> (Vec<u64>, bool) {
        let is_patient = self.pulses < PULSES_MAX && self.questions.len() <= QUESTIONS_MAX;
        if self.needs_answer() && is_patient {
            return (Vec::new(), false);
        }
        self.pulses = 0;
        (mem::take(&mut self.questions), self.standing == Standing::Complete)
    }

    fn needs_answer(&self) -> bool {
        [Standing::Incomplete, Standing::Full(Retry::Now)].contains(&self.standing)
    }
}
