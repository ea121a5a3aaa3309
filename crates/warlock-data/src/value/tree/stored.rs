//! Trees of which only some nodes are in memory: the others are read when they are needed.
//!
//! A node is stored under an id, and never changed there. It belongs to one item, so that nobody
//! counts references: what the old value of an item has and the new one has not is gone, and what
//! the new one has from another item is copied.
//!
//! ```text
//! leaf:       its elements, packed
//! inner node: a reference to each child
//! reference:  id (8; 0 of an empty tree), whether it is a leaf (8), mark (24), summary (40)
//! ```

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io;
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

use super::leaf::Leaf;
use super::node::{Child, Node};
use super::search::Mark;
use super::{Leaves, Summary, Tree};
use crate::value::packed::{elements, offset};

pub trait Source: Debug + Send + Sync {
    fn read(&self, id: u64) -> Vec<u8>;

    /// A part of a node, if it was given to [`cache`](Self::cache) and is still there.
    fn cached(&self, id: u64, part: Part) -> Option<Arc<[u8]>>;

    /// Offers a part of a node for other trees that have the same node.
    fn cache(&self, id: u64, part: Part, bytes: &[u8]);

    /// So many bytes that were read stay in memory, for as long as their tree does.
    fn note_held(&self, bytes: usize);
}

/// What a [`Source`] caches of a node.
#[derive(Clone, Copy, Debug)]
pub enum Part {
    /// All its bytes.
    Node,
    /// The start of the first element below it.
    Separator,
}

/// Takes the bytes of a node, and gives its id.
pub(crate) type Sink<'a> = &'a mut dyn FnMut(Vec<u8>) -> io::Result<u64>;

/// A node that is kept elsewhere.
#[derive(Debug)]
pub(super) struct Stored {
    reference: Reference,
    source: Arc<dyn Source>,
    loaded: OnceLock<Child>,
}

#[derive(Clone, Copy, Debug)]
struct Reference {
    id: u64,
    is_leaf: bool,
    mark: Mark,
    summary: Summary,
}

const WORDS: usize = 10;
const WORD: usize = size_of::<u64>();

/// A separator has so many bytes more than the key that it was read for, to serve similar keys.
const SEPARATOR_SLACK: usize = 16;
/// Keys that share more bytes than this are compared with the elements themselves.
const SEPARATOR_MAX: usize = 2048;

/// A leaf of at most so many bytes is cached like an inner node. As a rule it is a whole tree,
/// such as the head of a record, which every command reads.
const CACHED_LEAF_MAX: u64 = 128;

impl Reference {
    fn encode(self, out: &mut Vec<u8>) {
        let words = [self.id, self.is_leaf.into()].into_iter().chain(self.mark.0);
        out.extend(words.chain(self.summary.to_words()).flat_map(u64::to_le_bytes));
    }

    fn decode_all(bytes: &[u8]) -> impl Iterator<Item = Self> {
        let (all, _) = bytes.as_chunks::<WORD>().0.as_chunks::<WORDS>();
        all.iter().map(|words| {
            let [id, is_leaf, first, second, third, summary @ ..] = words.map(u64::from_le_bytes);
            let (mark, summary) = (Mark([first, second, third]), Summary::from_words(summary));
            Self { id, is_leaf: is_leaf != 0, mark, summary }
        })
    }

    fn into_child(self, source: &Arc<dyn Source>) -> Child {
        if self.id == 0 {
            return Child::default();
        }
        let stored =
            Stored { reference: self, source: Arc::clone(source), loaded: OnceLock::new() };
        Child { mark: self.mark, summary: self.summary, node: Node::Stored(Arc::new(stored)) }
    }
}

impl Stored {
    /// The node, which stays in memory.
    pub(super) fn child(&self) -> &Child {
        self.hold(|| self.load(true))
    }

    fn hold(&self, load: impl FnOnce() -> (Child, usize)) -> &Child {
        self.loaded.get_or_init(|| {
            let (child, bytes) = load();
            self.source.note_held(bytes);
            child
        })
    }

