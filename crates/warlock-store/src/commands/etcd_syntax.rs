//! Parses the words of `ETCD.TXN` and `ETCD.CHANGES`. `docs/internals/etcd.md` has their grammar.

use std::cmp::Ordering;

use warlock_data::access::{Rights, Selector};
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{
    ETCD_NESTING_MAX, ETCD_OPERATIONS_MAX, ETCD_PAGE_CHANGES, ETCD_WORDS_BYTES,
};
use warlock_keyspace::features::etcd::ChangesQuery;
use warlock_keyspace::features::etcd::request::{
    Comparison, Field, Operand, Operation, Put, Query, Relation,
};
use warlock_keyspace::features::etcd::span::Span;
use warlock_resp::Request;

use super::{Args, SYNTAX, to_usize};

/// The key comes first, because only a query can use it.
const FIELDS: &[(&str, Field)] = &[
    ("KEY", Field::Key),
    ("MOD", Field::Revision),
    ("CREATE", Field::Created),
    ("VERSION", Field::Number),
    ("VALUE", Field::Value),
    ("LEASE", Field::Lease),
];

const RELATIONS: &[(&str, Relation)] = &[
    ("=", Ordering::is_eq),
    ("!=", Ordering::is_ne),
    ("<", Ordering::is_lt),
    (">", Ordering::is_gt),
];

/// Words of a transaction that is still light.
const LIGHT_WORDS: usize = 64;

struct Parser<'a> {
    args: Args<'a>,
    comparisons: usize,
    /// Those in the present branch of the outermost transaction.
    operations: usize,
}

pub(super) fn check_length(request: Request<'_>, bytes_max: usize) -> Outcome {
    let fits = request.args().map(<[u8]>::len).sum::<usize>() <= bytes_max;
    if fits { Ok(()) } else { Err("ERR etcdserver: request is too large".into()) }
}

pub(super) fn operation(request: Request<'_>) -> Outcome<Operation<'_>> {
    check_length(request, ETCD_WORDS_BYTES)?;
    let mut parser = Parser { args: Args::new(request, 1), comparisons: 0, operations: 0 };
    let operation = parser.operation(0)?;
    parser.args.end().map(|()| operation)
}

pub(super) fn changes(request: Request<'_>) -> Outcome<ChangesQuery<'_>> {
    let mut args = Args::new(request, 1);
    let start = args.next_integer()?;
    let span = if args.takes("KEY") { Some(span(&mut args)?) } else { None };
    let has_previous = args.takes("PREV");
    let count = if args.takes("COUNT") { to_usize(args.next_positive()?) } else { usize::MAX };
    args.end()?;
    Ok(ChangesQuery { start, span, has_previous, changes_max: count.min(ETCD_PAGE_CHANGES) })
}

/// Whether a transaction is long or may have a range. A key that looks like the option does no
/// harm.
pub(super) fn is_heavy(request: Request<'_>) -> bool {
    request.len() > LIGHT_WORDS || request.args().any(|word| word.eq_ignore_ascii_case(b"TO"))
}

/// Whether a transaction only reads and deletes.
pub(super) fn puts_nothing(request: Request<'_>) -> bool {
    operation(request).is_ok_and(|it| !it.any(|it| matches!(it, Operation::Put(_))))
}

pub(super) fn has_verb(request: Request<'_>, verb: &str) -> bool {
    Args::new(request, 1).takes(verb)
}

/// The start of the first range that no single pattern of a selector covers. A malformed request
/// has none: its command refuses it.
pub(super) fn denied_key<'a>(selector: &Selector, request: Request<'a>) -> Option<&'a [u8]> {
    let grants = |span: Span<'_>, rights| match span.prefix() {
        Some(prefix) => selector.covers(prefix, rights),
        None => selector.allows_key(span.key, rights),
    };
    let denied = match request.name().eq_ignore_ascii_case(b"etcd.changes") {
        _ if selector.allows_all_keys(Rights::BOTH) => None,
        true => changes(request).ok()?.span.filter(|span| !grants(*span, Rights::READ)),
        false => operation(request).ok()?.denied(&grants),
    };
    denied.map(|span| span.key)
}

