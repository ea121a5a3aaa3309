//! Operator commands: their syntax under `WARLOCK`, and their refusals.

use warlock_errors::ErrorCode;
use warlock_paxos::{Change, Membership, NodeId, Slot, View};
use warlock_resp::Request;

use super::replies::NO_MASTER;
use super::worker::ConnectionId;
use crate::limits::ARCHIVE_REPORT_BYTES_MAX;
use crate::status::ArchiveStatus;

/// The connection that waits for the reply to an operation, with the index of its worker.
pub(crate) type Client = (usize, ConnectionId);

/// An operator command that the host must handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Change the membership.
    Change(MembershipRequest),
    /// Transfer the leadership to this node, or to the best candidate.
    Transfer(Option<NodeId>),
    /// One of those two, which the master is to get. These are the arguments of `WARLOCK`.
    Relayed(Vec<String>),
    /// Join a cluster. This node must not belong to one yet.
    Join {
        /// The peer address of a member, as `host:port`.
        address: String,
        /// Join without a vote.
        observer: bool,
    },
    /// Put the newest feature version into force, although `cluster.upgrade` is `manual`.
    FinishUpgrade,
    /// Discard this node's state, and get it again from its peers.
    Reset,
    /// Wait for a snapshot of everything that this node has applied.
    Save,
    /// Take such a snapshot for the client to copy.
    Backup,
    /// Read a part of that snapshot.
    BackupPart {
        /// The snapshot covers every slot below.
        slot: Slot,
        /// The first byte of the part.
        offset: u64,
    },
    /// Count the last snapshot that was read to its end as a backup: its taker has stored it.
    ConfirmBackup,
    /// Serve an archiver.
    Archive(ArchiveRequest),
}

/// The requests of an archiver to a node. These are forms of `WARLOCK BACKUP`, and need its rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveRequest {
    /// Permit [`Self::Base`] and [`Self::Log`] on this connection.
    Follow,
    /// Describe the applied state.
    Head,
    /// Take a snapshot, as [`Operation::Backup`] does.
    Base,
    /// Read decided batches from this slot on.
    Log(Slot),
    /// Record the progress of an archiver, and say whose turn it is.
    Report(Box<ArchiveStatus>),
}

/// A membership change as an operator requests it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipRequest {
    /// The change.
    pub edit: MembershipEdit,
    /// The view that the operator saw. The default is the current one.
    pub view: Option<View>,
    /// Only report the result.
    pub dry_run: bool,
}

/// The membership changes that an operator can request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipEdit {
    /// A change that does not depend on the membership or on the node that is asked.
    Plain(Change),
    /// Remove this node.
    Leave,
    /// Remove the first node, and give its vote to the second.
    Replace(NodeId, NodeId),
}

/// Why an operation was not carried out. Its `Display` form is the error reply.
///
/// Released tools match phrases of some messages, which `warlock-errors` lists.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OperatorError {
    #[error("REFUSED {1} [{0}]")]
    Refused(ErrorCode, String),
    /// The same command may succeed shortly.
    #[error("TRYAGAIN {1} [{0}]")]
    TryAgain(ErrorCode, String),
    /// Names the master, and its client address.
    #[error("NOTMASTER {0} {1}")]
    NotMaster(NodeId, String),
    #[error("{NO_MASTER}")]
    NoMaster,
    #[error("UNKNOWN the master changed before the decision; look at WARLOCK MEMBERSHIP")]
    Unknown,
}

impl OperatorError {
    pub(crate) fn refused(code: ErrorCode, message: impl ToString) -> Self {
        Self::Refused(code, message.to_string())
    }

    pub(crate) fn try_again(code: ErrorCode, message: impl ToString) -> Self {
        Self::TryAgain(code, message.to_string())
    }
}

impl Operation {
    /// Whether it takes `local`, the node that is asked, out of the cluster.
    pub(crate) fn removes(&self, local: NodeId) -> bool {
        if let Self::Relayed(words) = self {
            return Self::of_relayed(words).is_some_and(|it| it.removes(local));
        }
        let Self::Change(MembershipRequest { edit, dry_run: false, .. }) = self else {
            return false;
        };
        match edit {
            MembershipEdit::Leave => true,
            MembershipEdit::Replace(node, _) | MembershipEdit::Plain(Change::Remove { node }) => {
                *node == local
            }
            MembershipEdit::Plain(Change::SetVoters { voters }) => !voters.contains(&local),
            MembershipEdit::Plain(_) => false,
        }
    }

