//! What a connection in `WARLOCK WATCH` is shown.

use std::sync::Arc;

use warlock_resp::ReplyWriter;
use warlock_store::access::Account;
use warlock_store::{LiveChange, Pattern, Subject};

/// The pattern of a watcher, and the user as whom it has begun.
#[derive(Debug)]
pub(crate) struct Watch {
    pattern: Pattern,
    account: Arc<Account>,
}

impl Watch {
    pub(crate) const fn new(pattern: Pattern, account: Arc<Account>) -> Self {
        Self { pattern, account }
    }

    /// Whether the connection still has the rights with which it began. It is closed otherwise: to
    /// go on with fewer changes would look as if those had stopped.
    pub(crate) fn suits(&self, account: Option<&Account>) -> bool {
        account.is_some_and(|it| it.selectors() == self.account.selectors())
    }

    pub(crate) fn shows(&self, change: &LiveChange) -> bool {
        let is_whole = matches!(change.subject, Subject::Database(_));
        (is_whole || self.pattern.matches(&change.name)) && change.is_shown(&self.account)
    }

    /// More than the bytes that [`Self::write`] writes.
    pub(crate) const fn length(change: &LiveChange) -> usize {
        const AROUND: usize = 128 + warlock_store::limits::OWNER_MAX;
        AROUND + change.name.len()
    }

    /// Writes `change`, the slot, the kind, the event, the name, and what else the kind has.
    pub(crate) fn write(change: &LiveChange, reply: &mut ReplyWriter<'_>) {
        let (kind, length) = match change.subject {
            Subject::Key(_) => ("key", 6),
            Subject::Lock { .. } => ("lock", 7),
            Subject::Database(_) => ("database", 6),
        };
        reply.push(length);
        reply.bulk(b"change");
        reply.integer(change.slot.cast_signed());
        for word in [kind.as_bytes(), change.event.as_bytes(), &change.name] {
            reply.bulk(word);
        }
        match &change.subject {
            Subject::Key(db) | Subject::Database(db) => reply.integer((*db).into()),
            Subject::Lock { owner, token } => {
                reply.bulk(owner);
                match token {
                    Some(token) => reply.integer(token.cast_signed()),
                    None => reply.null(),
                }
            }
        }
    }
}