    /// A start of the first element below that is long enough to compare with `key` as the element
    /// does.
    pub(super) fn separator(&self, key: &[u8]) -> Arc<[u8]> {
        let Reference { id, is_leaf, summary, .. } = self.reference;
        let known = match self.source.cached(id, Part::Separator) {
            Some(known) if !key.starts_with(&known) => return known,
            known => known.map_or(0, |it| it.len()),
        };
        let separator = if is_leaf && summary.count == 1 && self.loaded.get().is_none() {
            // The element may be long, so it stays only if it is the one that is sought.
            let leaf = self.load(true);
            let separator = leaf.0.separator(key);
            if separator.starts_with(key) {
                self.hold(|| leaf);
            }
            separator
        } else {
            self.child().separator(key)
        };
        let kept = &separator[..separator.len().min(SEPARATOR_MAX)];
        if kept.len() > known {
            self.source.cache(id, Part::Separator, kept);
        }
        separator
    }

    /// Whether it is known without a read that all its elements are smaller than `key`.
    pub(super) fn is_known_before(&self, key: &[u8]) -> bool {
        let Reference { id, mark, summary, .. } = self.reference;
        let is_before = |start: Arc<[u8]>| *start < *key && !key.starts_with(&start);
        summary.count == 1
            && (mark.0 < Mark::of(key).0
                || self.source.cached(id, Part::Separator).is_some_and(is_before))
    }

    /// The node, for a moment.
    fn peek(&self) -> Cow<'_, Child> {
        self.loaded.get().map_or_else(|| Cow::Owned(self.load(false).0), Cow::Borrowed)
    }

    /// The node, and about how many bytes it takes. A walk through a whole tree would displace
    /// what searches need, so not every read `fills_cache`.
    fn load(&self, fills_cache: bool) -> (Child, usize) {
        let Reference { id, is_leaf, summary, .. } = self.reference;
        let is_cacheable = !is_leaf || summary.bytes <= CACHED_LEAF_MAX;
        if is_cacheable && let Some(bytes) = self.source.cached(id, Part::Node) {
            return self.decode(&bytes);
        }
        let bytes = self.source.read(id);
        if is_cacheable && fills_cache {
            self.source.cache(id, Part::Node, &bytes);
        }
        self.decode(&bytes)
    }

    fn decode(&self, bytes: &[u8]) -> (Child, usize) {
        let Reference { is_leaf, mark, summary, .. } = self.reference;
        if is_leaf {
            return (Child { mark, summary, node: Node::Leaf(Leaf::new(bytes)) }, bytes.len());
        }
        let children = Reference::decode_all(bytes).map(|it| it.into_child(&self.source));
        let children: Vec<Child> = children.collect();
        let bytes = children.len() * (size_of::<Child>() + size_of::<Self>());
        (Child::inner(children), bytes)
    }
}

impl Tree {
    /// The trees whose roots were [saved](Saving::save) as these references.
    pub(crate) fn from_references(references: &[u8], source: &Arc<dyn Source>) -> Vec<Self> {
        Reference::decode_all(references).map(|it| Self { root: it.into_child(source) }).collect()
    }

    /// Visits the elements from `index` on. Unlike an iterator, it keeps no stored node in memory.
    pub fn visit(&self, index: u64, mut see: impl FnMut(&[u8]) -> ControlFlow<()>) {
        let _ended = self.root.visit(index, &mut see);
    }

    /// Lets go of the nodes that were saved, of this tree or of an earlier copy of it.
    pub fn forget(&mut self, saved: &Saved, source: &Arc<dyn Source>) {
        self.root.forget(saved, source);
    }
}

impl Leaves {
    /// Has the leaves so far kept elsewhere.
    pub fn store(&mut self, sink: Sink<'_>, source: &Arc<dyn Source>) -> io::Result<()> {
        self.close();
        for child in &mut self.full {
            let Child { node: Node::Leaf(leaf), mark, summary } = &*child else { continue };
            let id = sink(leaf.to_vec())?;
            *child =
                Reference { id, is_leaf: true, mark: *mark, summary: *summary }.into_child(source);
        }
        Ok(())
    }
}

impl Child {
    /// See [`Stored::separator`].
    fn separator(&self, key: &[u8]) -> Arc<[u8]> {
        match &self.node {
            Node::Leaf(_) => {
                let first = self.first();
                first[..first.len().min(key.len() + SEPARATOR_SLACK)].into()
            }
            Node::Inner(inner) => inner.children[0].separator(key),
            Node::Stored(stored) => stored.separator(key),
        }
    }

    fn visit(&self, index: u64, see: &mut dyn FnMut(&[u8]) -> ControlFlow<()>) -> ControlFlow<()> {
        match &self.node {
            Node::Leaf(leaf) => {
                elements(&leaf[offset(leaf, index.min(self.summary.count))..]).try_for_each(see)
            }
            Node::Inner(inner) => {
                let (first, mut within) = inner.child_at(index);
                let mut children = inner.children[first..].iter();
                children.try_for_each(|child| child.visit(std::mem::take(&mut within), see))
            }
            Node::Stored(stored) => stored.peek().visit(index, see),
        }
    }