    /// Whether the audit trail records its success.
    pub(crate) const fn is_audited(&self) -> bool {
        match self {
            Self::Change(request) => !request.dry_run,
            Self::Transfer(_)
            | Self::Relayed(_)
            | Self::FinishUpgrade
            | Self::Reset
            | Self::Backup => true,
            Self::Archive(request) => matches!(request, ArchiveRequest::Follow),
            // The member that admits a node records that.
            Self::Join { .. } | Self::Save | Self::BackupPart { .. } | Self::ConfirmBackup => false,
        }
    }
}

impl MembershipEdit {
    /// The corresponding change of `membership`, if the request was sent to `local`.
    pub(crate) fn change(
        self,
        local: NodeId,
        membership: &Membership,
    ) -> Result<Change, OperatorError> {
        Ok(match self {
            Self::Plain(change) => change,
            Self::Leave => Change::Remove { node: local },
            Self::Replace(old, _) if !membership.is_voter(old) => {
                let message = format!("{old} has no vote that another node could get");
                return Err(OperatorError::refused(ErrorCode::NotAVoter, message));
            }
            Self::Replace(_, new) if membership.is_voter(new) => {
                let message = format!("{new} has a vote already: name an observer");
                return Err(OperatorError::refused(ErrorCode::AlreadyAVoter, message));
            }
            Self::Replace(old, new) => {
                let others = membership.voters().iter().copied().filter(|&node| node != old);
                Change::SetVoters { voters: others.chain([new]).collect() }
            }
        })
    }
}

/// The longest command that a node passes to the master. Its JSON must fit into a note.
const RELAYED_BYTES_MAX: usize = 4096;

const SYNTAX: &str = "ERR syntax error. Try WARLOCK HELP.";

impl Operation {
    /// Parses `SAVE` or a `WARLOCK` command, or gives the error reply; `None` for other commands.
    pub fn parse(request: Request<'_>) -> Option<Result<Self, String>> {
        if request.name().eq_ignore_ascii_case(b"SAVE") {
            return Some(Ok(Self::Save));
        }
        let word = request.arg(1)?.to_ascii_uppercase();
        let rest: Vec<&[u8]> = (2..).map_while(|index| request.arg(index)).collect();
        operation(&word, &rest).transpose()
    }

    /// Has it passed to the master, if it needs one. `request` has asked for it.
    pub(crate) fn relay(&mut self, request: Request<'_>) {
        let words = (1..).map_while(|index| request.arg(index));
        let is_short = words.clone().map(|it| it.len() + 1).sum::<usize>() <= RELAYED_BYTES_MAX;
        if is_short && self.is_relayable() {
            *self = Self::Relayed(words.map(|it| String::from_utf8_lossy(it).into()).collect());
        }
    }

    /// The operation that the words of [`Self::Relayed`] stand for.
    pub(crate) fn of_relayed(words: &[String]) -> Option<Self> {
        let (verb, rest) = words.split_first()?;
        let rest = Vec::from_iter(rest.iter().map(String::as_bytes));
        operation(verb.to_ascii_uppercase().as_bytes(), &rest).ok()?.filter(Self::is_relayable)
    }

    /// `LEAVE` would mean another node on the master.
    fn is_relayable(&self) -> bool {
        matches!(self, Self::Transfer(_))
            || matches!(self, Self::Change(it) if it.edit != MembershipEdit::Leave)
    }
}

fn operation(verb: &[u8], rest: &[&[u8]]) -> Result<Option<Operation>, String> {
    Ok(Some(match (verb, rest) {
        (b"PROMOTE" | b"REMOVE" | b"LEAVE" | b"REPLACE" | b"VOTERS" | b"READDRESS", _) => {
            change(verb, rest)?
        }
        (b"TRANSFER", []) => Operation::Transfer(None),
        (b"TRANSFER", [to]) => Operation::Transfer(Some(node(to)?)),
        (b"JOIN", [at]) => Operation::Join { address: address(at)?, observer: false },
        (b"JOIN", [at, word]) if word.eq_ignore_ascii_case(b"OBSERVER") => {
            Operation::Join { address: address(at)?, observer: true }
        }
        (b"BACKUP", []) => Operation::Backup,
        (b"BACKUP", [word, rest @ ..]) => backup(word, rest).ok_or(SYNTAX)?,
        (b"RESET", []) => Operation::Reset,
        (b"UPGRADE", [word]) if word.eq_ignore_ascii_case(b"FINISH") => Operation::FinishUpgrade,
        (b"TRANSFER" | b"JOIN" | b"RESET" | b"UPGRADE", _) => return Err(SYNTAX.into()),
        _ => return Ok(None),
    }))
}

