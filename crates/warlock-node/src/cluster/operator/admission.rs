//! Decides whether a node may join (A11, A15).
//!
//! A token passes three steps, each decided in the log: it is bound to the first data directory
//! that shows it, that directory becomes a member, and the token is marked as spent. Only then does
//! the node get the cluster's keys. It repeats its request throughout, so any master can continue.

use warlock_paxos::mutant;
use warlock_store::access::{Access, Act, Change, Fingerprint, Token, TokenChange};

use super::changes::JoinRequest;
use crate::access::openness::{Openness, Port};
use crate::util::date::Date;

/// What a joining node has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credential {
    /// Nothing.
    None {
        /// Both ends of its connection are loopback addresses.
        is_local: bool,
    },
    /// It has proven that it knows the cluster's secret.
    Secret,
    /// It has sent the token with this hash, over TLS.
    Token(Fingerprint),
}

const NEW_TOKEN: &str = "run `warlock-admin token create`, and put the token into the file that \
                         cluster.token_file names on this node [token-refused]";

/// Whether the node gets in without a token. `is_member` if its directory belongs to a member.
pub(crate) fn needs_no_token(access: &Access, shown: Credential, is_member: bool) -> bool {
    let is_local = match shown {
        Credential::Secret if is_member => return true,
        Credential::Secret => false,
        Credential::None { is_local } => is_local,
        Credential::Token(_) => return false,
    };
    Openness(access).demand(Port::Peers, is_local).is_none()
}

/// Judges the token of a request at the log's date. Returns what the log must record before the
/// node gets further, or the reason for a refusal.
pub(crate) fn judge_token(
    access: &Access,
    request: &JoinRequest,
    is_member: bool,
    date_us: u64,
) -> Result<Option<Act>, String> {
    let Credential::Token(hash) = request.credential else { return Err(missing_token(access)) };
    let (id, directory) = (Token::id(&hash), request.incarnation.bits());
    let refusal = |why: &str| format!("the join token {id} {why}: {NEW_TOKEN}");
    let token = access.tokens.find(&hash, directory);
    let token = token.ok_or_else(|| refusal("was revoked, or is unknown to this cluster"))?;
    let record = |text, change| Ok(Some(Act::of_node(text, vec![Change::Tokens(change)])));
    match token.directory {
        Some(other) if other != directory && !mutant!(TokenAdmitsMany) => {
            Err(refusal("was used by another data directory"))
        }
        Some(_) if is_member && token.is_spent => Ok(None),
        Some(_) if is_member => record(String::new(), TokenChange::Spend { hash, directory }),
        Some(_) if token.is_spent => Err(refusal("was used by a node that has been removed")),
        _ if token.is_expired(date_us) => {
            Err(refusal(&format!("expired at {}", Date(token.expires_us))))
        }
        Some(_) => Ok(None),
        None => {
            let text = format!("join token {id} is used by the node at {}", request.address);
            record(text, TokenChange::Claim { hash, directory })
        }
    }
}

fn missing_token(access: &Access) -> String {
    let first = match access.trust.authority {
        Some(_) => "",
        None => "run `warlock-admin secure init`, then ",
    };
    format!("this cluster admits a node only with a join token: {first}{NEW_TOKEN}")
}

#[cfg(test)]
mod tests {
    use warlock_paxos::Incarnation;
    use warlock_store::access::Requirement;

    use super::*;

    const HASH: Fingerprint = [1; 32];

    #[test]
    fn a_protected_cluster_grows_without_a_token_only_on_one_machine() {
        let shown = [false, true].map(|is_local| Credential::None { is_local });
        let admits = |access: &Access| shown.map(|it| needs_no_token(access, it, false));
        let mut access = Access::default();
        assert_eq!(admits(&access), [true, true]);
        access.policy.is_protected = true;
        assert_eq!(admits(&access), [false, true]);
        access.policy.join_token = Requirement::Required;
        assert_eq!(admits(&access), [false, false]);
    }

    #[test]
    fn a_secured_cluster_takes_neither_a_known_directory_nor_its_secret_for_a_token() {
        let mut access = Access::default();
        access.trust.secret = Some([2; 32]);
        assert!(!needs_no_token(&access, Credential::None { is_local: true }, true));
        assert!(!needs_no_token(&access, Credential::Secret, false));
        assert!(needs_no_token(&access, Credential::Secret, true));
    }

    fn with_token() -> Access {
        let mut access = Access::default();
        access
            .tokens
            .apply(TokenChange::Create { hash: HASH, ttl_s: 1, uses: 1 }, 0, true)
            .unwrap();
        access
    }

    fn judge(
        access: &Access,
        directory: u128,
        is_member: bool,
        date_us: u64,
    ) -> Result<Option<Act>, String> {
        let (incarnation, credential) = (Incarnation::new(directory), Credential::Token(HASH));
        let address = "d:1".to_owned();
        let request = JoinRequest { node: None, incarnation, address, observer: true, credential };
        judge_token(access, &request, is_member, date_us)
    }

    fn apply(access: &mut Access, act: Option<Act>) {
        let Some(Change::Tokens(change)) = act.unwrap().changes.pop() else { panic!() };
        access.tokens.apply(change, 0, true).unwrap();
    }

    #[test]
    fn of_two_directories_the_log_admits_one_and_that_one_once() {
        let mut access = with_token();
        // Two masters have each seen the token unused.
        for claim in [7, 8].map(|directory| judge(&access, directory, false, 0).unwrap()) {
            apply(&mut access, claim);
        }
        assert!(judge(&access, 8, false, 0).unwrap_err().contains("another data directory"));
        assert_eq!(judge(&access, 7, false, 0), Ok(None));
        let spend = judge(&access, 7, true, 0).unwrap();
        apply(&mut access, spend);
        // A member that crashed before it stored the keys gets them however late it returns.
        assert_eq!(judge(&access, 7, true, u64::MAX), Ok(None));
        assert!(judge(&access, 7, false, 0).unwrap_err().contains("has been removed"));
    }

    #[test]
    fn a_token_expires_until_its_directory_is_a_member() {
        let mut access = with_token();
        let expired = judge(&access, 7, false, 1_000_000).unwrap_err();
        assert!(expired.contains("expired at 1970-01-01T00:00:01Z: run"), "{expired}");
        let claim = judge(&access, 7, false, 999_999).unwrap();
        apply(&mut access, claim);
        assert_eq!(judge(&access, 7, false, 1_000_000), Err(expired));
        assert!(judge(&Access::default(), 7, true, 0).unwrap_err().contains("revoked"));
    }
}
