//! The reply to `LOCK.HISTORY`, and how the replies of several nodes become one.
//!
//! Its JSON form is a public interface. Dates are in UTC with milliseconds, so they sort as text.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::util::date::Date;

/// Holds, and where some may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The present ones, and then the others by their grant, the newest first.
    pub holds: Vec<Hold>,
    /// The newest first.
    pub gaps: Vec<Gap>,
    /// The cursor of the next page in the record of one node, if there are older holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// One grant of one lock. A number or date that the node has not seen is `None`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The lock. Bytes that are not UTF-8 are escaped.
    pub name: String,
    /// The exact bytes of a name that is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name_base64: Option<String>,
    /// The owner of the request; for etcd, the lease, the user, the address and the candidate.
    pub owner: String,
    /// Who has requested it.
    pub user: String,
    /// The fencing token; for etcd, the revision that has created the key.
    pub token: u64,
    /// The date of the grant.
    pub granted: Option<String>,
    /// From the request to the grant.
    pub waited_ms: Option<u64>,
    /// From the grant to the end, or until now.
    pub held_ms: Option<u64>,
    /// The [name of its end](warlock_store::HoldEnd::name), unless it lasts.
    pub ended: Option<String>,
    /// The date of that.
    pub ended_at: Option<String>,
    /// The date of the last renewal of a session that has expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewed: Option<String>,
    /// The user who has forced it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The reason for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A time in which holds may have ended that the answer lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// `None` if it has no beginning.
    pub from: Option<String>,
    /// Its end.
    pub to: String,
    /// Why they are missing.
    pub reason: GapReason,
    /// The holds that it concerns.
    pub missing: Vec<HoldKind>,
}

/// Why holds are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GapReason {
    /// The node was down or behind, or has not kept them over a restart.
    Away,
    /// Newer holds have taken their room, or their file is damaged.
    Dropped,
    /// The answer is as long as it may be.
    Count,
}

/// Holds that share a bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HoldKind {
    /// Released within a second. Only these are not saved.
    ShortReleased,
    /// Released later.
    LongReleased,
    /// Lost within a second.
    ShortLost,
    /// Lost later.
    LongLost,
}

impl HoldKind {
    /// All of them, in their order.
    pub const ALL: [Self; 4] =
        [Self::ShortReleased, Self::LongReleased, Self::ShortLost, Self::LongLost];

    /// All kinds, or only those that were not released.
    #[must_use]
    pub fn asked(is_lost: bool) -> &'static [Self] {
        if is_lost { &[Self::ShortLost, Self::LongLost] } else { &Self::ALL }
    }

    pub(super) const fn is_short(self) -> bool {
        matches!(self, Self::ShortReleased | Self::ShortLost)
    }

    pub(super) const fn is_saved(self) -> bool {
        !matches!(self, Self::ShortReleased)
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::ShortReleased => "short-released",
            Self::LongReleased => "long-released",
            Self::ShortLost => "short-lost",
            Self::LongLost => "long-lost",
        }
    }
}

impl Answer {
    /// Has the holds of both, and a gap only where both have one.
    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        self.holds.extend(other.holds);
        let common = |own| other.gaps.iter().filter_map(move |it| Gap::common(own, it));
        self.gaps = self.gaps.iter().flat_map(common).collect();
        self
    }

    /// Lists each hold once and in order, and keeps the `count` that have ended last.
    #[must_use]
    pub fn finish(mut self, count: usize, kinds: &[HoldKind]) -> Self {
        self.holds.sort_by(|one, other| one.key().cmp(&other.key()));
        self.holds.dedup_by(|later, kept| {
            let is_same = later.key() == kept.key();
            if is_same {
                kept.complete(later);
            }
            is_same
        });
        let order = |date: &Option<String>, it: &Hold| {
            Reverse((it.ended.is_none(), date.clone().or_else(|| it.ended_at.clone()), it.token))
        };
        self.holds.sort_by_cached_key(|it| order(&it.ended_at, it));
        if let Some(cut) = self.holds.get(count) {
            let to = self.holds[count..].iter().find_map(|it| it.ended_at.clone());
            let to = cut.ended_at.clone().or_else(|| cut.granted.clone().max(to));
            let (reason, missing) = (GapReason::Count, kinds.to_vec());
            self.gaps.extend(to.map(|to| Gap { from: None, to, reason, missing }));
            self.holds.truncate(count);
        }
        self.holds.sort_by_cached_key(|it| order(&it.granted, it));
        self.gaps = grouped(&self.gaps);
        self
    }
}

impl Hold {
    fn key(&self) -> (u64, &str, Option<&str>) {
        (self.token, &self.name, self.name_base64.as_deref())
    }

    /// Adds what another record of the same hold knows.
    fn complete(&mut self, other: &mut Self) {
        if self.ended.is_none() && other.ended.is_some() {
            std::mem::swap(self, other);
        }
        if self.granted.is_none() && self.ended == other.ended {
            (self.granted, self.held_ms) = (other.granted.take(), other.held_ms);
        }
        self.waited_ms = self.waited_ms.or(other.waited_ms);
        let texts = [&mut self.renewed, &mut self.by, &mut self.reason];
        for (own, other) in texts.into_iter().zip([&other.renewed, &other.by, &other.reason]) {
            *own = own.take().or_else(|| other.clone());
        }
    }
}

impl Gap {
    fn common(&self, other: &Self) -> Option<Self> {
        let (from, to) = (self.from.clone().max(other.from.clone()), (&self.to).min(&other.to));
        let kinds = self.missing.iter().copied().filter(|it| other.missing.contains(it));
        let (missing, reason) = (Vec::from_iter(kinds), self.reason.max(other.reason));
        let is_one = from.as_ref().is_none_or(|from| from <= to) && !missing.is_empty();
        is_one.then(|| Self { from, to: to.clone(), reason, missing })
    }
}

/// One gap for each time and reason, without those that lie within another.
fn grouped(gaps: &[Gap]) -> Vec<Gap> {
    let mut kinds = BTreeMap::<_, Vec<HoldKind>>::new();
    for kind in HoldKind::ALL {
        let of_kind = gaps.iter().filter(|it| it.missing.contains(&kind));
        let mut times = Vec::from_iter(of_kind.map(|it| (&it.from, Reverse(&it.to), it.reason)));
        times.sort_unstable();
        times.dedup_by(|later, kept| later.1.0 <= kept.1.0);
        for (from, to, reason) in times {
            kinds.entry((to, from, reason)).or_default().push(kind);
        }
    }
    let gap = |((to, from, reason), missing): ((Reverse<&String>, &Option<String>, _), _)| Gap {
        from: from.clone(),
        to: to.0.clone(),
        reason,
        missing,
    };
    kinds.into_iter().map(gap).collect()
}

/// As in `2027-01-04T02:00:00.123Z`.
pub(super) fn date(ms: u64) -> String {
    let seconds = Date(ms.saturating_mul(1000)).to_string();
    format!("{}.{:03}Z", seconds.trim_end_matches('Z'), ms % 1000)
}
