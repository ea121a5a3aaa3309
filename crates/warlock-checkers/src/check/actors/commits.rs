//! A section writes all or nothing, once, as the reply to its commit says, and in the order of the
//! tokens. No read sees a part of it. A value that comes with a grant has the writes of all earlier
//! tokens, and of no later one.

use std::collections::BTreeMap;

use crate::actors::HolderLog;
use crate::actors::holder::{Command, Message, Reply};
use crate::check::Violation;

pub(super) fn all_or_nothing(log: &HolderLog) -> Result<(), Violation> {
    let blame = |index, words: String| {
        Violation::safety("commits", &[], format!("{} {words}", log.describe(index)))
    };
    let replies = || {
        log.received.iter().enumerate().filter_map(|(index, it)| match &it.message {
            Message::Reply(sent, reply) => Some((index, *sent, reply)),
            Message::Push(..) => None,
        })
    };
    let mut outcomes = BTreeMap::new();
    for (index, sent, reply) in replies().filter(|(.., reply)| **reply != Reply::NoSession) {
        let Command::Commit { section } = log.sent[sent].command else { continue };
        if *outcomes.entry(section).or_insert(reply) != reply {
            return Err(blame(index, String::from("differs from an earlier reply")));
        } else if !is_possible(log, section, reply) {
            return Err(blame(index, format!("is wrong for {:?}", log.sections[section])));
        }
    }
    // For each section that has written, the first message that shows so.
    let mut written = BTreeMap::new();
    for (index, sent, reply) in replies() {
        match (log.sent[sent].command, reply) {
            (Command::Commit { section }, Reply::Committed(_)) => {
                written.entry(section).or_insert(index);
            }
            (Command::Read { lock, key, .. }, Reply::Marks(marks)) => {
                check_marks(log, key, marks, &outcomes).map_err(|words| blame(index, words))?;
                let missing = written.iter().find(|&(section, shown)| {
                    let it = &log.sections[*section];
                    let is_due = log.requests[it.request].lock == lock && it.marks(key) > 0;
                    is_due && log.precedes(*shown, sent) && !marks.contains(section)
                });
                if let Some((section, shown)) = missing {
                    let words = format!("lacks section {section} after {}", log.describe(*shown));
                    return Err(blame(index, words));
                }
                marks.iter().for_each(|section| _ = written.entry(*section).or_insert(index));
            }
            _ => {}
        }
    }
    for (&index, marks) in &log.grant_values {
        let grant = log.received[index].message.grants()[0];
        let lock = log.requests[grant.request].lock;
        check_marks(log, 0, marks, &outcomes).map_err(|words| blame(index, words))?;
        let is_earlier = |section: &usize| log.sections[*section].token < grant.token;
        let is_due = |section: &&usize| {
            let it = &log.sections[**section];
            log.requests[it.request].lock == lock && it.marks(0) > 0 && is_earlier(section)
        };
        if let Some(section) = written.keys().filter(is_due).find(|it| !marks.contains(it)) {
            return Err(blame(index, format!("has a value that lacks section {section}")));
        } else if let Some(section) = marks.iter().find(|it| !is_earlier(it)) {
            return Err(blame(index, format!("has a value with the later section {section}")));
        }
    }
    Ok(())
}

/// Whether a section can have this outcome. Under a shared lock, every write fails.
fn is_possible(log: &HolderLog, section: usize, outcome: &Reply) -> bool {
    let section = &log.sections[section];
    let (is_shared, failing) = (log.requests[section.request].is_shared, section.failing_write());
    if let Reply::Committed(replies) = *outcome {
        !is_shared && failing.is_none() && replies == section.writes.len()
    } else if let Reply::Aborted(Some(write)) = *outcome {
        is_shared || failing == Some(write)
    } else {
        true
    }
}

/// Checks the content of a key: whole sections that may have committed, by rising token.
fn check_marks(
    log: &HolderLog,
    key: usize,
    marks: &[usize],
    outcomes: &BTreeMap<usize, &Reply>,
) -> Result<(), String> {
    let mut last_token = 0;
    for run in marks.chunk_by(|one, other| one == other) {
        let (index, section) = (run[0], &log.sections[run[0]]);
        let committed = Reply::Committed(section.writes.len());
        let words = if !is_possible(log, index, &committed)
            || outcomes.get(&index).is_some_and(|outcome| **outcome != committed)
        {
            "which has failed"
        } else if run.len() != section.marks(key) {
            "but not each once"
        } else if section.token <= last_token {
            "out of the order of the tokens"
        } else {
            last_token = section.token;
            continue;
        };
        return Err(format!("has writes of section {index}, {words}: {section:?}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::assert_says;
    use super::*;
    use crate::actors::holder::{Change, Grant, Section, Write};

    /// Checks these commits and a read. Sections 0 and 1 append twice, and section 2 then fails.
    fn judged(commits: &[(usize, Reply)], marks: &[usize]) -> Result<(), Violation> {
        let mut log = committed(commits);
        let read = Command::Read { lock: 0, key: 0, token: None };
        log.exchange(1, 2, read, Reply::Marks(marks.to_vec()));
        all_or_nothing(&log)
    }

    fn committed(commits: &[(usize, Reply)]) -> HolderLog {
        let mut log = HolderLog::of_one_request();
        for (token, last) in [(5, Write::Push), (6, Write::Push), (7, Write::BadNumber)] {
            let writes = vec![Write::Append, Write::Script, last];
            log.sections.push(Section { request: 0, token, writes });
        }
        for (section, reply) in commits {
            log.exchange(0, 1, Command::Commit { section: *section }, reply.clone());
        }
        log
    }

    #[test]
    fn a_value_of_another_time_than_its_hold_is_found() {
        let granted = |marks: &[usize]| {
            let mut log = committed(&[(0, Reply::Committed(3))]);
            log.push(1, 2, Change::Granted(Grant { request: 0, token: 6, time_ms: None }));
            log.grant_values.insert(log.received.len() - 1, marks.to_vec());
            all_or_nothing(&log)
        };
        assert_eq!(granted(&[0, 0]), Ok(()));
        assert_says(granted(&[]), "lacks section 0");
        assert_says(granted(&[0, 0, 1, 1]), "later section 1");
    }

    #[test]
    fn a_wrong_reply_is_found() {
        assert_eq!(judged(&[(2, Reply::Aborted(Some(3))), (0, Reply::Aborted(None))], &[]), Ok(()));
        assert_says(judged(&[(2, Reply::Aborted(Some(2)))], &[]), "is wrong");
        assert_says(judged(&[(2, Reply::Committed(3))], &[]), "is wrong");
        assert_says(judged(&[(0, Reply::Committed(3)), (0, Reply::Fenced)], &[]), "differs");
    }

    #[test]
    fn wrong_writes_are_found() {
        assert_eq!(judged(&[(0, Reply::Committed(3))], &[0, 0, 1, 1]), Ok(()));
        assert_says(judged(&[(0, Reply::Committed(3))], &[1, 1]), "lacks section 0");
        assert_says(judged(&[(0, Reply::Fenced)], &[0, 0]), "has failed");
        assert_says(judged(&[], &[2, 2]), "has failed");
        assert_says(judged(&[], &[0]), "not each once");
        assert_says(judged(&[], &[0, 0, 0, 0]), "not each once");
        assert_says(judged(&[], &[1, 1, 0, 0]), "order of the tokens");
    }
}