impl<'a> Parser<'a> {
    fn operation(&mut self, depth: usize) -> Outcome<Operation<'a>> {
        let args = &mut self.args;
        if args.takes("GET") {
            query(args).map(Operation::Get)
        } else if args.takes("PUT") {
            put(args).map(Operation::Put)
        } else if args.takes("DEL") {
            Ok(Operation::Delete { span: span(args)?, replies_previous: args.takes("PREV") })
        } else if !args.takes("IF") {
            Err(SYNTAX)
        } else if depth == ETCD_NESTING_MAX {
            Err(TOO_MANY)
        } else {
            let comparisons = self.comparisons()?;
            let (then, otherwise) = (self.branch("ELSE", depth)?, self.branch("END", depth)?);
            Ok(Operation::If { comparisons, then, otherwise })
        }
    }

    fn comparisons(&mut self) -> Outcome<Vec<Comparison<'a>>> {
        let (args, mut comparisons) = (&mut self.args, Vec::new());
        while !args.takes("THEN") {
            count(&mut self.comparisons)?;
            let (field, span) = (args.choice(&FIELDS[1..]).ok_or(SYNTAX)?, span(args)?);
            let relation = args.choice(RELATIONS).ok_or(SYNTAX)?;
            let operand = match field == Field::Value {
                true => Operand::Bytes(args.next()?),
                false => Operand::Number(args.next_integer()?),
            };
            comparisons.push(Comparison { span, field, relation, operand });
        }
        Ok(comparisons)
    }

    fn branch(&mut self, end: &str, depth: usize) -> Outcome<Vec<Operation<'a>>> {
        if depth == 0 {
            self.operations = 0;
        }
        let mut branch = Vec::new();
        while !self.args.takes(end) {
            count(&mut self.operations)?;
            branch.push(self.operation(depth + 1)?);
        }
        Ok(branch)
    }
}

fn query<'a>(args: &mut Args<'a>) -> Outcome<Query<'a>> {
    let mut query = Query::of(span(args)?);
    loop {
        match () {
            () if args.is_empty() => return Ok(query),
            () if args.takes("REV") => query.revision = Some(args.next_integer()?),
            () if args.takes("LIMIT") => query.limit = to_usize(args.next_positive()?),
            () if args.takes("BYTES") => query.bytes = to_usize(args.next_positive()?),
            () if args.takes("SORT") => query.order = args.choice(FIELDS).ok_or(SYNTAX)?,
            () if args.takes("DESC") => query.is_descending = true,
            () if args.takes("KEYSONLY") => query.omits_values = true,
            () if args.takes("COUNTONLY") => query.only_counts = true,
            () if args.takes("MINCREATE") => query.created[0] = args.next_integer()?,
            () if args.takes("MAXCREATE") => query.created[1] = args.next_integer()?,
            () if args.takes("MINMOD") => query.changed[0] = args.next_integer()?,
            () if args.takes("MAXMOD") => query.changed[1] = args.next_integer()?,
            () => return Ok(query),
        }
    }
}

fn put<'a>(args: &mut Args<'a>) -> Outcome<Put<'a>> {
    let (key, value) = (key(args)?, args.next()?);
    let lease = if args.takes("LEASE") { args.next_integer()? } else { 0 };
    let (keeps_value, keeps_lease) = (args.takes("KEEPVALUE"), args.takes("KEEPLEASE"));
    if keeps_value && !value.is_empty() {
        return Err("ERR etcdserver: value is provided".into());
    } else if keeps_lease && lease != 0 {
        return Err("ERR etcdserver: lease is provided".into());
    }
    let (value, lease) = ((!keeps_value).then_some(value), (!keeps_lease).then_some(lease));
    Ok(Put { key, value, lease, replies_previous: args.takes("PREV") })
}

fn span<'a>(args: &mut Args<'a>) -> Outcome<Span<'a>> {
    Ok(Span { key: key(args)?, end: if args.takes("TO") { Some(args.next()?) } else { None } })
}

fn key<'a>(args: &mut Args<'a>) -> Outcome<&'a [u8]> {
    let key = args.next()?;
    if key.is_empty() { Err("ERR etcdserver: key is not provided".into()) } else { Ok(key) }
}

const fn count(counter: &mut usize) -> Outcome {
    *counter += 1;
    if *counter > ETCD_OPERATIONS_MAX { Err(TOO_MANY) } else { Ok(()) }
}

const TOO_MANY: CommandError =
    CommandError::refused("ERR etcdserver: too many operations in txn request");
