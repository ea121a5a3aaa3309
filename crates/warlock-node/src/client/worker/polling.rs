//! When a worker looks for events again and again, and does not sleep.
//!
//! A lone client pays for each wake-up of a thread, most of all on an idle processor. So its worker
//! stays awake until the log has answered, and briefly for the next command. That is useless if log
//! or client are slow, and harmful on a busy processor, which a sleeping thread regains sooner than
//! a yielding one. In these cases the awaited event is late, and the worker pauses its polling.
//!
//! A lone read that waits for its index is treated in the same way.
//!
//! Polling gains only at the moment of the answer. The worker therefore naps through most of the
//! time that the log usually takes.
//!
//! With many workers, a few clients look like a single one to each of them. Only one worker of a
//! node therefore polls at a time.

use warlock_paxos::{Instant, Span};

/// What a worker may poll for.
#[derive(Clone, Copy, Debug)]
pub enum Awaited {
    /// That the log answers.
    Answer,
    /// That a read is confirmed, which takes no disk.
    Index,
    /// That the client which has its reply goes on.
    Command,
}

/// Whether polling has been of use lately.
#[derive(Debug)]
pub struct Polling {
    /// For each kind of what is [`Awaited`].
    kinds: [Patience; 3],
    /// For how long after a chunk has left its answer is unlikely.
    nap: Span,
}

#[derive(Debug)]
struct Patience {
    /// For how long to poll at most.
    span: Span,
    /// For how long not to poll after the next time that it was in vain.
    rest: Span,
    rests_until: Instant,
}

impl Polling {
    /// Polls so long for an answer, a quarter of that for an index, and a tenth for a command;
    /// never if it is zero.
    #[must_use]
    pub fn new(span: Span) -> Self {
        let patience =
            |span| Patience { span, rest: REST_MIN, rests_until: Instant::from_nanos(0) };
        let kinds = [span, span.per_mille(250), span.per_mille(100)].map(patience);
        Self { kinds, nap: Span::ZERO }
    }

    /// Until when to poll for what is awaited `since` then, if at all.
    #[must_use]
    pub fn until(&self, now: Instant, (awaited, since): (Awaited, Instant)) -> Option<Instant> {
        let Patience { span, rests_until, .. } = self.kinds[awaited as usize];
        Some(since.after(span)).filter(|until| (rests_until..*until).contains(&now))
    }

    /// For how long to sleep before polling, if that is worth a timer. Any event ends the nap.
    #[must_use]
    pub fn nap(&self, now: Instant, (awaited, since): (Awaited, Instant)) -> Option<Span> {
        let end = since.after(self.nap);
        (matches!(awaited, Awaited::Answer) && end >= now.after(NAP_MIN)).then(|| end.since(now))
    }

    /// Records that the log has answered after `waited`. The nap grows slowly and shrinks fast, so
    /// that about one answer in eight finds the worker asleep.
    pub fn note_answer(&mut self, waited: Span, was_asleep: bool) {
        self.nap = match was_asleep {
            true => self.nap.min(waited).per_mille(900),
            false => self.nap.plus(waited.per_mille(10)).min(waited),
        };
    }

    /// Records that polling has ended `now`, which was allowed `until` then.
    pub fn note_end(&mut self, now: Instant, awaited: Awaited, until: Instant) {
        let Patience { rest, rests_until, .. } = &mut self.kinds[awaited as usize];
        if now < until {
            *rest = rest.per_mille(900).max(REST_MIN);
        } else {
            *rests_until = now.after(*rest);
            *rest = rest.plus(*rest).min(REST_MAX);
        }
    }
}

/// A shorter nap costs more processor time than it saves.
const NAP_MIN: Span = Span::from_nanos(50_000);

const REST_MIN: Span = Span::from_millis(1);

/// Where polling is never of use, it is tried once in this time.
const REST_MAX: Span = Span::from_millis(1000);

#[cfg(test)]
mod tests {
    use super::*;

    /// The share of the time, in percent, for which a worker polls while a client writes for ten
    /// seconds; `round` gives the microseconds that the log takes for each write.
    fn polled(polling: &mut Polling, now: &mut Instant, round: impl Fn(u64) -> u64) -> u64 {
        let (began, mut polled) = (*now, 0);
        for write in 0.. {
            let answered = now.after(Span::from_nanos(1000 * round(write)));
            if let Some(until) = polling.until(*now, (Awaited::Answer, *now)) {
                polling.note_end(answered.min(until), Awaited::Answer, until);
                polled += answered.min(until).since(*now).nanos();
            }
            *now = answered;
            if now.since(began).millis() >= 10_000 {
                break;
            }
        }
        100 * polled / now.since(began).nanos()
    }

    #[test]
    fn a_worker_polls_while_the_log_is_quick_and_only_then() {
        let (mut polling, mut now) = (Polling::new(Span::from_millis(1)), Instant::from_nanos(0));
        assert_eq!(polled(&mut polling, &mut now, |_| 400), 100);
        assert_eq!(polled(&mut polling, &mut now, |_| 1100), 0);
        // As where another program takes the processor every other time.
        assert_eq!(polled(&mut polling, &mut now, |write| 400 + write % 2 * 2600), 0);
        let seldom_late = |write| if write % 20 == 0 { 1100 } else { 400 };
        assert!(polled(&mut polling, &mut now, seldom_late) > 60);
    }

    /// Of 1,000 writes whose rounds take so many microseconds: the percentage of the time that the
    /// worker polls, and that of the answers that find it asleep.
    fn napped(polling: &mut Polling, round: impl Fn(u64) -> u64) -> (u64, u64) {
        let (sent, mut total, mut polled, mut asleep) = (Instant::from_nanos(0), 0, 0, 0);
        for round in (0..1000).map(|write| 1000 * round(write)) {
            let nap = polling.nap(sent, (Awaited::Answer, sent)).map_or(0, Span::nanos);
            polling.note_answer(Span::from_nanos(round), round <= nap);
            (total, polled) = (total + round, polled + round.saturating_sub(nap));
            asleep += u64::from(round <= nap);
        }
        (100 * polled / total, asleep / 10)
    }

    #[test]
    fn a_worker_naps_through_most_of_a_round_and_is_awake_for_most_answers() {
        let mut polling = Polling::new(Span::from_millis(2));
        for least in [400, 1500, 200] {
            let (polled, asleep) = napped(&mut polling, |write| least + write * 37 % (least / 4));
            assert!(polled <= 25 && asleep <= 15, "{least} us: {polled} %, {asleep} %");
        }
        let now = Instant::from_nanos(0);
        assert_eq!(polling.nap(now, (Awaited::Command, now)), None);
        assert_eq!(napped(&mut polling, |_| 40), (99, 0), "a quick log is not worth a timer");
    }

    #[test]
    fn without_time_for_it_nobody_polls() {
        let (mut polling, mut now) = (Polling::new(Span::ZERO), Instant::from_nanos(0));
        assert_eq!(polled(&mut polling, &mut now, |_| 1), 0);
    }
}
