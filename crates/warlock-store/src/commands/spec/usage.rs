//! What may follow the name of a command, written as in a manual.
//!
//! ```text
//! key               an argument
//! COUNT count       a word, and the arguments that belong to it
//! [...]             may be left out
//! <a | b>, [a | b]  one of these
//! x y [x y ...]     may stand several times
//! ```

use std::iter::Peekable;

/// One argument of a command, or a group of them.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Argument {
    /// Name for people, in lower case.
    pub name: String,
    /// Whether it is a word or a group.
    pub shape: Shape,
    /// The word that introduces it, such as `EX`.
    pub token: Option<&'static str>,
    /// Whether it may be left out.
    pub is_optional: bool,
    /// Whether it may stand several times.
    pub is_multiple: bool,
    /// What a group consists of.
    pub members: Vec<Self>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
/// What an argument consists of.
pub enum Shape {
    /// A word that the client chooses.
    #[default]
    Value,
    /// Nothing but its token.
    Token,
    /// All members, one after the other.
    Block,
    /// One of the members.
    OneOf,
}

impl Argument {
    /// Its type, as `COMMAND DOCS` says it.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        let is_in = |names: &str| names.split(' ').any(|name| name == self.name);
        match self.shape {
            Shape::Token => "pure-token",
            Shape::Block => "block",
            Shape::OneOf => "oneof",
            Shape::Value if is_in(KEYS) => "key",
            Shape::Value if is_in(INTEGERS) => "integer",
            Shape::Value if is_in(DOUBLES) => "double",
            Shape::Value if self.name == "pattern" => "pattern",
            Shape::Value if self.name.starts_with("unix-time") => "unix-time",
            Shape::Value => "string",
        }
    }

    /// The least number of words that it takes.
    #[must_use]
    pub fn length_min(&self) -> usize {
        let members = self.members.iter().map(Self::length_min);
        let own = match self.shape {
            _ if self.is_optional => return 0,
            Shape::Value => 1,
            Shape::Token => 0,
            Shape::Block => members.sum(),
            Shape::OneOf => members.min().unwrap_or(0),
        };
        own + usize::from(self.token.is_some())
    }
}

const KEYS: &str = "key newkey source destination destkey key1 key2 dst src";
const INTEGERS: &str = "seconds milliseconds count start stop end offset index increment decrement \
                        cursor numkeys bit ms len rank num-matches numreplicas timeout client-id \
                        numids num-vertices revision lease run";
const DOUBLES: &str = "score min max longitude latitude radius width height";

/// Reads what follows a name.
#[must_use]
pub fn parse(usage: &'static str) -> Vec<Argument> {
    let mut words = words(usage).peekable();
    let mut alternatives = alternatives(&mut words);
    alternatives.pop().unwrap_or_default()
}

/// Words and brackets.
fn words(mut usage: &'static str) -> impl Iterator<Item = &'static str> {
    std::iter::from_fn(move || {
        usage = usage.trim_start();
        let is_bracket = |byte: char| "[]<>|".contains(byte);
        let length = match usage.find(|byte| byte == ' ' || is_bracket(byte)) {
            Some(0) => 1,
            Some(length) => length,
            None => usage.len(),
        };
        let (word, rest) = usage.split_at(length);
        usage = rest;
        (!word.is_empty()).then_some(word)
    })
}

/// Reads to the end of a group, and that.
fn alternatives(words: &mut Peekable<impl Iterator<Item = &'static str>>) -> Vec<Vec<Argument>> {
    let mut done = Vec::new();
    let mut open: Vec<Argument> = Vec::new();
    while let Some(word) = words.next() {
        match word {
            "|" => done.push(std::mem::take(&mut open)),
            "]" | ">" => break,
            "<" => open.push(one_of(alternatives(words))),
            "[" => bracket(alternatives(words), &mut open),
            "..." => open.push(Argument { is_multiple: true, ..Argument::default() }),
            name if name.contains(|letter: char| letter.is_ascii_lowercase()) => {
                open.push(Argument { name: name.to_owned(), ..Argument::default() });
            }
            token => open.push(introduced(token, words)),
        }
    }
    done.push(open);
    done
}

/// A token with what belongs to it: names and choices up to the next bracket.
fn introduced(
    token: &'static str,
    words: &mut Peekable<impl Iterator<Item = &'static str>>,
) -> Argument {
    let mut members = Vec::new();
    let belongs =
        |word: &&str| *word == "<" || word.contains(|letter: char| letter.is_ascii_lowercase());
    while let Some(word) = words.next_if(belongs) {
        members.push(match word {
            "<" => one_of(alternatives(words)),
            name => Argument { name: name.to_owned(), ..Argument::default() },
        });
    }
    let name = token.to_ascii_lowercase();
    let mut argument = match members.len() {
        0 => Argument { name, shape: Shape::Token, ..Argument::default() },
        1 => members.remove(0),
        _ => Argument { name, shape: Shape::Block, members, ..Argument::default() },
    };
    argument.token = Some(token);
    argument
}

/// What stands in square brackets: something optional, or the repetition of what is before it.
fn bracket(mut alternatives: Vec<Vec<Argument>>, before: &mut Vec<Argument>) {
    let is_repetition =
        alternatives[0].last().is_some_and(|last| last.is_multiple && last.name.is_empty());
    if is_repetition {
        let repeated = before.len().saturating_sub(alternatives[0].len() - 1);
        let mut argument = block(before.split_off(repeated));
        let token = argument.token.take_if(|_| alternatives[0][0].token.is_none());
        argument.is_multiple = true;
        before.push(match token {
            // The token stands once, in front of all.
            Some(_) => Argument {
                name: format!("{}s", argument.name),
                shape: Shape::Block,
                token,
                members: vec![argument],
                ..Argument::default()
            },
            None => argument,
        });
        return;
    }
    let mut argument = match alternatives.len() {
        1 => block(alternatives.remove(0)),
        _ => one_of(alternatives),
    };
    argument.is_optional = true;
    before.push(argument);
}

fn one_of(alternatives: Vec<Vec<Argument>>) -> Argument {
    let members: Vec<Argument> = alternatives.into_iter().map(block).collect();
    let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
    Argument { name: names.join("-or-"), shape: Shape::OneOf, members, ..Argument::default() }
}

/// These arguments as one.
fn block(mut members: Vec<Argument>) -> Argument {
    if members.len() == 1 {
        return members.remove(0);
    }
    let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
    Argument { name: names.join("-"), shape: Shape::Block, members, ..Argument::default() }
}
