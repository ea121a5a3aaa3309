//! A counter whose every reply is judged at once, so that a test fails at the stale read.

use std::sync::atomic::{AtomicU64, Ordering};

use warlock_resp::Value;
use warlock_support::client::{Client, Fate, text};

/// A counter that some raise while others read it everywhere: a linearizable counter never shows
/// less than what was acknowledged, or shown to anybody, before the read began. An increment of
/// unknown outcome may take effect at any later time without breaking that rule.
#[derive(Debug)]
pub struct Register {
    key: String,
    /// Everything up to this was acknowledged or seen.
    floor: AtomicU64,
    /// So many increments were ever sent.
    ceiling: AtomicU64,
}

impl Register {
    /// A counter that was never raised.
    #[must_use]
    pub fn new(key: &str) -> Self {
        Self { key: key.to_owned(), floor: AtomicU64::new(0), ceiling: AtomicU64::new(0) }
    }

    /// Raises the counter by one, and judges the reply.
    ///
    /// # Panics
    /// If the reply is stale, or shows what nobody wrote.
    pub fn raise(&self, client: &mut Client) -> Fate {
        self.ceiling.fetch_add(1, Ordering::SeqCst);
        // The new number is one more than some number that was there when this began, or later.
        let floor = self.expect() + 1;
        let fate = client.fate(&["INCR", &self.key]);
        self.judge(floor, &fate);
        fate
    }

    /// Reads the counter and judges it.
    ///
    /// # Panics
    /// If the read is stale, or shows what nobody wrote.
    pub fn read(&self, client: &mut Client) -> Fate {
        let expectation = self.expect();
        let fate = client.fate(&["GET", &self.key]);
        self.judge(expectation, &fate);
        fate
    }

    /// What a read that begins now may show at least.
    #[must_use]
    pub fn expect(&self) -> u64 {
        self.floor.load(Ordering::SeqCst)
    }

    /// Judges a read that began when [`Register::expect`] gave `floor`.
    ///
    /// # Panics
    /// If the read is stale, or shows what nobody wrote.
    #[track_caller]
    pub fn judge(&self, floor: u64, fate: &Fate) {
        let Fate::Done(value) = fate else { return };
        let seen = number(value);
        let ceiling = self.ceiling.load(Ordering::SeqCst);
        assert!(seen >= floor, "stale read of {}: {seen}, but {floor} was there before", self.key);
        assert!(seen <= ceiling, "{} is {seen}, but only {ceiling} were sent", self.key);
        self.floor.fetch_max(seen, Ordering::SeqCst);
    }
}

/// The value of a counter; one that does not exist is zero.
fn number(value: &Value) -> u64 {
    if *value == Value::Null {
        return 0;
    }
    text(value).parse().expect("a counter is a number")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "stale read of r: 1, but 2 was there before")]
    fn a_stale_read_is_noticed() {
        let register = Register::new("r");
        register.ceiling.store(2, Ordering::SeqCst);
        register.judge(0, &Fate::Done(Value::Integer(2)));
        register.judge(register.expect(), &Fate::Done(Value::Integer(1)));
    }

    #[test]
    #[should_panic(expected = "r is 3, but only 2 were sent")]
    fn a_number_that_nobody_wrote_is_noticed() {
        let register = Register::new("r");
        register.ceiling.store(2, Ordering::SeqCst);
        register.judge(0, &Fate::Done(Value::Integer(3)));
    }

    #[test]
    fn reads_without_an_answer_say_nothing() {
        let register = Register::new("r");
        register.judge(5, &Fate::Unknown("lost".to_owned()));
        register.judge(5, &Fate::NotExecuted("CLUSTERDOWN".to_owned()));
        assert_eq!(register.expect(), 0);
    }
}
