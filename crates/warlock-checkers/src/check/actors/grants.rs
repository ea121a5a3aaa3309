//! Native locks: tokens only grow, holders get along, and nobody is overtaken.

use std::collections::BTreeMap;

use crate::actors::{Claim, DeedId, Fate, Journal, Move};
use crate::check::Violation;

/// A request for a lock that is known to have been granted.
#[derive(Clone, Copy, Debug)]
struct Grant<'a> {
    take: DeedId,
    claim: &'a Claim,
    token: u64,
    /// When its owner was told.
    known_ns: u64,
    /// The first and the last count of its uses: between them it was held.
    used: Option<(u64, u64)>,
}

/// In the order in which they were asked for. Of several tokens of one owner the first counts: a
/// request of unknown outcome may be granted anew after that, but is not used then.
fn grants(journal: &Journal) -> Vec<Grant<'_>> {
    let mut grants = BTreeMap::new();
    for (id, deed, made) in journal.moves() {
        let Fate::Number(number) = deed.fate else { continue };
        let take = match made {
            Move::Take(_) => id,
            Move::Retake(take) | Move::Cancel(take) => take,
            Move::Use(take) => {
                let grant: Option<&mut Grant<'_>> = grants.get_mut(&take);
                grant.into_iter().for_each(|it| it.used.get_or_insert((number, number)).1 = number);
                continue;
            }
            Move::Open(_)
            | Move::Renew(_)
            | Move::Bind(_)
            | Move::Peek(_)
            | Move::Look(_)
            | Move::Close(_)
            | Move::Extend(..)
            | Move::Release(_)
            | Move::Recheck(_)
            | Move::Run(_) => continue,
        };
        let (claim, known_ns) = (journal.claim(take), deed.ended_ns);
        grants.entry(take).or_insert(Grant { take, claim, token: number, known_ns, used: None });
    }
    grants.into_values().collect()
}

