//! `WAIT` and `WAITAOF`: wait until followers hold the writes of this connection.

use warlock_paxos::Span;

use super::call::{Call, Next, Outcome, ReplicasReply, integer, parse_timeout};
use super::row::{Needs, Row, command};

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("wait", 3, wait, "noscript", "generic").needs(Needs::Replicas).categories("connection")
        .tips("request_policy:all_shards response_policy:agg_min")
        .docs("3.0.0", "O(1)", "Wait until other nodes hold the writes of this connection")
        .usage("numreplicas timeout"),
    command("waitaof", 4, wait_for_disks, "noscript", "generic").needs(Needs::Replicas)
        .categories("connection").tips("request_policy:all_shards response_policy:agg_min")
        .docs("7.2.0", "O(1)", "Wait until the writes of this connection are on so many disks")
        .usage("numlocal numreplicas timeout"),
];

fn wait(call: &mut Call<'_>) -> Outcome {
    // As in Redis, a negative count is reached at once.
    let replicas = u64::try_from(call.args.next_integer()?).unwrap_or(0);
    await_replicas(call, replicas, |replicas, reply| reply.integer(integer(replicas)))
}

fn wait_for_disks(call: &mut Call<'_>) -> Outcome {
    if !(0..=1).contains(&call.args.next_integer()?) {
        return Err("ERR value is out of range, must be between 0 and 1".into());
    }
    let replicas = u64::try_from(call.args.next_integer()?);
    let replicas = replicas.map_err(|_| "ERR value is out of range, must be positive")?;
    await_replicas(call, replicas, |replicas, reply| {
        reply.array(2);
        // This node always counts: what it has applied is on the disks of a majority.
        reply.integer(1);
        reply.integer(integer(replicas));
    })
}

/// Takes the last argument as the timeout; zero means none.
fn await_replicas(call: &mut Call<'_>, replicas: u64, reply: ReplicasReply) -> Outcome {
    let timeout = parse_timeout(call.args.next()?)?;
    let deadline = (timeout > Span::ZERO).then(|| call.node.now.after(timeout));
    // As in Redis, a transaction does not wait, and is told the present number.
    let replicas = if call.is_in_transaction() { 0 } else { replicas };
    Ok(Next::AwaitReplicas { replicas, deadline, reply })
}
