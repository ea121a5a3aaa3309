//! A transaction of the etcd API, and the checks that need no state.

use std::collections::BTreeSet;

use warlock_data::access::Rights;
use warlock_data::base::error::{CommandError, Outcome};

use super::span::Span;

#[derive(Debug)]
pub enum Operation<'a> {
    Get(Query<'a>),
    Put(Put<'a>),
    Delete { span: Span<'a>, replies_previous: bool },
    If { comparisons: Vec<Comparison<'a>>, then: Vec<Self>, otherwise: Vec<Self> },
}

#[derive(Debug)]
pub struct Query<'a> {
    pub span: Span<'a>,
    /// The default is the newest.
    pub revision: Option<i64>,
    pub limit: usize,
    /// The reply ends with the key that reaches so many bytes.
    pub bytes: usize,
    pub order: Field,
    pub is_descending: bool,
    pub omits_values: bool,
    pub only_counts: bool,
    /// The least and the greatest creating revision that are replied.
    pub created: [i64; 2],
    /// The same for the last revision.
    pub changed: [i64; 2],
}

/// A field that is `None` stays as it is.
#[derive(Debug)]
pub struct Put<'a> {
    pub key: &'a [u8],
    pub value: Option<&'a [u8]>,
    pub lease: Option<i64>,
    pub replies_previous: bool,
}

/// It holds if it does for every key of its span.
#[derive(Debug)]
pub struct Comparison<'a> {
    pub span: Span<'a>,
    pub field: Field,
    pub relation: Relation,
    pub operand: Operand<'a>,
}

pub type Relation = fn(std::cmp::Ordering) -> bool;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Key,
    Value,
    Created,
    Revision,
    Number,
    Lease,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operand<'a> {
    Number(i64),
    Bytes(&'a [u8]),
}

/// What some operations may change.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletions: Vec<Span<'a>>,
}

impl<'a> Query<'a> {
    const ANY_REVISION: [i64; 2] = [i64::MIN, i64::MAX];

    pub const fn of(span: Span<'a>) -> Self {
        Self {
            span,
            revision: None,
            limit: usize::MAX,
            bytes: usize::MAX,
            order: Field::Key,
            is_descending: false,
            omits_values: false,
            only_counts: false,
            created: Self::ANY_REVISION,
            changed: Self::ANY_REVISION,
        }
    }

    pub(super) fn is_in_key_order(&self) -> bool {
        self.order == Field::Key && !self.is_descending
    }

    pub(super) fn has_filter(&self) -> bool {
        [self.created, self.changed] != [Self::ANY_REVISION; 2]
    }
}

impl<'a> Operation<'a> {
    /// Whether it or an operation in one of its branches fits.
    pub fn any(&self, fits: fn(&Self) -> bool) -> bool {
        let Self::If { then, otherwise, .. } = self else { return fits(self) };
        then.iter().chain(otherwise).any(|it| it.any(fits))
    }

    /// The first span of either branch for which the needed rights are not granted (E2).
    pub fn denied(&self, grants: &impl Fn(Span<'a>, Rights) -> bool) -> Option<Span<'a>> {
        let denied = |span, rights| (!grants(span, rights)).then_some(span);
        let to_write = |reads| if reads { Rights::BOTH } else { Rights::WRITE };
        match self {
            Self::Get(query) => denied(query.span, Rights::READ),
            Self::Put(put) => denied(Span::one(put.key), to_write(put.replies_previous)),
            Self::Delete { span, replies_previous } => denied(*span, to_write(*replies_previous)),
            Self::If { comparisons, then, otherwise } => {
                let compared = comparisons.iter().find_map(|it| denied(it.span, Rights::READ));
                compared.or_else(|| then.iter().chain(otherwise).find_map(|it| it.denied(grants)))
            }
        }
    }

    /// Refuses a transaction that could change a key twice in its revision (E2).
    pub(super) fn refuse_duplicates(&self) -> Outcome {
        let Self::If { then, otherwise, .. } = self else { return Ok(()) };
        [then, otherwise].into_iter().try_for_each(|branch| match &branch[..] {
            [only] => only.refuse_duplicates(),
            several => Writes::of(several).map(drop),
        })
    }
}

impl<'a> Writes<'a> {
    fn of(branch: &[Operation<'a>]) -> Outcome<Self> {
        let mut all = Self::default();
        for operation in branch {
            let mut own = Self::default();
            match operation {
                Operation::Get(_) => continue,
                Operation::Put(put) => _ = own.puts.insert(put.key),
                Operation::Delete { span, .. } => own.deletions.push(*span),
                // Only one of the two branches runs, so they may overlap.
                Operation::If { then, otherwise, .. } => {
                    own = Self::of(then)?;
                    own.include(Self::of(otherwise)?);
                }
            }
            if !own.puts.is_disjoint(&all.puts) || own.undoes(&all) || all.undoes(&own) {
                return Err(DUPLICATE);
            }
            all.include(own);
        }
        Ok(all)
    }

    fn include(&mut self, other: Self) {
        self.puts.extend(other.puts);
        self.deletions.extend(other.deletions);
    }

    /// Whether it deletes a key that the other puts.
    fn undoes(&self, other: &Self) -> bool {
        let first_put = |span: &Span<'a>| other.puts.range::<&[u8], _>(span.key..).next();
        self.deletions.iter().any(|span| first_put(span).is_some_and(|key| span.contains(key)))
    }
}

const DUPLICATE: CommandError =
    CommandError::refused("ERR etcdserver: duplicate key given in txn request");