/// Parses the arguments of `WARLOCK BACKUP`.
fn backup(word: &[u8], rest: &[&[u8]]) -> Option<Operation> {
    let slot = |word| number(word).filter(|slot| *slot > 0).map(Slot::new);
    Some(Operation::Archive(match (&word.to_ascii_uppercase()[..], rest) {
        (b"CONFIRM", []) => return Some(Operation::ConfirmBackup),
        (b"FOLLOW", []) => ArchiveRequest::Follow,
        (b"HEAD", []) => ArchiveRequest::Head,
        (b"BASE", []) => ArchiveRequest::Base,
        (b"LOG", [from]) => ArchiveRequest::Log(slot(from)?),
        (b"REPORT", [json]) if json.len() <= ARCHIVE_REPORT_BYTES_MAX => {
            ArchiveRequest::Report(serde_json::from_slice(json).ok()?)
        }
        (_, [offset]) => {
            return Some(Operation::BackupPart { slot: slot(word)?, offset: number(offset)? });
        }
        _ => return None,
    }))
}

fn change(verb: &[u8], rest: &[&[u8]]) -> Result<Operation, String> {
    let (mut operands, mut view, mut dry_run) = (Vec::new(), None, false);
    let mut words = rest.iter();
    while let Some(word) = words.next() {
        if word.eq_ignore_ascii_case(b"DRYRUN") {
            dry_run = true;
        } else if word.eq_ignore_ascii_case(b"VIEW") {
            let number = words.next().and_then(|word| number(word)).ok_or(SYNTAX)?;
            view = Some(View::new(number));
        } else {
            operands.push(*word);
        }
    }
    let plain = MembershipEdit::Plain;
    let edit = match (verb, &operands[..]) {
        (b"PROMOTE", [it]) => plain(Change::Promote { node: node(it)? }),
        (b"REMOVE", [it]) => plain(Change::Remove { node: node(it)? }),
        (b"READDRESS", [it, at]) => {
            plain(Change::Readdress { node: node(it)?, address: address(at)? })
        }
        (b"VOTERS", [_, ..]) => {
            let voters = operands.iter().map(|it| node(it)).collect::<Result<_, _>>()?;
            plain(Change::SetVoters { voters })
        }
        (b"LEAVE", []) => MembershipEdit::Leave,
        (b"REPLACE", [old, new]) => MembershipEdit::Replace(node(old)?, node(new)?),
        _ => return Err(SYNTAX.to_owned()),
    };
    Ok(Operation::Change(MembershipRequest { edit, view, dry_run }))
}

/// Parses a peer address.
fn address(word: &[u8]) -> Result<String, String> {
    let address = String::from_utf8(word.to_vec()).map_err(|_| SYNTAX)?;
    match address.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok_and(|it| it > 0) => {
            Ok(address)
        }
        _ => Err("ERR the address of a member is host:port, with its port for peers".to_owned()),
    }
}

fn number<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

/// Parses a node, written as `3` or `n3`.
pub(crate) fn node(word: &[u8]) -> Result<NodeId, String> {
    let digits = word.strip_prefix(b"n").or(word.strip_prefix(b"N")).unwrap_or(word);
    let node = number(digits).filter(|&id: &u16| id > 0).map(NodeId::new);
    node.ok_or_else(|| "ERR a node is a number from 1 to 65535".to_owned())
}

