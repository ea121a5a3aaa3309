//! Trees against the collections of the standard library.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::node::Guide;
use super::search::Mark;
use super::*;
use crate::value::packed::summarise;

/// Checks what must hold of every node, and gives the height.
fn check(child: &Child) -> usize {
    match &child.node {
        Node::Leaf(packed) => {
            let sequence = child.summary.sequence();
            assert_eq!(child.summary, summarise(packed, sequence));
            assert_eq!(child.mark, Mark::of_leaf(packed));
            assert!(fits(child.summary.count, packed.len(), sequence) || child.summary.count == 1);
            0
        }
        Node::Stored(stored) => check(stored.child()),
        Node::Inner(inner) => {
            let children = &inner.children;
            assert!(children.iter().map(Guide::to).eq(inner.guides.iter().copied()));
            assert!((1..=FANOUT).contains(&children.len()));
            assert_eq!(child.summary, summary_of(children));
            assert_eq!(child.mark, children[0].mark);
            assert!(children.iter().all(|child| child.summary.count > 0));
            let heights: Vec<usize> = children.iter().map(check).collect();
            assert!(heights.windows(2).all(|pair| pair[0] == pair[1]), "{heights:?}");
            heights[0] + 1
        }
    }
}

fn assert_same(tree: &Tree, model: &[Vec<u8>]) {
    check(&tree.root);
    assert!(tree.iter_from(0).eq(model.iter().map(Vec::as_slice)));
    let summary = model.iter();
    let summary = summary.map(|element| Summary::of(element, Sequence::Given));
    let summary = summary.fold(Summary::NONE, Summary::then);
    assert_eq!(*tree.summary(), summary, "whatever its shape");
    for index in [0, 1, model.len() / 2, model.len()] {
        assert_eq!(tree.get(index as u64), model.get(index).map(Vec::as_slice));
    }
}

#[derive(Clone, Debug)]
enum Step {
    Insert(usize, usize),
    Replace(usize, usize),
    Remove(usize),
    RemoveRange(usize, usize),
    Copy,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let place = || prop_oneof![Just(0), Just(usize::MAX), any::<usize>()];
    let length = || prop_oneof![8 => 0..40_usize, 2 => 100..600_usize, 1 => 900..12_000_usize];
    let step = prop_oneof![
        12 => (place(), length()).prop_map(|(at, length)| Step::Insert(at, length)),
        3 => (place(), length()).prop_map(|(at, length)| Step::Replace(at, length)),
        6 => place().prop_map(Step::Remove),
        1 => (place(), place()).prop_map(|(from, to)| Step::RemoveRange(from, to)),
        1 => Just(Step::Copy),
    ];
    prop::collection::vec(step, 0..400)
}

