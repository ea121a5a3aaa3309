//! The one-line form of each message, as transcripts and traces print it.

use core::fmt;

use crate::wire::{
    Confirmed, Heartbeat, Learned, Memory, Message, P1a, P1b, PValue, ReadIndexed, Reconfiguration,
    Reminded, Standing,
};

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::P1a(m) => write!(f, "{m}"),
            Self::P1b(m) => write!(f, "{m}"),
            Self::P2a(m) => {
                write!(f, "P2a {} {} {} decided {}", m.ballot, m.slot, m.batch, m.decided)
            }
            Self::P2b(m) if m.promised == m.asked => {
                write!(f, "P2b {} {} held {}", m.asked, m.slot, m.held)
            }
            Self::P2b(m) => write!(f, "P2b {} {} refused by {}", m.asked, m.slot, m.promised),
            Self::P2aView(m) => {
                write!(f, "P2a {} {} {}", m.ballot, m.record.view.slot(), m.record)
            }
            Self::P2bView(m) if m.promised == m.asked => {
                write!(f, "P2b {} {}", m.asked, m.view.slot())
            }
            Self::P2bView(m) => {
                write!(f, "P2b {} {} refused by {}", m.asked, m.view.slot(), m.promised)
            }
            Self::InForce(m) => write!(f, "InForce {} {}", m.record.view.slot(), m.record),
            Self::Decision(m) => write!(f, "Decision {} decided {}", m.ballot, m.decided),
            Self::Propose(m) => {
                write!(f, "Propose {} {}", m.ballot, m.origin)?;
                m.previous.map_or(Ok(()), |previous| write!(f, " after #{previous}"))
            }
            Self::Declined(m) => write!(f, "Declined {} from #{}", m.ballot, m.from_sequence),
            Self::Heartbeat(m) => write!(f, "{m}"),
            Self::Ack(m) => {
                let granted = if m.granted { " granted" } else { "" };
                write!(f, "Ack {}{granted}", m.promised)?;
                m.fault.map_or(Ok(()), |(fault, _)| write!(f, ", {fault}"))
            }
            Self::Learn(m) => {
                let wait = if m.wait { " when decided" } else { "" };
                write!(f, "Learn {}{wait}", m.from)
            }
            Self::Learned(m) => write!(f, "{m}"),
            Self::ReadIndex(m) => write!(f, "ReadIndex #{}", m.id),
            Self::ReadIndexed(m) => write!(f, "{m}"),
            Self::Confirm(m) if m.needs_quorum => write!(f, "Confirm #{} by a quorum", m.ask.id),
            Self::Confirm(m) => write!(f, "Confirm #{}", m.ask.id),
            Self::Confirmed(m) => write!(f, "{m}"),
            Self::Poll(m) => write!(f, "Poll #{}", m.id),
            Self::Polled(m) => write!(f, "Polled #{} {}", m.id, m.promised),
            Self::Release(m) => write!(f, "Release {}", m.ballot),
            Self::HandOver(m) => write!(f, "HandOver {}", m.ballot),
            Self::Remind(m) => write!(f, "Remind #{} in {}", m.question, m.view),
            Self::Reminded(m) => write!(f, "{m}"),
            Self::SnapshotFetch(m) => {
                f.write_str("SnapshotFetch")?;
                m.slot.map_or(Ok(()), |slot| write!(f, " {slot}"))?;
                write!(f, " at {}", m.offset)
            }
            Self::SnapshotChunk(m) => {
                let end = m.offset + m.bytes.len() as u64;
                write!(f, "SnapshotChunk {} bytes {}..{end} of {}", m.slot, m.offset, m.total)
            }
            Self::Met(m) => {
                f.write_str("Met")?;
                m.members.iter().try_for_each(|met| write!(f, " {} {}", met.node, met.start))
            }
            Self::Note(bytes) => write!(f, "Note of {} bytes", bytes.len()),
            Self::Holding(m) => write!(f, "{m}"),
            Self::ReadLease(m) => write!(f, "{m}"),
        }
    }
}

