//! Random transactions on a few etcd keys, and their words.

use std::ops::Range;

use crate::random::Random;

/// Keys are single letters.
pub type Span = Range<u8>;

pub const ALL_KEYS: Span = b'a'..b'g';

/// What the operations of one transaction share.
#[derive(Clone, Debug, Default)]
pub struct Operands {
    /// No other transaction has it.
    pub value: String,
    pub lease: i64,
    /// A revision that a client has seen.
    pub old: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Get { span: Span, is_old: bool, limit: usize },
    Put(u8),
    Delete(Span),
    If { comparisons: Vec<Comparison>, then: Vec<Self>, otherwise: Vec<Self> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    pub field: &'static str,
    pub span: Span,
    pub relation: &'static str,
    pub operand: i64,
}

impl Operation {
    pub const LIST: Self = Self::Get { span: ALL_KEYS, is_old: false, limit: 9 };

    /// One that changes only `writable` keys, each at most once, and nests up to `depth` times.
    pub(super) fn drawn(random: &mut Random, writable: Span, depth: u8, with: &Operands) -> Self {
        if depth > 0 && random.chance(250 * u64::from(depth)) {
            let comparisons = (0..random.below(4)).map(|_| comparison(random, with)).collect();
            let [then, otherwise] = [(); 2].map(|()| {
                let cut = key_in(random, &writable);
                let mut parts = [writable.start..cut, cut..writable.end, 0..0];
                random.shuffle(&mut parts);
                let parts = parts.into_iter().skip(random.index(2));
                parts.map(|part| Self::drawn(random, part, depth - 1, with)).collect()
            });
            Self::If { comparisons, then, otherwise }
        } else if writable.is_empty() {
            let span = span_in(random, &ALL_KEYS);
            Self::Get { span, is_old: random.chance(400), limit: random.pick(&[1, 2, 9, 9]) }
        } else if random.chance(800) {
            Self::Put(key_in(random, &writable))
        } else {
            Self::Delete(span_in(random, &writable))
        }
    }

    pub(super) fn words(&self, with: &Operands) -> String {
        let Operands { value, lease, old } = with;
        match self {
            Self::Get { span, is_old, limit } => {
                let revision = if *is_old { format!(" REV {old}") } else { String::new() };
                format!("GET {}{revision} LIMIT {limit}", span_words(span))
            }
            Self::Put(key) => format!("PUT {} {value} LEASE {lease} PREV", char::from(*key)),
            Self::Delete(span) => format!("DEL {} PREV", span_words(span)),
            Self::If { comparisons, then, otherwise } => {
                let mut words = vec!["IF".to_owned()];
                for Comparison { field, span, relation, operand } in comparisons {
                    words.push(format!("{field} {} {relation} {operand}", span_words(span)));
                }
                for (word, branch) in [("THEN", then), ("ELSE", otherwise)] {
                    words.push(word.to_owned());
                    words.extend(branch.iter().map(|it| it.words(with)));
                }
                words.join(" ") + " END"
            }
        }
    }
}

fn comparison(random: &mut Random, with: &Operands) -> Comparison {
    let fields = [("MOD", with.old), ("CREATE", with.old), ("VERSION", 2), ("LEASE", with.lease)];
    let ((field, operand), span) = (random.pick(&fields), span_in(random, &ALL_KEYS));
    Comparison { field, span, relation: random.pick(&["=", "!=", "!=", "<", "<", ">"]), operand }
}

fn key_in(random: &mut Random, keys: &Span) -> u8 {
    keys.clone().nth(random.index(keys.len())).unwrap_or(keys.start)
}

pub(super) fn span_in(random: &mut Random, keys: &Span) -> Span {
    let start = key_in(random, keys);
    start..key_in(random, &(start..keys.end)) + 1
}

pub(super) fn span_words(span: &Span) -> String {
    let [start, end] = [span.start, span.end].map(char::from);
    if span.len() == 1 { start.to_string() } else { format!("{start} TO {end}") }
}