    fn forget(&mut self, saved: &Saved, source: &Arc<dyn Source>) {
        if let Some(reference) = saved.0.get(&self.identity()) {
            *self = reference.into_child(source);
        } else if let Node::Inner(inner) = &mut self.node {
            Arc::make_mut(inner).children.iter_mut().for_each(|child| child.forget(saved, source));
        }
    }

    /// Equal for nodes that are shared between copies, and so cannot have changed.
    fn identity(&self) -> Identity {
        match &self.node {
            Node::Leaf(leaf) => Identity::Memory(leaf.as_ptr().addr()),
            Node::Inner(inner) => Identity::Memory(Arc::as_ptr(inner).addr()),
            Node::Stored(stored) => Identity::Stored(stored.reference.id),
        }
    }

    /// Lists the highest nodes from here on that are stored.
    fn stored_ids(&self, ids: &mut BTreeSet<u64>) {
        match &self.node {
            Node::Leaf(_) => {}
            Node::Inner(inner) => inner.children.iter().for_each(|child| child.stored_ids(ids)),
            Node::Stored(stored) => _ = ids.insert(stored.reference.id),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    Memory(usize),
    Stored(u64),
}

/// Where the nodes of some trees are stored. It means something as long as these trees live.
#[derive(Debug, Default)]
pub struct Saved(BTreeMap<Identity, Reference>);

/// Stores trees in the place of others, at the cost of what is different.
#[derive(Debug, Default)]
pub struct Saving {
    /// Nodes that the old trees have, and that no new one has been given yet.
    common: BTreeSet<u64>,
    gone: Vec<u64>,
    saved: Saved,
}

impl Saving {
    /// For trees that replace `old` ones, which are stored as a whole.
    pub fn new<'t>(
        old: impl Iterator<Item = &'t Tree>,
        new: impl Iterator<Item = &'t Tree>,
    ) -> Self {
        let (mut saving, mut wanted) = (Self::default(), BTreeSet::new());
        new.for_each(|tree| tree.root.stored_ids(&mut wanted));
        old.for_each(|tree| saving.sort_out(&tree.root, &wanted));
        saving
    }

    fn sort_out(&mut self, old: &Child, wanted: &BTreeSet<u64>) {
        let Node::Stored(stored) = &old.node else { return };
        let Reference { id, is_leaf, .. } = stored.reference;
        if wanted.contains(&id) {
            self.common.insert(id);
            return;
        }
        self.gone.push(id);
        if !is_leaf && let Node::Inner(inner) = &stored.peek().node {
            inner.children.iter().for_each(|child| self.sort_out(child, wanted));
        }
    }

    /// The ids of the nodes that only the old trees have.
    pub fn gone(&self) -> &[u64] {
        &self.gone
    }

    /// Stores one of the new trees, and adds the reference to its root to `out`.
    pub fn save(&mut self, tree: &Tree, out: &mut Vec<u8>, sink: Sink<'_>) -> io::Result<()> {
        self.save_node(&tree.root, true, sink).map(|root| root.encode(out))
    }

    /// A node that `lasts` is part of the tree in memory; others were only read to be copied.
    fn save_node(&mut self, child: &Child, lasts: bool, sink: Sink<'_>) -> io::Result<Reference> {
        let Child { mark, summary, .. } = *child;
        let reference = match &child.node {
            _ if summary.count == 0 => {
                return Ok(Reference { id: 0, is_leaf: true, mark, summary });
            }
            Node::Leaf(leaf) => {
                Reference { id: sink(leaf.to_vec())?, is_leaf: true, mark, summary }
            }
            Node::Inner(inner) => {
                let mut bytes = Vec::with_capacity(inner.children.len() * WORDS * WORD);
                for child in &inner.children {
                    self.save_node(child, lasts, sink)?.encode(&mut bytes);
                }
                Reference { id: sink(bytes)?, is_leaf: false, mark, summary }
            }
            Node::Stored(stored) if lasts && self.common.remove(&stored.reference.id) => {
                stored.reference
            }
            Node::Stored(stored) => self.save_node(&stored.peek(), false, sink)?,
        };
        if lasts {
            self.saved.0.insert(child.identity(), reference);
        }
        Ok(reference)
    }

    pub fn finish(self) -> Saved {
        self.saved
    }
}
