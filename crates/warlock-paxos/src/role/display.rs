//! The one-line form of each notice and event, as transcripts and traces print it.

use core::fmt;

use super::output::{Event, Fate, Loss, Reason};

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LeaseLost => "no quorum renewed its lease",
            Self::DiskStalled => "its own log has not synced for a whole lease",
            Self::Preempted => "a higher ballot was promised",
            Self::RecoveryStalled => "it could not learn what is decided",
            Self::HandedOver => "it was asked to hand over",
            Self::ViewChanged => "a new membership is in force",
            Self::Retired => "it is not part of the new membership",
        })
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "the master did not renew it",
            Self::NewBallot => "there was an election",
            Self::Returned => "it was given back",
        })
    }
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotExecuted => "not executed",
            Self::Unknown => "unknown",
        })
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scouting(ballot) => write!(f, "scouts with {ballot}"),
            Self::Leading { ballot, from, barrier } => {
                write!(f, "leads with {ballot}, recovers {from} to below {barrier}")
            }
            Self::LeaseHeld(ballot) => write!(f, "holds the lease of {ballot}"),
            Self::ReadLeaseHeld(ballot) => write!(f, "holds a read lease of {ballot}"),
            Self::ReadLeaseLost(loss) => write!(f, "has lost its read lease: {loss}"),
            Self::HolderLate { node, pause } => {
                write!(f, "finds the holder {node} late, and pauses for {}ms", pause.millis())
            }
            Self::HolderAwaited(node) => write!(f, "has waited out the read lease of {node}"),
            Self::SteppedDown(ballot, reason) => write!(f, "steps down from {ballot}: {reason}"),
            Self::GivingWay { node, priority } => {
                write!(f, "gives way to {node} of priority {priority}")
            }
            Self::CatchingUp { from, to, node } => {
                write!(f, "lacks {from} to below {to}, asks {node}")
            }
            Self::Changing(membership) => {
                write!(f, "proposes {} {membership}", membership.view().slot())
            }
            Self::Contradicted(slot) => write!(f, "is told two contents of {slot}"),
            Self::Unreadable(slot) => write!(f, "finds too few who can read {slot}"),
            Self::Lost(slot) => write!(f, "finds {slot} decided and too few who can read it"),
            Self::StateLost { waiting } if waiting.is_empty() => {
                f.write_str("lost promises, as others did, so that nobody knows all of them")
            }
            Self::StateLost { waiting } => {
                f.write_str("lost promises, and votes again once it is reminded by")?;
                waiting.iter().try_for_each(|node| write!(f, " {node}"))
            }
            Self::Reminded(ballot) => write!(f, "is reminded of {ballot}, and votes again"),
            Self::ClockStarted { stopped, started } => {
                write!(f, "has the log clock go on from {stopped} at {started}")
            }
            Self::DateStepped { before, after } => write!(f, "sets the date: {before}, {after}"),
        }
    }
}

#[cfg(feature = "simulation")]
impl fmt::Display for super::Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apply { slot, batch, .. } => write!(f, "applies {slot} {batch}"),
            Self::Failed { ticket, fate } => write!(f, "fails submission {ticket}: {fate}"),
            Self::ReadReady { ticket, allowed: true } => write!(f, "allows read {ticket}"),
            Self::ReadReady { ticket, allowed: false } => write!(f, "refuses read {ticket}"),
            Self::Serve(Some(_)) => f.write_str("serves local reads"),
            Self::Serve(None) => f.write_str("serves no local reads"),
            Self::Timing(timing) => write!(f, "has a lease of {} ms", timing.lease().millis()),
            Self::RecordGrant(span) => write!(f, "records grants of {} ms", span.millis()),
            Self::Pending { slot, batch } => write!(f, "has {slot} {batch} pending"),
            Self::ReadLease(Some(_)) => f.write_str("reads under a read lease"),
            Self::ReadLease(None) => f.write_str("reads under no read lease"),
            Self::Holders(nodes) => {
                f.write_str("sees the holders:")?;
                nodes.iter().try_for_each(|node| write!(f, " {node}"))
            }
            Self::Master(Some(ballot)) => write!(f, "sees master {ballot}"),
            Self::Master(None) => f.write_str("sees no master"),
            Self::Held(held) => {
                f.write_str("held")?;
                held.iter().try_for_each(|(node, slot)| write!(f, " {node} {slot}"))
            }
            Self::Clocks { log, .. } => write!(f, "log clock {log}"),
            Self::RoundTrips(round_trips) => {
                f.write_str("round trips")?;
                round_trips.iter().try_for_each(|(node, it)| write!(f, " {node} {}ms", it.millis()))
            }
            Self::SnapshotWanted => f.write_str("wants a snapshot to be taken"),
            Self::ReadLog { to, from, .. } => write!(f, "reads its log from {from} for {to}"),
            Self::ReadSnapshot { to, slot, offset } => {
                write!(f, "sends {to} a part of")?;
                match slot {
                    Some(slot) => write!(f, " snapshot {slot} from {offset}"),
                    None => write!(f, " the newest snapshot from {offset}"),
                }
            }
            Self::WriteSnapshot { slot, offset, bytes, total } => {
                let end = offset + bytes.len() as u64;
                write!(f, "writes snapshot {slot} bytes {offset}..{end} of {total}")
            }
            Self::InstallSnapshot { slot } => write!(f, "installs snapshot {slot}"),
            Self::Diverged { fault, .. } => write!(f, "finds of itself that {fault}"),
            Self::Confirmed(slot) => write!(f, "finds its state confirmed before {slot}"),
            Self::Fault { node, fault: Some((fault, _)) } => {
                write!(f, "finds {node} faulty: {fault}")
            }
            Self::Fault { node, fault: None } => write!(f, "finds {node} well again"),
            Self::HandedOver => f.write_str("has handed over"),
            Self::ChangeAnswered { ticket, verdict } => {
                write!(f, "answers change {ticket}: {verdict}")
            }
            Self::InForce(membership) => write!(f, "enters {membership}"),
            Self::Retired => f.write_str("is retired"),
            Self::Log(event) => write!(f, "{event}"),
        }
    }
}
