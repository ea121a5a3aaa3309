//! Checkers that read only the history of client operations.

mod all;
mod durability;
mod growing;
mod linearizable;
#[cfg(test)]
mod oracle;
mod reply_class;
#[cfg(test)]
mod script;
mod single;
mod ttl;
mod versions;

pub use all::{Judgement, Rules, judge_history};
pub use durability::{AcknowledgedSlots, durability};
pub use linearizable::{Budget, Verdict, linearizability, linearizability_in_order};
pub use reply_class::reply_class;
pub use single::{SingleApplication, single_application};
pub use ttl::{TtlBound, time_to_live};
pub use versions::{Versions, strict_serializability};
