//! What a command costs beyond its words. A node paces commands by this before they enter the log,
//! from its own state. It is an estimate, and no reply depends on it.

use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::placement::Hasher;
use warlock_data::value::View;
use warlock_data::value::item::Item;
use warlock_resp::{Request, decimal};

use super::{Class, CommandSpec, Flag};

/// An element counts as at least so many bytes, because it is found and answered by itself.
const ELEMENT_BYTES_MIN: usize = 64;

/// The part of a row that says what its command costs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    /// With so many words it may look at, or change, much more than they name.
    heavy_from: usize,
    /// The command is also heavy if its request passes this test.
    heavy_if: Option<fn(Request<'_>) -> bool>,
    extent: Extent,
    /// The extent of a request that has any of these words.
    with_options: Option<(&'static [&'static str], Extent)>,
}

/// How much of each of its keys a heavy command visits.
#[derive(Clone, Copy, Debug)]
enum Extent {
    /// Its keys do not bound its work.
    Unbounded,
    Whole,
    /// The same, and it may store as much.
    Copied,
    Part(Measure),
    /// It searches. The measure is what this node expects, and the value may have changed by then.
    Searched(Measure),
    /// It makes a string longer by so much.
    Added(Measure),
}

/// The bytes that a request visits in one key. A request that will be refused visits none.
pub(crate) type Measure = fn(Request<'_>, Stored<'_>) -> Outcome<usize>;

/// A key of a request, as this node has it now.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) item: Option<&'a Item>,
    pub(crate) hasher: Hasher,
}

/// The estimated work of commands, in bytes of values. The default is that of a light command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// What they look at or change.
    pub visited: usize,
    /// What they may add to the data, beyond their words.
    pub stored: usize,
    /// How many of them look at whole values, and so also at what earlier commands add to those.
    pub scans: usize,
    /// They may do much more than that.
    pub is_unbounded: bool,
}

impl Cost {
    /// Of a command that is not `fast`, it is assumed that nothing bounds its work.
    pub(super) const fn new(is_fast: bool) -> Self {
        let heavy_from = if is_fast { usize::MAX } else { 0 };
        Self { heavy_from, heavy_if: None, extent: Extent::Unbounded, with_options: None }
    }
}

impl CommandSpec {
    /// It takes little longer than its words are long, though Redis does not call it fast.
    pub(crate) const fn light(self) -> Self {
        self.heavy_from(usize::MAX)
    }

    /// It may take long though Redis calls it fast.
    pub(crate) const fn heavy(self) -> Self {
        self.heavy_from(0)
    }

    /// It is light only with fewer words than this: one of the others is a number of elements.
    pub(crate) const fn heavy_from(mut self, words: usize) -> Self {
        self.cost.heavy_from = words;
        self
    }

    /// It is light if the word at `PLACE` has fewer than `BYTES` bytes or digits.
    pub(crate) const fn light_below<const PLACE: usize, const BYTES: usize>(self) -> Self {
        self.heavy_if(|request| request.arg(PLACE).is_some_and(|word| word.len() >= BYTES))
    }

    /// It is heavy only if its request passes this test.
    pub(crate) const fn heavy_if(mut self, test: fn(Request<'_>) -> bool) -> Self {
        self.cost.heavy_if = Some(test);
        self.light()
    }

    /// When it is heavy, it looks at all that its keys hold, and at no more.
    pub(crate) const fn visits_all(mut self) -> Self {
        self.cost.extent = Extent::Whole;
        self
    }

    /// The same, and it stores a result that is at most as large.
    pub(crate) const fn copies_all(mut self) -> Self {
        self.cost.extent = Extent::Copied;
        self
    }

    /// It [copies all](Self::copies_all) with one of these options, and else only visits it.
    pub(crate) const fn copies_with(mut self, options: &'static [&'static str]) -> Self {
        self.cost.with_options = Some((options, Extent::Copied));
        self.visits_all()
    }

