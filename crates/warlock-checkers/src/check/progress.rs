//! In a healthy cluster, no lock or element stays unclaimed while clients wait for it.
//!
//! The bound is one wait. If a client waits its whole time in vain while something is free, then
//! that must go to a client that had asked by then.

use warlock_resp::Value;

use super::Violation;
use crate::actors::SingleCall;

/// Judges the `waiters` for one lock or element that is free from `freed_ns` on.
pub fn claimed_in_time(freed_ns: u64, waiters: &[&SingleCall]) -> Result<(), Violation> {
    let mut first_miss_ns = u64::MAX;
    let mut winner_sent_ns = u64::MAX;
    for waiter in waiters {
        match &waiter.outcome {
            None => return Err(violation(format!("`{}` gets no reply", waiter.command))),
            // Its node was in trouble, and may have held the offer meanwhile.
            Some((Value::Error(_), _)) => return Ok(()),
            Some((Value::Null, _)) if waiter.sent_ns < freed_ns => {}
            Some((Value::Null, at_ns)) => first_miss_ns = first_miss_ns.min(*at_ns),
            Some(_) => winner_sent_ns = waiter.sent_ns,
        }
    }
    if first_miss_ns < winner_sent_ns {
        let command = &waiters[0].command;
        let sentence =
            format!("`{command}` and later waiters time out, and nobody takes what is free");
        return Err(violation(sentence));
    }
    Ok(())
}

fn violation(sentence: String) -> Violation {
    Violation::liveness("progress", &[], sentence)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waited(sent_ns: u64, reply: Value) -> SingleCall {
        let mut call = SingleCall::new(String::from("BLPOP q 1"), 0);
        call.sent_ns = sent_ns;
        call.outcome = Some((reply, sent_ns + 10));
        call
    }

    #[test]
    fn a_whole_wait_in_vain_needs_a_winner_that_had_asked_by_then() {
        let missed = waited(20, Value::Null);
        assert!(claimed_in_time(25, &[&missed]).is_ok());
        assert!(claimed_in_time(15, &[&missed]).is_err());
        assert!(claimed_in_time(15, &[&missed, &waited(29, Value::Integer(1))]).is_ok());
        assert!(claimed_in_time(15, &[&missed, &waited(31, Value::Integer(1))]).is_err());
    }
}
