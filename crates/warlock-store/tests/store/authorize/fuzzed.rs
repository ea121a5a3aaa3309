//! The body of the fuzz target `acl`.

use super::{CommandKind, Selector, Users, UsersChange, authorize, lookup, with_request};

/// Reads `data` as a users file, and each of its lines as the arguments of `ACL SETUSER` and as a
/// command of each user. Nothing may panic, and the users must survive `ACL SAVE` and `ACL LOAD`.
/// Returns the number of users.
pub(super) fn check(data: &[u8]) -> usize {
    let lines = data.split(|byte| *byte == b'\n').take(32);
    let lines: Vec<Vec<&[u8]>> =
        lines.map(|line| line.split(|byte| *byte == b' ').take(64).collect()).collect();
    let changes = lines.iter().map(|words| UsersChange::set(words[0], &words[1..], &catalog));
    let mut users = Users::default();
    for change in [UsersChange::of_file(data, &catalog)].into_iter().chain(changes) {
        let mut draft = users.clone();
        match change.and_then(|change| draft.apply(change)) {
            Ok(_) => users = draft,
            Err(text) => assert!(!text.contains(['\r', '\n']), "{text:?}"),
        }
    }
    for words in &lines {
        let Some(spec) = lookup(words[0]) else { continue };
        for account in users.iter() {
            let verdict = with_request(words, |request| authorize(account, spec, request, 0));
            assert!(verdict.is_ok() || !account.is_unrestricted());
        }
    }
    let (saved, mut loaded) = (users.to_file(), Users::default());
    loaded.apply(UsersChange::of_file(&saved, &catalog).unwrap()).unwrap();
    let rules = |users: &Users| -> Vec<_> {
        let accounts = users.sorted().into_iter();
        let selectors = accounts.flat_map(|it| it.selectors().iter().map(Selector::fields));
        selectors.collect()
    };
    assert_eq!(rules(&loaded), rules(&users));
    users.iter().count()
}

fn catalog(name: &str) -> Option<CommandKind> {
    let spec = match name.split_once('|') {
        Some((family, member)) => lookup(family.as_bytes())?.subcommand(member.as_bytes())?,
        None => lookup(name.as_bytes())?,
    };
    Some(if spec.subcommands.is_empty() { CommandKind::Single } else { CommandKind::Family })
}