impl fmt::Display for Learned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Learned {}", self.from)?;
        self.batches.iter().try_for_each(|batch| write!(f, " {batch}"))?;
        write!(f, " decided {}", self.decided)?;
        self.snapshot.map_or(Ok(()), |slot| write!(f, " snapshot {slot}"))
    }
}

impl fmt::Display for Confirmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Confirmed #{} applied {} by", self.answer.ask.id, self.answer.applied)?;
        self.witnesses.iter().try_for_each(|node| write!(f, " {node}"))
    }
}

impl fmt::Display for ReadIndexed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ask, index, applied } = self;
        match index {
            Some(index) => write!(f, "ReadIndexed #{} {} applied {applied}", ask.id, index.ballot),
            None => write!(f, "ReadIndexed #{} refused", ask.id),
        }
    }
}

impl fmt::Display for Reminded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state_lost = if self.state_lost { ", lost promises too" } else { "" };
        write!(f, "Reminded #{} {}{state_lost}", self.question, self.memory)
    }
}

impl fmt::Display for P1a {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.rest {
            None => write!(f, "P1a {} decided {}", self.ballot, self.decided),
            Some(rest) => write!(f, "P1a {} rest from {rest}", self.ballot),
        }
    }
}

impl fmt::Display for P1b {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "P1b {}", self.asked)?;
        if self.promised != self.asked {
            write!(f, " refused at {}", self.promised)?;
            let behind = self.view < self.asked.view;
            return if behind { write!(f, ", knows {}", self.view) } else { Ok(()) };
        }
        write!(f, " promised, decided {}", self.decided)?;
        if self.known > self.decided {
            write!(f, " of {}", self.known)?;
        }
        self.pvalues.iter().try_for_each(|pvalue| write!(f, " {pvalue}"))?;
        self.rest.map_or(Ok(()), |rest| write!(f, " more from {rest}"))?;
        self.unknown.iter().try_for_each(|range| write!(f, " unknown {range}"))?;
        for (holder, span) in &self.holders {
            write!(f, " holder {} {}ms", holder.node, span.millis())?;
        }
        self.reconfiguration.as_ref().map_or(Ok(()), |accepted| write!(f, " {accepted}"))
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} end {}", self.ballot, self.end)?;
        self.reconfiguration.as_ref().map_or(Ok(()), |accepted| write!(f, " {accepted}"))
    }
}

impl fmt::Display for Reconfiguration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} {} {})", self.ballot, self.record.view.slot(), self.record)
    }
}

impl fmt::Display for PValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} {} {})", self.ballot, self.slot, self.batch)
    }
}

impl fmt::Display for Heartbeat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lease = if self.lease { " asks for the lease" } else { "" };
        write!(f, "Heartbeat {} {} applied {}{lease}", self.ballot, self.standing, self.applied)?;
        self.holders.iter().try_for_each(|named| write!(f, " names {}", named.holder.node))
    }
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Master { ballot, barrier } => write!(f, "master {ballot} from {barrier}"),
            Self::Follower { ballot, .. } => write!(f, "follows {ballot}"),
            Self::NoMaster => f.write_str("unhappy"),
        }
    }
}

impl fmt::Display for super::Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promise { ballot } => write!(f, "promise {ballot}"),
            Self::Accept(pvalue) => {
                write!(f, "accept {} {} {}", pvalue.ballot, pvalue.slot, pvalue.batch)
            }
            Self::Learn { slot, batch } => write!(f, "learn {slot} {batch}"),
            Self::Decided { slot } => write!(f, "decided {slot}"),
            Self::AcceptView(Reconfiguration { ballot, record }) => {
                write!(f, "accept {ballot} {} {record}", record.view.slot())
            }
            Self::InForce(record) => write!(f, "in force {} {record}", record.view.slot()),
            Self::Probe => f.write_str("nothing, to probe the disk"),
            Self::Reminded(memory) => write!(f, "reminded {memory}"),
        }
    }
}