#[cfg(test)]
mod tests {
    use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans, encode_request};

    use super::*;

    fn parse(line: &str) -> Option<Result<Operation, String>> {
        let mut input = Vec::new();
        let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        encode_request(words.into_iter(), &mut input);
        let mut spans = RequestSpans::default();
        let mut parser = RequestParser::new(RequestLimits::AUTHENTICATED);
        let progress = parser.parse(&input, &mut spans);
        assert!(matches!(progress, Ok(Progress::Complete { .. })), "{line}");
        Operation::parse(spans.request(&input))
    }

    fn node(number: u16) -> NodeId {
        NodeId::new(number)
    }

    fn wish(edit: MembershipEdit) -> Option<Result<Operation, String>> {
        Some(Ok(Operation::Change(MembershipRequest { edit, view: None, dry_run: false })))
    }

    #[test]
    fn operations_are_understood() {
        assert_eq!(
            parse("WARLOCK promote 4"),
            wish(MembershipEdit::Plain(Change::Promote { node: node(4) }))
        );
        assert_eq!(
            parse("WARLOCK REMOVE n4"),
            wish(MembershipEdit::Plain(Change::Remove { node: node(4) }))
        );
        assert_eq!(parse("WARLOCK LEAVE"), wish(MembershipEdit::Leave));
        assert_eq!(parse("WARLOCK REPLACE 1 4"), wish(MembershipEdit::Replace(node(1), node(4))));
        assert_eq!(
            parse("WARLOCK VOTERS 1 2"),
            wish(MembershipEdit::Plain(Change::SetVoters { voters: vec![node(1), node(2)] }))
        );
        let moved =
            MembershipEdit::Plain(Change::Readdress { node: node(4), address: "[::1]:7".into() });
        assert_eq!(parse("WARLOCK READDRESS n4 [::1]:7"), wish(moved));
        let edit = MembershipEdit::Plain(Change::Remove { node: node(1) });
        let view = Some(View::new(7));
        let dry = Operation::Change(MembershipRequest { edit, view, dry_run: true });
        assert_eq!(parse("WARLOCK REMOVE 1 VIEW 7 DRYRUN"), Some(Ok(dry)));
        assert_eq!(parse("WARLOCK TRANSFER"), Some(Ok(Operation::Transfer(None))));
        assert_eq!(parse("WARLOCK TRANSFER 2"), Some(Ok(Operation::Transfer(Some(node(2))))));
        assert_eq!(parse("WARLOCK RESET"), Some(Ok(Operation::Reset)));
        assert_eq!(parse("WARLOCK BACKUP"), Some(Ok(Operation::Backup)));
        let part = Operation::BackupPart { slot: Slot::new(7), offset: 9 };
        assert_eq!(parse("WARLOCK backup 7 9"), Some(Ok(part)));
        assert_eq!(parse("WARLOCK BACKUP confirm"), Some(Ok(Operation::ConfirmBackup)));
        let join = Operation::Join { address: "a:1".into(), observer: true };
        assert_eq!(parse("WARLOCK JOIN a:1 OBSERVER"), Some(Ok(join)));
        assert_eq!(parse("SAVE"), Some(Ok(Operation::Save)));
        assert_eq!(parse("WARLOCK STATUS"), None);
    }

    #[test]
    fn wrong_syntax_is_an_error() {
        for wrong in [
            "WARLOCK PROMOTE",
            "WARLOCK PROMOTE 1 2",
            "WARLOCK PROMOTE 0",
            "WARLOCK REMOVE x",
            "WARLOCK REMOVE 65536",
            "WARLOCK LEAVE 1",
            "WARLOCK REPLACE 1",
            "WARLOCK REPLACE",
            "WARLOCK VOTERS",
            "WARLOCK REMOVE 1 VIEW",
            "WARLOCK REMOVE 1 VIEW x",
            "WARLOCK READDRESS 1",
            "WARLOCK READDRESS a:1 1",
            "WARLOCK READDRESS 1 a:0",
            "WARLOCK READDRESS 1 a:1 2",
            "WARLOCK TRANSFER 1 2",
            "WARLOCK JOIN",
            "WARLOCK JOIN host",
            "WARLOCK JOIN :1",
            "WARLOCK JOIN host:0",
            "WARLOCK JOIN host:1 VOTER",
            "WARLOCK RESET now",
            "WARLOCK BACKUP 7",
            "WARLOCK BACKUP 0 0",
            "WARLOCK BACKUP 7 x",
            "WARLOCK BACKUP LOG",
            "WARLOCK BACKUP LOG 0",
            "WARLOCK BACKUP REPORT 7",
        ] {
            let error = parse(wrong).unwrap().unwrap_err();
            assert!(error.starts_with("ERR "), "{wrong}: {error}");
        }
    }

    #[test]
    fn the_report_of_an_archiver_is_limited() {
        let report = |length: usize| {
            let id = "x".repeat(length - r#"{"id":""}"#.len());
            parse(&format!(r#"WARLOCK BACKUP REPORT {{"id":"{id}"}}"#)).unwrap()
        };
        assert!(report(ARCHIVE_REPORT_BYTES_MAX).is_ok());
        assert!(report(ARCHIVE_REPORT_BYTES_MAX + 1).is_err());
    }

    #[test]
    fn a_replacement_keeps_the_other_voters() {
        let three = Membership::new(View::new(1), (1..=3).map(node));
        let change = MembershipEdit::Replace(node(2), node(4)).change(node(1), &three);
        let voters = vec![node(1), node(3), node(4)];
        assert_eq!(change, Ok(Change::SetVoters { voters }));
        let unknown = MembershipEdit::Replace(node(9), node(4)).change(node(1), &three);
        assert!(matches!(unknown, Err(OperatorError::Refused(ErrorCode::NotAVoter, _))));
        let voter = MembershipEdit::Replace(node(2), node(3)).change(node(1), &three);
        assert!(matches!(voter, Err(OperatorError::Refused(ErrorCode::AlreadyAVoter, _))));
        let leave = MembershipEdit::Leave.change(node(1), &three);
        assert_eq!(leave, Ok(Change::Remove { node: node(1) }));
    }
}
