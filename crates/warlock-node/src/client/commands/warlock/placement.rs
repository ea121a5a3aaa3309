//! `WARLOCK LOCAL-READS` and `WARLOCK PRIORITY`: where reads are answered, and who should lead.

use std::sync::Arc;

use serde_json::json;
use warlock_errors::ErrorCode;
use warlock_paxos::{Member, NodeId, Refusal, Seat};
use warlock_resp::decimal;
use warlock_store::access::{Change, Placed, PlacementChange, Wishes};

use crate::api::operations::{OperatorError, node};
use crate::client::commands::call::{Call, NodeView, Outcome, SYNTAX};
use crate::status::placed;

const NO_PRIORITY: &str = "ERR a priority is a whole number from 0 to 4294967295";

pub(super) fn local_reads(call: &mut Call<'_>) -> Outcome {
    let verb = call.args.next()?.to_ascii_uppercase();
    let (verb, is_wished, word) = match (&verb[..], &Vec::from_iter(call.args.rest().take(2))[..]) {
        (b"LIST", []) => return list_holders(call),
        (b"ADD", [word]) => ("ADD", true, *word),
        (b"REMOVE", [word]) => ("REMOVE", false, *word),
        _ => return Err(SYNTAX),
    };
    let member = member(call.node, word)?;
    let text = format!("WARLOCK LOCAL-READS {verb} {}", member.node);
    change(call, text, PlacementChange::LocalReads(placed(&member), is_wished))
}

pub(super) fn priority(call: &mut Call<'_>) -> Outcome {
    let (word, number) = match Vec::from_iter(call.args.rest().take(3))[..] {
        [] => return list_priorities(call),
        [word] if word.eq_ignore_ascii_case(b"LIST") => return list_priorities(call),
        [word, number] => (word, number),
        _ => return Err(SYNTAX),
    };
    let priority = decimal::parse(number).and_then(|it| u32::try_from(it).ok());
    let (priority, member) = (priority.ok_or(NO_PRIORITY)?, member(call.node, word)?);
    if member.seat != Seat::Voter {
        let message = format!("{} is not a voter, so it cannot be the master", member.node);
        return Err(OperatorError::refused(ErrorCode::NotAVoter, message).to_string().into());
    }
    let text = format!("WARLOCK PRIORITY {} {priority}", member.node);
    change(call, text, PlacementChange::Priority(placed(&member), priority))
}

fn list_holders(call: &mut Call<'_>) -> Outcome {
    let status = call.node.status();
    let wished = wishes(call.node).into_iter().filter(|(_, wishes)| wishes.local_reads);
    let nodes = wished.map(|(member, _)| {
        let id = member.node.number();
        let holds = status.nodes.iter().any(|it| it.id == id && it.placement.read_lease);
        json!({ "id": id, "read_lease": holds })
    });
    call.bulk(json!({ "nodes": Vec::from_iter(nodes) }).to_string())
}

fn list_priorities(call: &mut Call<'_>) -> Outcome {
    let voters = wishes(call.node).into_iter().filter(|(member, _)| member.seat == Seat::Voter);
    let nodes = voters
        .map(|(member, wishes)| json!({ "id": member.node.number(), "priority": wishes.priority }));
    call.bulk(json!({ "nodes": Vec::from_iter(nodes) }).to_string())
}

/// Has the log apply `change`, and drop the entries of former members.
fn change(call: &Call<'_>, text: String, change: PlacementChange) -> Outcome {
    let shared = call.node.shared;
    let (placement, membership) =
        (shared.store.security().placement(), Arc::clone(&shared.membership.lock()));
    // An id that was never used may belong to a member that this node has yet to hear of.
    let is_gone = |it: &Placed| {
        let node = NodeId::new(it.node);
        membership.used_ids().contains(node) && membership.member(node).map(placed) != Some(*it)
    };
    let forgotten = placement.nodes().filter(is_gone).map(PlacementChange::Forget);
    call.act(text, forgotten.chain([change]).map(Change::Placement).collect())
}

/// The member that `word` names, or the error reply.
fn member(view: NodeView<'_>, word: &[u8]) -> Result<Member, String> {
    let node = node(word)?;
    let member = view.shared.membership.lock().member(node).cloned();
    let unknown = || OperatorError::refused(ErrorCode::NotAMember, Refusal::UnknownNode { node });
    member.ok_or_else(|| unknown().to_string())
}

fn wishes(view: NodeView<'_>) -> Vec<(Member, Wishes)> {
    let placement = view.shared.store.security().placement();
    let membership = Arc::clone(&view.shared.membership.lock());
    membership.members().iter().map(|it| (it.clone(), placement.of(placed(it)))).collect()
}
