//! How a connection ends.

/// Whether a connection still takes requests, and the error that it ends with.
#[derive(Debug, Default)]
pub(super) struct Closing {
    /// The connection closes once all replies are sent.
    has_begun: bool,
    /// What ends the connection after all earlier replies.
    fault: Option<Fault>,
    /// That has happened. The client may still be sending.
    was_at_fault: bool,
    /// Whether the connection closes at once, and nothing more is sent.
    is_cut: bool,
}

/// How a connection ends that cannot go on.
#[derive(Debug)]
pub(super) enum Fault {
    /// With this error reply, such as a protocol error.
    Told(String),
    /// Without a further reply.
    Untold,
}

impl Closing {
    /// Stops taking requests. Those already taken are still answered.
    pub(super) const fn begin(&mut self) {
        self.has_begun = true;
    }

    /// Closes after `QUIT`. Later input is not run, so an error in it is not reported either.
    pub(super) fn begin_without_fault(&mut self) {
        (self.has_begun, self.fault) = (true, None);
    }

    /// Closes without the replies that are still owed.
    pub(super) const fn cut(&mut self) {
        self.is_cut = true;
    }

    pub(super) const fn is_cut(&self) -> bool {
        self.is_cut
    }

    pub(super) fn fail(&mut self, fault: Fault) {
        self.fault = Some(fault);
    }

    /// The error to write as the last reply, if there is one.
    pub(super) fn take_fault(&mut self) -> Option<String> {
        let fault = self.fault.take()?;
        (self.has_begun, self.was_at_fault) = (true, true);
        match fault {
            Fault::Told(text) => Some(text),
            Fault::Untold => None,
        }
    }

    pub(super) const fn takes_requests(&self) -> bool {
        !self.has_begun && self.fault.is_none()
    }

    pub(super) const fn has_begun(&self) -> bool {
        self.has_begun
    }

    pub(super) const fn has_fault(&self) -> bool {
        self.fault.is_some()
    }

    pub(super) const fn was_at_fault(&self) -> bool {
        self.was_at_fault
    }
}
