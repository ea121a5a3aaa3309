//! Random programs, run by the store and by the Lua of a real Redis side by side.
//!
//! `WARLOCK_PROGRAMS=1000000` compares so many.

use std::collections::BTreeMap;
use std::env;

use warlock_resp::Value;
use warlock_store::conformance::{Draw, Replica};
use warlock_support::seeds::seed;
use warlock_support::{needs, redis};

use crate::differential::Redis;
use crate::oracle::own;

/// The alternatives of each rule.
type Grammar = BTreeMap<char, Vec<String>>;

fn grammar() -> Grammar {
    let mut rules = Grammar::new();
    for line in include_str!("lua/grammar.txt").replace("\n   ", "").lines() {
        if let Some((name, alternative)) = line.split_once(' ').filter(|it| it.0 != "#") {
            rules.entry(name.parse().unwrap()).or_default().push(alternative.to_owned());
        }
    }
    rules
}

fn expand(grammar: &Grammar, draw: &mut Draw, text: &str, depth: usize, out: &mut String) {
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letters.next_if(|name| letter == '$' && grammar.contains_key(name)) {
            Some(name) => {
                let place = if depth > 5 { 0 } else { draw.below(grammar[&name].len()) };
                expand(grammar, draw, &grammar[&name][place], depth + 1, out);
            }
            None => out.push(letter),
        }
    }
}

#[test]
fn random_programs_do_what_they_do_in_redis() {
    needs!(redis::oracle());
    let wanted: usize = env::var("WARLOCK_PROGRAMS").map_or(10_000, |text| text.parse().unwrap());
    let (redis, mut replica, mut draw) =
        (Redis::start(), Replica::new(crate::small()), Draw(seed(1)));
    let (mut oracle, mut different, mut completed) = (redis.connect(), Vec::new(), 0);
    // Later versions show whole numbers from 10^14 on exactly, where Redis rounds them.
    replica.applier.request_feature_version(5);
    let grammar = grammar();
    for _ in 0..wanted {
        let mut program = String::new();
        expand(&grammar, &mut draw, "$B", 0, &mut program);
        let script = include_str!("lua/frame.lua").replace("PROGRAM", &program);
        let words = ["EVAL", &script, "0"].map(|word| word.as_bytes().to_vec()).to_vec();
        let flush = vec![b"SCRIPT".to_vec(), b"FLUSH".to_vec()];
        let shown = own(&mut replica, &words);
        let mut commands = vec![words];
        commands.extend((draw.below(1000) == 0).then_some(flush));
        match (shown, oracle.pipeline(&commands).remove(0)) {
            (Value::Error(_), Value::Error(_)) => {}
            (Value::Array(one), Value::Array(two)) if one == two => {
                completed += usize::from(one[0] == Value::Integer(1));
            }
            (one, two) => {
                different.push(format!(
                    "{program}\n  here  {}\n  Redis {}",
                    text(&one),
                    text(&two)
                ));
            }
        }
    }
    different.sort_by_key(String::len);
    let count = different.len();
    assert!(count == 0, "{count} differ; the shortest:\n{}", different[..count.min(12)].join("\n"));
    assert!(completed > wanted / 2, "only {completed} programs ran to their end");
}

fn text(value: &Value) -> String {
    match value {
        Value::Array(all) => all.iter().map(text).collect::<Vec<_>>().join(" "),
        Value::Bulk(bytes) => bytes.escape_ascii().to_string(),
        other => format!("{other:?}"),
    }
}
