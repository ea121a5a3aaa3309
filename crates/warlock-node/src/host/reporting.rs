//! Dispatch for the node's history and for the reports that members exchange.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use warlock_paxos::{Instant, NodeId};

use super::{Effect, Host};
use crate::api::notes::{NOTE_BODY_MAX, Note, NoteKind};
use crate::statistics::report::Report;

impl Host {
    /// Records that a master has asked this node to succeed it.
    pub fn note_invitation(&self, now: Instant) {
        self.shared.counters.activity.journal.lock().note_invitation(now);
    }

    /// Adds to the history, and asks the peers for their reports if a client wants them.
    pub(super) fn sample_activity(&self, now: Instant, out: &mut Vec<Effect>) {
        let (counters, activity) = (&self.shared.counters, &self.shared.counters.activity);
        let commands = counters.commands_total.load(Ordering::Relaxed);
        activity.history.lock().sample(now, activity, commands);
        if activity.peers.lock().begin_round(now) {
            let note = Note { kind: NoteKind::ReportWanted, body: Bytes::new() };
            let peers = self.overview.membership().others(self.node);
            let peers = peers.iter().filter(|peer| self.overview.answers(now, **peer));
            out.extend(peers.map(|peer| Effect::SendNote { to: *peer, note: note.clone() }));
        }
    }

    pub(super) fn send_report(&self, to: NodeId, out: &mut Vec<Effect>) {
        let body = serde_json::to_vec(&Report::of(&self.shared)).ok();
        let note = |body: Vec<u8>| Note { kind: NoteKind::Report, body: body.into() };
        let note = body.filter(|body| body.len() <= NOTE_BODY_MAX).map(note);
        out.extend(note.map(|note| Effect::SendNote { to, note }));
    }

    pub(super) fn note_report(&self, now: Instant, from: NodeId, body: &[u8]) {
        if self.overview.membership().everyone().contains(&from)
            && let Ok(report) = serde_json::from_slice(body)
        {
            self.shared.counters.activity.peers.lock().note(now, from.number(), report);
        }
    }
}
