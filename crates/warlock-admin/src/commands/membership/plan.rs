//! The effect of a membership change, as the master reports it.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::output::failures;

/// The reply to a membership change or its dry run. Its JSON form is a public interface.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Plan {
    pub(super) dry_run: bool,
    pub(super) before: Members,
    pub(super) after: Members,
    transitional: bool,
    must_answer: Vec<Majority>,
    quorum_at_risk: bool,
}

/// The membership before or after the change.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Members {
    pub(super) view: u64,
    pub(super) voters: Vec<u16>,
    pub(super) observers: Vec<u16>,
    survives: u64,
}

#[derive(Debug, Deserialize, Serialize)]
struct Majority {
    of: Vec<u16>,
    quorum: u64,
}

impl Plan {
    /// Whether the cluster survives fewer failures afterwards.
    pub(super) const fn lowers_tolerance(&self) -> bool {
        self.after.survives < self.before.survives || self.quorum_at_risk
    }

    /// The nodes that are no members afterwards.
    pub(super) fn removed(&self) -> impl Iterator<Item = u16> {
        let Self { before, after, .. } = self;
        let members = before.voters.iter().chain(&before.observers).copied();
        members.filter(|it| !after.voters.contains(it) && !after.observers.contains(it))
    }

    pub(super) const fn removes_a_node(&self) -> bool {
        let Self { before, after, .. } = self;
        after.voters.len() + after.observers.len() < before.voters.len() + before.observers.len()
    }
}

impl Display for Plan {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !self.dry_run {
            return writeln!(f, "done: {}", self.after);
        }
        writeln!(f, "before  {}\nafter   {}", self.before, self.after)?;
        let majority = |it: &Majority| format!("{} of {}", it.quorum, names(&it.of));
        let majorities: Vec<String> = self.must_answer.iter().map(majority).collect();
        writeln!(f, "must answer: {}", majorities.join(", then "))?;
        if self.quorum_at_risk {
            writeln!(f, "note: every voter that is up now would be needed afterwards")?;
        }
        Ok(())
    }
}

impl Display for Members {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "v{}, voters {}", self.view, names(&self.voters))?;
        if !self.observers.is_empty() {
            write!(f, ", observers {}", names(&self.observers))?;
        }
        write!(f, "; with all of them up it survives {}", failures(self.survives))
    }
}

fn names(nodes: &[u16]) -> String {
    nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_are_sentences() {
        let members = |view, voters: &[u16], survives| Members {
            view,
            voters: voters.to_vec(),
            observers: vec![],
            survives,
        };
        let mut plan = Plan {
            dry_run: true,
            before: members(1, &[1, 2, 3], 1),
            after: members(3, &[1, 2], 0),
            transitional: true,
            must_answer: vec![
                Majority { of: vec![1, 2, 3], quorum: 2 },
                Majority { of: vec![1, 2], quorum: 2 },
            ],
            quorum_at_risk: true,
        };
        let after = "v3, voters n1 n2; with all of them up it survives no failure";
        let expected = format!(
            "before  v1, voters n1 n2 n3; with all of them up it survives 1 failure\n\
             after   {after}\n\
             must answer: 2 of n1 n2 n3, then 2 of n1 n2\n\
             note: every voter that is up now would be needed afterwards\n"
        );
        assert_eq!(plan.to_string(), expected);
        plan.dry_run = false;
        assert_eq!(plan.to_string(), format!("done: {after}\n"));
    }
}
