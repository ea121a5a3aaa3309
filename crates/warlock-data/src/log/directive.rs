//! Directives: log entries that nodes write themselves, rather than for a command of a client.

use warlock_resp::Request;

use crate::base::limits::{SHORT_EVICTION, SHORT_WATCH};
use crate::log::entry::{self, Head, Kind};

/// What an entry of [`Kind::Directive`] wants. Numbers in it are little-endian.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Directive<'a> {
    /// Keep this part of a long command.
    Keep(&'a [u8]),
    /// Execute the command whose parts have these names, and forget them.
    Run(&'a [u8]),
    /// Forget the parts with these names.
    Drop(&'a [u8]),
    /// The node with this id wants to forget its state.
    Reset(&'a [u8]),
    /// The data may take so many bytes; one more byte names what has run out.
    Limit(&'a [u8]),
    /// The master has measured the size of its backing Redis.
    Size(&'a [u8]),
    /// Change `Settings`: names and values, each ended by a line feed.
    Configure(&'a [u8]),
    /// Carry out this encoded [`Act`](crate::access::Act).
    Admin(&'a [u8]),
    /// The client of the next entry has this address, which the audit trail may need.
    Address(&'a [u8]),
    /// The `*` in the setting `module-commands` stands for these names.
    Modules(&'a [u8]),
    /// Tell the node of the caller which keys change.
    Track,
    /// [Register](crate::log::transaction::Transaction::register) these keys of a `WATCH`.
    Watch(&'a [u8]),
    /// End the wait of the connection with this id, as if its time were up.
    TimeOut(&'a [u8]),
    /// End it with an error.
    Unblock(&'a [u8]),
    /// The connections with these ids wait and listen no more.
    Cancel(&'a [u8]),
    /// The paused connections with these ids have room for replies: apply their postponed entries.
    Resume(&'a [u8]),
    /// The node that proposes this runs, and has cancelled its connections that are gone.
    Present,
    /// The same from a node that does not reach the master but by way of others.
    Relayed,
    /// The node that proposes this has applied every slot below this one, and runs.
    Alive(&'a [u8]),
    /// The master does not hear the node with this id.
    Absent(&'a [u8]),
    /// The master hears the node with this id, whose answer needs more time for the distance.
    Awaited(&'a [u8]),
    /// The master gives up the node with this id, unless that has answered meanwhile.
    Overdue(&'a [u8]),
    /// Evict these victims, as far as that is still right.
    Evict(&'a [u8]),
    /// Nothing that anybody would want.
    Nothing,
}

impl<'a> Directive<'a> {
    /// The directive that has these words.
    #[must_use]
    pub fn parse(request: &Request<'a>) -> Self {
        let content = request.arg(1).unwrap_or_default();
        match request.name() {
            b"KEEP" => Self::Keep(content),
            b"RUN" => Self::Run(content),
            b"DROP" => Self::Drop(content),
            b"RESET" => Self::Reset(content),
            b"LIMIT" => Self::Limit(content),
            b"SIZE" => Self::Size(content),
            b"CONFIGURE" => Self::Configure(content),
            b"ADMIN" => Self::Admin(content),
            b"ADDRESS" => Self::Address(content),
            b"MODULES" => Self::Modules(content),
            b"TRACK" => Self::Track,
            b"WATCH" => Self::Watch(content),
            b"TIMEOUT" => Self::TimeOut(content),
            b"UNBLOCK" => Self::Unblock(content),
            b"CANCEL" => Self::Cancel(content),
            b"RESUME" => Self::Resume(content),
            b"PRESENT" => Self::Present,
            b"RELAYED" => Self::Relayed,
            b"ALIVE" => Self::Alive(content),
            b"ABSENT" => Self::Absent(content),
            b"AWAITED" => Self::Awaited(content),
            b"OVERDUE" => Self::Overdue(content),
            b"EVICT" => Self::Evict(content),
            _ => Self::Nothing,
        }
    }

    /// The words of its entry.
    #[must_use]
    pub const fn words(self) -> [&'a [u8]; 2] {
        match self {
            Self::Keep(content) => [b"KEEP", content],
            Self::Run(content) => [b"RUN", content],
            Self::Drop(content) => [b"DROP", content],
            Self::Reset(content) => [b"RESET", content],
            Self::Limit(content) => [b"LIMIT", content],
            Self::Size(content) => [b"SIZE", content],
            Self::Configure(content) => [b"CONFIGURE", content],
            Self::Admin(content) => [b"ADMIN", content],
            Self::Address(content) => [b"ADDRESS", content],
            Self::Modules(content) => [b"MODULES", content],
            Self::Track => [b"TRACK", b""],
            Self::Watch(content) => [b"WATCH", content],
            Self::TimeOut(content) => [b"TIMEOUT", content],
            Self::Unblock(content) => [b"UNBLOCK", content],
            Self::Cancel(content) => [b"CANCEL", content],
            Self::Resume(content) => [b"RESUME", content],
            Self::Present => [b"PRESENT", b""],
            Self::Relayed => [b"RELAYED", b""],
            Self::Alive(content) => [b"ALIVE", content],
            Self::Absent(content) => [b"ABSENT", content],
            Self::Awaited(content) => [b"AWAITED", content],
            Self::Overdue(content) => [b"OVERDUE", content],
            Self::Evict(content) => [b"EVICT", content],
            Self::Nothing => [b"NOTHING", b""],
        }
    }

    /// Appends its entry to a batch.
    pub fn encode(self, out: &mut Vec<u8>) {
        entry::encode(Head::of(Kind::Directive), self.words().into_iter(), out);
    }

    /// Whether it stands for a command of a client, who gets a reply.
    #[must_use]
    pub const fn is_answered(self) -> bool {
        matches!(
            self,
            Self::Run(_)
                | Self::Configure(_)
                | Self::Admin(_)
                | Self::Track
                | Self::Watch(_)
                | Self::TimeOut(_)
                | Self::Unblock(_)
        )
    }

    /// Whether it counts as a step of its batch, which changes the random numbers of later ones.
    pub const fn is_step(self, is_of_master: bool) -> bool {
        !matches!(self, Self::Keep(_) | Self::Drop(_) | Self::Reset(_) | Self::Nothing)
            && (is_of_master || !matches!(self, Self::Absent(_) | Self::Overdue(_)))
    }

    /// Whether it may take long: a long command is, and so is what thousands of clients had.
    pub const fn is_heavy(self) -> bool {
        matches!(self, Self::Run(_) | Self::Cancel(_) | Self::Present)
            || matches!(self, Self::Absent(_) | Self::Overdue(_))
            || matches!(self, Self::Watch(keys) if keys.len() > SHORT_WATCH)
            || matches!(self, Self::Evict(victims) if victims.len() > SHORT_EVICTION)
    }
}

#[cfg(test)]
mod tests {
    use warlock_resp::RequestSpans;

    use super::Directive::*;
    use super::*;

    #[test]
    fn every_directive_comes_back() {
        let with_content = [
            Keep, Run, Drop, Reset, Limit, Configure, Admin, Address, TimeOut, Unblock, Cancel,
            Watch, Evict, Awaited, Resume, Overdue, Size,
        ];
        let others =
            [Absent(b"12"), Alive(b"1"), Modules(b"vadd"), Track, Present, Relayed, Nothing];
        for directive in with_content.map(|of| of(b"content")).into_iter().chain(others) {
            let (mut batch, mut spans) = (Vec::new(), RequestSpans::default());
            directive.encode(&mut batch);
            let (head, request) = entry::Entries::new(&batch).next(&mut spans).unwrap().unwrap();
            assert_eq!((head.kind, Directive::parse(&request)), (Kind::Directive, directive));
        }
    }
}
