//! Codes are unique, and replies of every release map to them.

use std::collections::BTreeSet;

use warlock_errors::{
    ErrorCode, Phrase, REPLY_DROPPED, SESSION_ENDED, expected_serial, is_final_unknown, split_reply,
};

#[test]
fn codes_are_unique_and_parse_back() {
    let mut seen = BTreeSet::new();
    for (error, entry) in ErrorCode::ALL {
        let code = entry.code;
        assert!(seen.insert(code), "{code} is declared twice");
        let is_prefix = code.bytes().all(|it| it.is_ascii_uppercase());
        let is_kebab = code.bytes().all(|it| it.is_ascii_lowercase() || it == b'-');
        assert!(is_prefix || is_kebab, "{code}: write a code as PREFIX or as kebab-case");
        assert_eq!(error.to_string(), code);
        assert_eq!(ErrorCode::parse(code), Some(*error));
        assert!(entry.cause.ends_with('.') && entry.remedy.ends_with('.'), "{code}: use sentences");
    }
}

#[test]
fn a_trailing_code_wins_over_phrases_and_the_prefix() {
    let reply = "REFUSED n2 does not answer: start or remove it [upgrade-blocked]";
    assert_eq!(ErrorCode::of_reply(reply), Some(ErrorCode::UpgradeBlocked));
    let message = "n2 does not answer: start or remove it";
    assert_eq!(split_reply(reply), ("REFUSED", message, Some("upgrade-blocked")));
    let reply = "TRYAGAIN wait [change-in-progress]";
    assert_eq!(ErrorCode::of_reply(reply), Some(ErrorCode::ChangeInProgress));
}

#[test]
fn a_code_of_a_later_version_falls_back_to_the_prefix() {
    let reply = "REFUSED n2 does not answer [not-invented-yet]";
    assert_eq!(ErrorCode::of_reply(reply), Some(ErrorCode::Refused));
}

#[test]
fn other_brackets_are_part_of_the_message() {
    assert_eq!(split_reply("REFUSED it is at [::1]"), ("REFUSED", "it is at [::1]", None));
    assert_eq!(ErrorCode::of_reply("ERR a script says [no-master]"), None);
    assert_eq!(ErrorCode::of_reply("no-master is what a script says"), None);
}

#[test]
fn replies_without_a_code_are_recognised() {
    for (reply, code) in [
        ("REFUSED there is no other voter", "REFUSED"),
        ("TRYAGAIN another change is in flight, ask again", "TRYAGAIN"),
        ("NOTMASTER n2 10.0.0.2:6379", "NOTMASTER"),
        ("CLUSTERDOWN no master with a quorum can be reached", "CLUSTERDOWN"),
        ("OOM disk full on n1: the command was not executed", "OOM"),
        ("UNBLOCKED", "UNBLOCKED"),
        ("ERR max number of clients reached", "too-many-clients"),
        ("ERR too much is to be done before this command: its 9 bytes", "cluster-busy"),
    ] {
        assert_eq!(ErrorCode::of_reply(reply).map(ErrorCode::code), Some(code), "{reply}");
    }
    assert_eq!(ErrorCode::of_reply("WRONGTYPE Operation against a key"), None);
    assert_eq!(ErrorCode::of_reply("CLUSTERDOWNED"), None);
}

#[test]
fn errors_of_exactly_once_calls_are_told_apart() {
    for reply in [REPLY_DROPPED, SESSION_ENDED] {
        assert!(is_final_unknown(reply));
        assert_eq!(ErrorCode::of_reply(reply), Some(ErrorCode::Unknown));
    }
    assert!(!is_final_unknown("UNKNOWN the command was proposed but not confirmed in time"));
    assert_eq!(expected_serial("SERIAL expected 17 and got 20"), Some(17));
    assert_eq!(expected_serial("ERR expected 17"), None);
}

#[test]
fn a_state_is_known_by_its_code_in_any_words() {
    assert!(ErrorCode::Misplaced.is_reported_in("n1: LOADING elsewhere [misplaced]; n2: down"));
    assert!(!ErrorCode::Misplaced.is_reported_in("misplaced] at [::1]:1 [copied-node]"));
    assert!(!ErrorCode::NodeRemoved.is_reported_in("this node was removed from the cluster"));
}

#[test]
fn a_phrase_counts_only_where_releases_put_it() {
    assert!(Phrase::GivesWay.is_in("this node gives way"));
    assert!(!Phrase::GivesWay.is_in("this node gives way, and does not serve yet"));
    assert!(Phrase::TlsRequired.is_in("TLS is required by tls-peers"));
    assert!(!Phrase::TlsRequired.is_in("wrong cluster: TLS is required"));
    assert!(Phrase::WrongCluster.is_in("refused: wrong cluster: dev"));
}