fn blame(
    property: &'static str,
    journal: &Journal,
    [one, other]: [&Grant<'_>; 2],
    verb: &str,
) -> Violation {
    let name = |it: &Grant<'_>| format!("token {} of {}", it.token, journal.describe(it.take));
    Violation::safety(property, &[], format!("{} {verb} {}", name(one), name(other)))
}

/// A token is above all that were known when it was asked for, and no other is like it.
pub(super) fn tokens_grow(journal: &Journal) -> Result<(), Violation> {
    let grants = grants(journal);
    let mut known: Vec<&Grant<'_>> = grants.iter().collect();
    known.sort_unstable_by_key(|grant| grant.known_ns);
    let (mut known, mut highest) = (known.into_iter().peekable(), None::<&Grant<'_>>);
    let mut by_token = BTreeMap::new();
    for grant in &grants {
        let asked_ns = journal.deed(grant.take).asked_ns;
        while let Some(earlier) = known.next_if(|it| it.known_ns < asked_ns) {
            highest = highest.filter(|it| it.token > earlier.token).or(Some(earlier));
        }
        let above = highest.filter(|it| it.token >= grant.token);
        if let Some(other) = by_token.insert(grant.token, grant).or(above) {
            return Err(blame("tokens", journal, [grant, other], "is not above"));
        }
    }
    Ok(())
}

/// No use lies between two of a holder that excludes it, or behind one with a higher token, and no
/// more hold a name than any of them has asked for.
pub(super) fn holders_get_along(journal: &Journal) -> Result<(), Violation> {
    let mut grants = grants(journal);
    grants.sort_unstable_by_key(|grant| grant.used);
    let mut holders: BTreeMap<&str, Vec<&Grant<'_>>> = BTreeMap::new();
    let mut highest: BTreeMap<(&str, Option<usize>), &Grant<'_>> = BTreeMap::new();
    for (grant, (first, _)) in grants.iter().filter_map(|grant| Some((grant, grant.used?))) {
        for name in grant.claim.names {
            let holders = holders.entry(name).or_default();
            holders.retain(|holder| holder.used.is_some_and(|(_, last)| last >= first));
            let least = holders.iter().chain([&grant]).filter_map(|it| it.claim.permits).min();
            let is_full = least.is_some_and(|permits| holders.len() >= permits);
            if let Some(other) = holders.iter().find(|it| is_full || it.claim.excludes(grant.claim))
            {
                return Err(blame("one holder", journal, [grant, other], "is used beside"));
            }
            holders.push(grant);
            let mut before =
                highest.iter().filter(|((other, _), _)| other == name).map(|(_, it)| *it);
            if let Some(other) =
                before.find(|it| it.claim.excludes(grant.claim) && it.token > grant.token)
            {
                return Err(blame("tokens", journal, [grant, other], "is used after"));
            }
            let kept = highest.entry((name, grant.claim.permits)).or_insert(grant);
            *kept = if kept.token > grant.token { kept } else { grant };
        }
    }
    Ok(())
}

/// Who was told that it stands in line is granted before all that ask later and exclude it.
pub(super) fn nobody_overtaken(journal: &Journal) -> Result<(), Violation> {
    let grants = grants(journal);
    for (place, first) in grants.iter().enumerate() {
        let queued = journal.deed(first.take);
        if queued.fate != Fate::Done(Some(first.take)) {
            continue;
        }
        let asked_ns = |grant: &Grant<'_>| journal.deed(grant.take).asked_ns;
        let mut rivals = grants[place..].iter().take_while(|it| asked_ns(it) <= first.known_ns);
        let overtaker = rivals.find(|it| {
            let meets = it.claim.names.iter().any(|name| first.claim.names.contains(name));
            meets
                && it.claim.excludes(first.claim)
                && asked_ns(it) > queued.ended_ns
                && it.token < first.token
        });
        if let Some(other) = overtaker {
            return Err(blame("first come, first served", journal, [other, first], "overtakes"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::{EXCLUSIVE, assert_says};
    use super::*;

    #[test]
    fn a_token_that_goes_back_or_comes_twice_is_found() {
        let tokens = |second_asks, token| {
            let mut journal = Journal::default();
            journal.moved(Move::Take(EXCLUSIVE), 1..3, Fate::Number(5));
            journal.moved(Move::Take(EXCLUSIVE), second_asks..9, Fate::Number(token));
            tokens_grow(&journal)
        };
        assert_eq!((tokens(2, 4), tokens(4, 6)), (Ok(()), Ok(())));
        assert_says(tokens(4, 4), "is not above");
        assert_says(tokens(2, 5), "is not above");
    }

    /// Holders with growing tokens, and which of them counts in turn.
    fn used(permits: &[Option<usize>], turns: &[usize]) -> Result<(), Violation> {
        let mut journal = Journal::default();
        for (token, permits) in (1..).zip(permits) {
            journal.moved(
                Move::Take(Claim { permits: *permits, ..EXCLUSIVE }),
                1..2,
                Fate::Number(token),
            );
        }
        for (count, holder) in (1..).zip(turns) {
            journal.moved(Move::Use(DeedId(*holder)), 3..4, Fate::Number(count));
        }
        holders_get_along(&journal)
    }

    #[test]
    fn holders_that_exclude_each_other_are_found() {
        assert_eq!(used(&[Some(1); 2], &[0, 0, 1]), Ok(()));
        assert_eq!(used(&[None; 3], &[2, 1, 0, 1, 2]), Ok(()));
        assert_eq!(used(&[Some(2); 3], &[0, 1, 2, 0]), Ok(()));
        assert_says(used(&[Some(1); 2], &[0, 1, 0]), "beside");
        assert_says(used(&[None, Some(1)], &[0, 1, 0]), "beside");
        assert_says(used(&[Some(2); 3], &[0, 1, 2, 1, 0]), "beside");
        assert_says(used(&[Some(1); 2], &[1, 0]), "after");
        assert_eq!(used(&[Some(2), Some(3)], &[0, 1, 0]), Ok(()));
        assert_says(used(&[Some(2), Some(3), Some(3)], &[0, 1, 2, 1, 0]), "beside");
        assert_says(used(&[Some(1), Some(3)], &[0, 1, 0]), "beside");
        assert_says(used(&[None, Some(3)], &[0, 1, 0]), "beside");
    }

    #[test]
    fn who_is_granted_before_one_in_line_is_found() {
        let overtaken = |second_asks| {
            let mut journal = Journal::default();
            let first = journal.moved(Move::Take(EXCLUSIVE), 1..3, Fate::Done(Some(DeedId(0))));
            journal.moved(Move::Take(EXCLUSIVE), second_asks..5, Fate::Number(1));
            journal.moved(Move::Cancel(first), 6..7, Fate::Number(2));
            nobody_overtaken(&journal)
        };
        assert_eq!(overtaken(2), Ok(()));
        assert_says(overtaken(4), "overtakes");
    }
}