    /// With one of these options, its keys do not bound its work.
    pub(crate) const fn unbounded_with(mut self, options: &'static [&'static str]) -> Self {
        self.cost.with_options = Some((options, Extent::Unbounded));
        self
    }

    /// When it is heavy, it visits only a part of each key.
    pub(crate) const fn visits(mut self, measure: Measure) -> Self {
        self.cost.extent = Extent::Part(measure);
        self
    }

    /// When it is heavy, it looks through its key until it has found something.
    pub(crate) const fn searches(mut self, measure: Measure) -> Self {
        self.cost.extent = Extent::Searched(measure);
        self
    }

    /// When it is heavy, that is for the bytes that it adds to a string.
    pub(crate) const fn adds(mut self, measure: Measure) -> Self {
        self.cost.extent = Extent::Added(measure);
        self
    }

    /// Whether `request` may look at, or change, much more than its words name.
    #[must_use]
    #[inline]
    pub fn is_heavy(&self, request: &Request<'_>) -> bool {
        match self.innermost(request) {
            Some((spec, request)) => spec.wrapper.is_none() && spec.is_heavy_itself(&request),
            None => self.is_heavy_itself(request),
        }
    }

    /// Whether `request` may use much of a batch's budget.
    pub(crate) fn may_be_costly(&self, request: &Request<'_>) -> bool {
        self.class == Class::Read
            || self.runs_script()
            || self.moves_value()
            || (self.has_flag(Flag::Blocking) && self.may_name_keys())
            || self.returns_value(request)
            || self.is_heavy_itself(request)
    }

    #[inline]
    fn is_heavy_itself(&self, request: &Request<'_>) -> bool {
        request.len() >= self.cost.heavy_from
            || self.cost.heavy_if.is_some_and(|test| test(*request))
    }

    /// The work of a heavy request. `inspect` applies a function to a key. It returns `None` if
    /// this node cannot see the data.
    pub(crate) fn work(
        &self,
        request: Request<'_>,
        inspect: impl Fn(&[u8], &dyn Fn(Stored<'_>) -> usize) -> Option<usize>,
    ) -> Work {
        let sum = |keys: &[&[u8]], measure: &dyn Fn(Stored<'_>) -> usize| {
            let add = |sum: usize, key: &&[u8]| Some(sum.saturating_add(inspect(key, measure)?));
            keys.iter().try_fold(0, add)
        };
        let whole = |stored: Stored<'_>| stored.bytes();
        let part = |measure: Measure| {
            let of_key = |stored: Stored<'_>| measure(request, stored).unwrap_or(0);
            sum(&self.keys_named(&request), &of_key).unwrap_or(0)
        };
        let scan = |is_stored: bool| match sum(&self.keys_named(&request), &whole) {
            Some(visited) => {
                let stored = if is_stored { visited } else { 0 };
                Work { visited, stored, scans: 1, is_unbounded: false }
            }
            None => Work { is_unbounded: true, ..Work::default() },
        };
        let has = |it: &&str| request.args().any(|word| word.eq_ignore_ascii_case(it.as_bytes()));
        let chosen = self.cost.with_options.filter(|(options, _)| options.iter().any(has));
        match chosen.map_or(self.cost.extent, |(_, extent)| extent) {
            Extent::Whole => scan(false),
            Extent::Copied => scan(true),
            Extent::Part(measure) => Work { visited: part(measure), ..Work::default() },
            Extent::Searched(measure) => Work { visited: part(measure), ..scan(false) },
            Extent::Added(measure) => {
                let added = part(measure);
                Work { visited: added, stored: added, ..Work::default() }
            }
            // Any word may be a key.
            Extent::Unbounded => {
                let visited = sum(&Vec::from_iter(request.args().skip(1)), &whole).unwrap_or(0);
                Work { visited, is_unbounded: true, ..Work::default() }
            }
        }
    }
}

impl<'a> Stored<'a> {
    /// The value, if it is there and of this type.
    pub(crate) fn view<V: View<'a>>(self) -> Option<V> {
        let item = self.item.filter(|item| item.kind() == V::NEW.kind())?;
        Some(V::of(item.encoding(), item.value(), self.hasher))
    }

    pub(crate) fn bytes(self) -> usize {
        self.item.map_or(0, |item| item.value().bytes())
    }

    /// The bytes of `count` average elements, of the `length` that the value has.
    pub(crate) fn share(self, count: u64, length: u64) -> usize {
        let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let average = self.bytes() / size(length.max(1));
        size(count.min(length)).saturating_mul(average.max(ELEMENT_BYTES_MIN))
    }
}

impl Work {
    /// Adds the work of a further command.
    pub const fn add(&mut self, other: Self) {
        self.visited = self.visited.saturating_add(other.visited);
        self.stored = self.stored.saturating_add(other.stored);
        self.scans += other.scans;
        self.is_unbounded |= other.is_unbounded;
    }
}

/// The measure of a command that is heavy only for its arithmetic.
#[expect(clippy::unnecessary_wraps, reason = "it is a `Measure`")]
pub(crate) const fn nothing(_: Request<'_>, _: Stored<'_>) -> Outcome<usize> {
    Ok(0)
}

/// How many elements a pop takes at most. Its count is its last word.
pub(crate) fn final_count(request: Request<'_>) -> Outcome<u64> {
    let word = request.args().last().and_then(decimal::parse);
    word.and_then(|count| u64::try_from(count).ok()).ok_or(CommandError::Arity)
}