proptest! {
    #[test]
    fn it_is_a_sequence_and_copies_stay_as_they_are(steps in steps()) {
        let (mut tree, mut model) = (Tree::default(), Vec::<Vec<u8>>::new());
        let mut copies = Vec::new();
        for (number, step) in steps.into_iter().enumerate() {
            let new = |length: usize| vec![number.to_le_bytes()[0]; length];
            let within = |at: usize, count: usize| match at {
                usize::MAX => count,
                at => at % (count + 1),
            };
            match step {
                Step::Insert(at, length) => {
                    let at = within(at, model.len());
                    tree.insert(at as u64, &new(length));
                    model.insert(at, new(length));
                }
                Step::Replace(at, length) if !model.is_empty() => {
                    let at = within(at, model.len() - 1);
                    tree.replace(at as u64, &new(length));
                    model[at] = new(length);
                }
                Step::Remove(at) if !model.is_empty() => {
                    let at = within(at, model.len() - 1);
                    let mut seen = None;
                    tree.remove(at as u64, |element| seen = Some(element.to_vec()));
                    prop_assert_eq!(seen, Some(model.remove(at)));
                }
                Step::RemoveRange(from, to) => {
                    let (from, to) = (within(from, model.len()), within(to, model.len()));
                    let range = from.min(to)..from.max(to);
                    tree.remove_range(range.start as u64..range.end as u64);
                    model.drain(range);
                }
                Step::Copy => copies.push((tree.clone(), model.clone())),
                Step::Replace(..) | Step::Remove(_) => {}
            }
        }
        copies.push((tree, model));
        copies.iter().for_each(|(tree, model)| assert_same(tree, model));
    }

    #[test]
    fn sorted_elements_are_put_and_deleted_by_key(
        steps in prop::collection::vec((0..500_u16, 0..60_usize, 0..3_u8), 0..1500),
    ) {
        let (mut tree, mut model) = (Tree::default(), BTreeMap::new());
        for (key, length, kind) in steps {
            let key = key.to_be_bytes();
            if kind == 0 {
                prop_assert_eq!(tree.delete(&key, false), model.remove(&key).is_some());
            } else {
                let element = [&key[..], &vec![kind; length]].concat();
                prop_assert_eq!(tree.put(&key, &element), model.insert(key, element).is_none());
            }
        }
        check(&tree.root);
        prop_assert!(tree.iter_from(0).eq(model.values()));
        let all = model.values().map(|it| Summary::of(it, Sequence::Sorted));
        prop_assert_eq!(*tree.summary(), all.fold(Summary::NONE, Summary::then));
    }

    #[test]
    fn an_element_may_begin_with_another(
        steps in {
            let element = prop::collection::vec(0..3_u8, 0..40);
            prop::collection::vec((element, 0..4_u8), 0..900)
        },
    ) {
        let (mut tree, mut model) = (Tree::default(), BTreeSet::new());
        for (element, kind) in steps {
            match kind {
                0 => prop_assert_eq!(tree.delete(&element, true), model.remove(&element)),
                _ => prop_assert_eq!(tree.add(&element), model.insert(element)),
            }
        }
        check(&tree.root);
        prop_assert!(tree.iter_from(0).eq(&model));
    }

    #[test]
    fn leaves_become_a_tree(
        lengths in prop::collection::vec(0..700_usize, 0..3000),
        cut in 0..3000_usize,
    ) {
        let model = lengths.into_iter().map(|length| vec![length.to_le_bytes()[0]; length]);
        let model: Vec<Vec<u8>> = model.collect();
        let new = || Leaves::new(Sequence::Given);
        let (mut leaves, mut others) = (new(), new());
        let (first, second) = model.split_at(cut.min(model.len()));
        first.iter().for_each(|element| leaves.push(element));
        second.iter().for_each(|element| others.push(element));
        leaves.append(others);
        assert_same(&leaves.into_tree(), &model);
    }

    #[test]
    fn what_is_in_order_is_found(
        mut numbers in prop::collection::btree_set(0..100_000_u32, 0..2000),
    ) {
        let mut tree = Tree::default();
        // In any order.
        for number in numbers.iter().rev().step_by(2).chain(numbers.iter().skip(1).step_by(2)) {
            let key = number.to_be_bytes();
            let (index, found) = tree.lower_bound(&key);
            prop_assert_eq!(index, tree.partition_point(|element| element < &key[..]));
            prop_assert_eq!((found, tree.find(&key)), (tree.get(index), found));
            if found != Some(&key) {
                tree.insert(index, &key);
            }
        }
        let found = tree.iter_from(0).map(|it| u32::from_be_bytes(it.try_into().unwrap()));
        let found: Vec<u32> = found.collect();
        prop_assert!(found.is_sorted() && found.iter().all(|it| numbers.remove(it)));
    }
}

#[test]
fn who_only_adds_at_an_end_leaves_full_nodes_behind() {
    for at_end in [true, false] {
        let mut tree = Tree::default();
        for number in 0..100_000_u32 {
            let index = if at_end { tree.summary().count } else { 0 };
            tree.insert(index, &number.to_le_bytes());
        }
        let mut leaves = 0;
        let mut below = vec![&tree.root];
        while let Some(child) = below.pop() {
            match &child.node {
                Node::Leaf(_) | Node::Stored(_) => leaves += 1,
                Node::Inner(inner) => below.extend(&inner.children),
            }
        }
        assert_eq!(leaves, 100_000_usize.div_ceil(leaf::ELEMENTS_MAX));
    }
}

/// Three levels, so that inner nodes split and join too.
#[test]
fn a_high_tree_grows_and_goes_in_any_order() {
    const COUNT: u32 = 20_011;
    // Many begin with the same word, and some with the same mark.
    let element = |number: u32| format!("{:<8}{:<16}{number}", number % 7, number % 50);
    let scattered = |step: u32| (0..COUNT).map(move |index| element(index * step % COUNT));
    let (mut tree, mut model) = (Tree::default(), BTreeSet::new());
    let mut height = 0;
    for (step, element) in scattered(7919).chain(scattered(4001)).enumerate() {
        match model.remove(&element) {
            true => assert!(tree.delete(element.as_bytes(), true)),
            false => assert!(tree.add(element.as_bytes()) && model.insert(element)),
        }
        if step % 2000 == 0 {
            height = height.max(check(&tree.root));
            for (index, element) in (0..).zip(model.iter().map(String::as_bytes)) {
                assert_eq!(tree.lower_bound(element), (index, Some(element)));
            }
        }
    }
    assert_eq!((height, check(&tree.root), *tree.summary()), (3, 0, Summary::NONE));
}

#[test]
fn a_high_queue_has_the_digest_of_its_elements() {
    let (mut tree, mut model) = (Tree::default(), Vec::new());
    for step in 0..18_000_usize {
        let is_growing = model.is_empty() || (step % 5 > 0) == (step < 9000);
        let last = model.len() - usize::from(!is_growing);
        let at = if step % 17 == 0 { last / 3 } else { last * (step / 700 % 2) };
        if is_growing {
            model.insert(at, format!("{step:0900}").into_bytes());
            tree.insert(at as u64, &model[at]);
        } else {
            model.remove(at);
            tree.remove(at as u64, |_| ());
        }
        if step % 499 == 0 {
            assert_same(&tree, &model);
        }
    }
}
