//! The first run of a node under `warlock-admin join TOKEN`, which only gets the admission.
//!
//! The node asks for no vote, because it is about to be stopped. It prints a line for each answer:
//! `unreachable`, `waiting` or `refused` with the reason, or `admitted`. Its next run finds the
//! member's address in the data directory, and goes on as after a crash.

use std::io::{self, Write as _};

use warlock_node::JoinReply;
use warlock_runtime::peer::HandshakeError;

use super::{AdmissionError, Joiner, PAUSE};
use crate::cluster::bootstrap_policy::PolicyKeeper;
use crate::cluster::join_file;

/// Has the peer addresses of members, separated by commas.
const VARIABLE: &str = "_WARLOCK_ADMISSION";

/// How often a request follows a redirect to the master.
const REDIRECTS_MAX: usize = 3;

/// Why the node has no admission yet.
enum Delay {
    /// No master has seen the token.
    Unreachable(String),
    Waiting(String),
}

/// The members to ask, if this is such a run.
pub(super) fn members() -> Option<Vec<String>> {
    Some(std::env::var(VARIABLE).ok()?.split(',').map(str::to_owned).collect())
}

/// Asks until the node is admitted or refused.
pub(super) async fn seek(joiner: &Joiner, keeper: &PolicyKeeper, members: &[String]) {
    loop {
        let mut unreachable = Vec::new();
        for member in members {
            let delay = loop {
                match ask(joiner, keeper, member).await {
                    Ok(None) => return report("admitted", ""),
                    Err(error) => return report("refused", &error.to_string()),
                    Ok(Some(Delay::Unreachable(why))) => break why,
                    Ok(Some(Delay::Waiting(why))) => report("waiting", &why),
                }
                tokio::time::sleep(PAUSE).await;
            };
            unreachable.push(delay);
        }
        let unpinned = HandshakeError::Unpinned.to_string();
        if unreachable.iter().all(|why| why.contains(&unpinned)) {
            return report("refused", &unreachable[0]);
        }
        report("unreachable", &unreachable.join("; "));
        tokio::time::sleep(PAUSE).await;
    }
}

/// Asks the master by way of `member`, and records an admission.
async fn ask(
    joiner: &Joiner,
    keeper: &PolicyKeeper,
    member: &str,
) -> Result<Option<Delay>, AdmissionError> {
    let mut target = member.to_owned();
    for _ in 0..REDIRECTS_MAX {
        let answer = joiner.ask(&keeper.router(), &target, joiner.request(true)).await;
        let (why, membership, admission) = match answer {
            Ok((JoinReply::Member(it), admission)) => (it.to_string(), Some(it), admission),
            Ok((JoinReply::Later(why, membership), admission)) => (why, membership, admission),
            Ok((JoinReply::Refused(why), _)) => return Err(AdmissionError::Refused(why)),
            Ok((JoinReply::Elsewhere(master), _)) if master.is_empty() => break,
            Ok((JoinReply::Elsewhere(master), _)) => {
                target = master;
                continue;
            }
            Err(why) if why.contains(&target) => return Ok(Some(Delay::Unreachable(why))),
            Err(why) => return Ok(Some(Delay::Unreachable(format!("{target}: {why}")))),
        };
        let node = membership.and_then(|it| it.node_of(joiner.local.incarnation));
        let Some((node, admission)) = node.zip(admission) else {
            return Ok(Some(Delay::Waiting(why)));
        };
        let directory = joiner.identity.lock().disk().path().clone();
        join_file::write_join_file(&directory, &target)?;
        return joiner.record(keeper, node, admission).map(|()| None);
    }
    Ok(Some(Delay::Unreachable(format!("{target} knows no master"))))
}

fn report(kind: &str, reason: &str) {
    // The node stops anyway if the command has ended.
    let _ = writeln!(io::stdout(), "{kind} {}", reason.replace('\n', " "));
}
