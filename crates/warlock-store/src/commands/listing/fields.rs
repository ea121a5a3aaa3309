//! Lists a long page of a hash, a set or a sorted set. All steps read one copy of the value.

use warlock_data::base::limits::{LISTED_PER_STEP, SHORT_READ};
use warlock_data::value::hash::Hash;
use warlock_data::value::set::Set;
use warlock_data::value::sorted::SortedSet;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_resp::{Protocol, ReplyWriter, Request};

use super::ListingStep;
use crate::commands::REPLY_TOO_LONG;
use crate::commands::scan::{CURSOR_END, ScanOptions, Scanned, begin_page, parse_cursor};
use crate::commands::spec::{CommandSpec, Group, Listed};

/// An `HSCAN`, `SSCAN` or `ZSCAN` that is under way.
#[derive(Debug)]
pub(super) struct FieldListing {
    value: Box<dyn Scanned>,
    /// Those of the next step.
    options: ScanOptions,
    /// Fields that are still to be looked at.
    left: u64,
    protocol: Protocol,
    /// Bytes that the reply may have.
    room: usize,
    /// The elements of the reply, and how many they are.
    encoded: Vec<u8>,
    elements: usize,
}

impl FieldListing {
    /// One for a request that is valid, and asks for a long page of a value that is there.
    pub(super) fn of(
        shared: &Shared,
        (spec, db, request): (&CommandSpec, usize, Request<'_>),
        now_us: u64,
        (protocol, room): (Protocol, usize),
    ) -> Option<Self> {
        let options =
            ScanOptions::of_value(parse_cursor(&request[2]).ok()?, request, shared.version());
        let options = options.ok().filter(|it| it.count > SHORT_READ)?;
        let mut scope = Scope::of_reader(shared, db, now_us, None);
        let key = scope.key(&request[1]);
        let value: Box<dyn Scanned> = match (spec.routing.listed?, spec.group) {
            (Listed::Fields, Group::Hash) => Box::new(scope.copy::<Hash<'static>>(key).ok()??),
            (Listed::Fields, Group::Set) => Box::new(scope.copy::<Set<'static>>(key).ok()??),
            (Listed::Fields, Group::SortedSet) => {
                Box::new(scope.copy::<SortedSet<'static>>(key).ok()??)
            }
            _ => return None,
        };
        scope.release().ok()?;
        let left = options.count;
        Some(Self { value, options, left, protocol, room, encoded: Vec::new(), elements: 0 })
    }

    pub(super) fn step(&mut self) -> ListingStep {
        if self.left > 0 {
            self.options.count = self.left.min(LISTED_PER_STEP);
            let mut cursor = CURSOR_END;
            let mut writer = ReplyWriter::new(&mut self.encoded, self.protocol);
            self.value.write_page(&self.options, &mut writer, &mut |next, elements, _| {
                cursor = next;
                self.elements += elements;
            });
            let is_last = cursor == CURSOR_END || self.encoded.len() > self.room;
            self.left = if is_last { 0 } else { self.left - self.options.count };
            self.options.cursor = cursor;
        }
        if self.left == 0 { ListingStep::Done } else { ListingStep::More }
    }

    pub(super) fn reply(&self, reply: &mut ReplyWriter<'_>) {
        assert!(self.left == 0, "a listing replies when it is done");
        if self.encoded.len() > self.room {
            return reply.error(REPLY_TOO_LONG);
        }
        begin_page(self.options.cursor, self.elements, reply);
        reply.encoded(&self.encoded);
    }

    pub(super) const fn memory(&self) -> usize {
        self.encoded.capacity()
    }
}
