//! Writes the words of `ETCD.TXN`. The store checks them.

use warlock_bridge::link::Command;
use warlock_etcd_messages::{
    COMPARE_TARGETS, Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, SORT_ORDERS,
    SORT_TARGETS, TxnRequest, word,
};

use crate::status::{Code, Result, Status};

/// The relations of comparisons, in the order of their numbers.
const RELATIONS: &[&str] = &["=", ">", "<", "!="];

#[derive(Clone, Copy)]
pub(crate) enum Operation<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

/// Adds the kinds of arguments that the commands have.
pub(crate) trait Words: Sized {
    fn integer(self, number: i64) -> Self;

    fn flag(self, name: &str, is_set: bool) -> Self;

    /// As in protobuf, 0 stands for no value.
    fn option(self, name: &str, number: i64) -> Self {
        if number == 0 { self } else { self.flag(name, true).integer(number) }
    }
}

impl Words for Command {
    fn integer(self, number: i64) -> Self {
        self.arg(itoa::Buffer::new().format(number))
    }

    fn flag(self, name: &str, is_set: bool) -> Self {
        if is_set { self.arg(name) } else { self }
    }
}

impl<'a> Operation<'a> {
    pub(crate) fn of(step: &'a RequestOp) -> Result<Self> {
        match (
            &step.request_range,
            &step.request_put,
            &step.request_delete_range,
            &step.request_txn,
        ) {
            (Some(range), None, None, None) => Ok(Self::Range(range)),
            (None, Some(put), None, None) => Ok(Self::Put(put)),
            (None, None, Some(deletion), None) => Ok(Self::Delete(deletion)),
            (None, None, None, Some(txn)) => Ok(Self::Txn(txn)),
            (None, None, None, None) => Err(invalid("etcdserver: key not found")),
            _ => Err(invalid("an operation of a transaction has only one request")),
        }
    }

    /// Whether it consists only of ranges, all of which fit.
    pub(crate) fn only_reads(self, fits: fn(&RangeRequest) -> bool) -> bool {
        match self {
            Self::Range(range) => fits(range),
            Self::Put(_) | Self::Delete(_) => false,
            Self::Txn(txn) => {
                let mut steps = txn.success.iter().chain(&txn.failure);
                steps.all(|step| Self::of(step).is_ok_and(|it| it.only_reads(fits)))
            }
        }
    }

    pub(crate) fn append(self, command: Command) -> Result<Command> {
        match self {
            Self::Range(request) => range(command, request),
            Self::Put(put) => Ok(command
                .arg("PUT")
                .args([&put.key, &put.value])
                .option("LEASE", put.lease)
                .flag("KEEPVALUE", put.ignore_value)
                .flag("KEEPLEASE", put.ignore_lease)
                .flag("PREV", put.prev_kv)),
            Self::Delete(it) => {
                Ok(span(command.arg("DEL"), &it.key, &it.range_end).flag("PREV", it.prev_kv))
            }
            Self::Txn(request) => txn(command, request),
        }
    }
}

pub(crate) fn span(command: Command, key: &[u8], end: &[u8]) -> Command {
    if end.is_empty() { command.arg(key) } else { command.arg(key).arg("TO").arg(end) }
}

fn range(command: Command, request: &RangeRequest) -> Result<Command> {
    let sorting =
        word(SORT_ORDERS, request.sort_order).zip(word(SORT_TARGETS, request.sort_target));
    let (order, target) = sorting.ok_or(invalid("etcdserver: invalid sort option"))?;
    Ok(span(command.arg("GET"), &request.key, &request.range_end)
        .option("REV", request.revision.max(0))
        .option("LIMIT", request.limit.max(0))
        .args(["SORT", target].into_iter().filter(|_| target != "KEY"))
        .flag("DESC", order == "DESCEND")
        .flag("KEYSONLY", request.keys_only)
        .flag("COUNTONLY", request.count_only)
        .option("MINCREATE", request.min_create_revision)
        .option("MAXCREATE", request.max_create_revision)
        .option("MINMOD", request.min_mod_revision)
        .option("MAXMOD", request.max_mod_revision))
}

fn txn(command: Command, TxnRequest { compare, success, failure }: &TxnRequest) -> Result<Command> {
    let step = |command, step| Operation::of(step)?.append(command);
    let command = compare.iter().try_fold(command.arg("IF"), comparison)?;
    let command = success.iter().try_fold(command.arg("THEN"), step)?;
    Ok(failure.iter().try_fold(command.arg("ELSE"), step)?.arg("END"))
}

fn comparison(command: Command, compare: &Compare) -> Result<Command> {
    let words = word(COMPARE_TARGETS, compare.target).zip(word(RELATIONS, compare.result));
    let (target, relation) =
        words.ok_or(invalid("a comparison has an unknown target or result"))?;
    let command = span(command.arg(target), &compare.key, &compare.range_end).arg(relation);
    Ok(match target {
        "VERSION" => command.integer(compare.version),
        "CREATE" => command.integer(compare.create_revision),
        "MOD" => command.integer(compare.mod_revision),
        "LEASE" => command.integer(compare.lease),
        _ => command.arg(&compare.value),
    })
}

const fn invalid(text: &'static str) -> Status {
    Code::InvalidArgument.saying(text)
}
