//! Cuts the source of a script into tokens.

use super::number;

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Token<'s> {
    Name(&'s [u8]),
    Number(f64),
    String(Vec<u8>),
    /// A keyword or a sign.
    Symbol(&'static str),
    /// A byte that means nothing.
    Other,
    End,
}

/// What is wrong with a source: the number of the line, a colon, and a sentence.
#[derive(Debug)]
pub(crate) struct SyntaxError(pub(crate) String);

#[derive(Clone, Debug)]
pub(crate) struct Lexer<'s> {
    source: &'s [u8],
    /// Where the token begins and ends.
    start: usize,
    end: usize,
    pub(crate) token: Token<'s>,
    /// Where it ends.
    pub(crate) line: u32,
    /// Where the one before it ends.
    pub(crate) last_line: u32,
}

impl<'s> Lexer<'s> {
    /// Stands before the first token.
    pub(crate) const fn new(source: &'s [u8]) -> Self {
        Self { source, start: 0, end: 0, token: Token::End, line: 1, last_line: 1 }
    }

    /// Goes on to the next token, and gives the one that it leaves.
    pub(crate) fn advance(&mut self) -> Result<Token<'s>, SyntaxError> {
        self.last_line = self.line;
        self.skip_space()?;
        self.start = self.end;
        let token = self.read()?;
        Ok(std::mem::replace(&mut self.token, token))
    }

    pub(crate) fn error(&self, text: &str) -> SyntaxError {
        const SHOWN: usize = 80;
        let token = &self.source[self.start..self.end.min(self.start + SHOWN)];
        let near = if token.is_empty() { "<eof>".into() } else { String::from_utf8_lossy(token) };
        SyntaxError(format!("{}: {text} near '{near}'", self.line))
    }

    fn rest(&self) -> &'s [u8] {
        &self.source[self.end..]
    }

    fn skip_while(&mut self, is_skipped: impl Fn(u8) -> bool) {
        self.end += self.rest().iter().take_while(|byte| is_skipped(**byte)).count();
    }

    /// Goes past the end of a line, if there is one.
    fn takes_line_end(&mut self) -> bool {
        self.end += match self.rest() {
            [b'\r', b'\n', ..] | [b'\n', b'\r', ..] => 2,
            [b'\r' | b'\n', ..] => 1,
            _ => return false,
        };
        self.line += 1;
        true
    }

    fn skip_space(&mut self) -> Result<(), SyntaxError> {
        loop {
            match self.rest() {
                _ if self.takes_line_end() => {}
                [byte, ..] if number::is_space(*byte) => self.end += 1,
                [b'-', b'-', ..] => {
                    self.end += 2;
                    if self.long_bracket("comment")?.is_none() {
                        self.skip_while(|byte| byte != b'\r' && byte != b'\n');
                    }
                }
                _ => return Ok(()),
            }
        }
    }

    fn read(&mut self) -> Result<Token<'s>, SyntaxError> {
        if let Some(string) = self.long_bracket("string")? {
            return Ok(Token::String(string));
        }
        Ok(match self.rest() {
            [] => Token::End,
            [quote @ (b'"' | b'\''), ..] => Token::String(self.quoted(*quote)?),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => Token::Number(self.number()?),
            [b'a'..=b'z' | b'A'..=b'Z' | b'_', ..] => {
                self.skip_while(is_letter);
                let name = &self.source[self.start..self.end];
                let keyword = KEYWORDS.iter().find(|keyword| keyword.as_bytes() == name);
                keyword.map_or(Token::Name(name), |keyword| Token::Symbol(keyword))
            }
            rest => {
                let sign = SIGNS.iter().find(|sign| rest.starts_with(sign.as_bytes()));
                self.end += sign.map_or(1, |sign| sign.len());
                sign.map_or(Token::Other, |sign| Token::Symbol(sign))
            }
        })
    }

    fn number(&mut self) -> Result<f64, SyntaxError> {
        self.skip_while(|byte| byte.is_ascii_digit() || byte == b'.');
        if let [b'e' | b'E', b'+' | b'-', ..] = self.rest() {
            self.end += 2;
        }
        self.skip_while(is_letter);
        let number = number::parse(&self.source[self.start..self.end]);
        number.ok_or_else(|| self.error("malformed number"))
    }

    fn quoted(&mut self, quote: u8) -> Result<Vec<u8>, SyntaxError> {
        let mut string = Vec::new();
        self.end += 1;
        loop {
            let byte = match self.rest() {
                [] => return Err(self.unfinished("string")),
                [b'\r' | b'\n', ..] => return Err(self.error("unfinished string")),
                [byte, ..] => *byte,
            };
            self.end += 1;
            match byte {
                b'\\' => string.push(self.escaped()?),
                _ if byte == quote => return Ok(string),
                _ => string.push(byte),
            }
        }
    }

    /// What stands behind a backslash.
    fn escaped(&mut self) -> Result<u8, SyntaxError> {
        if self.takes_line_end() {
            return Ok(b'\n');
        }
        let rest = self.rest();
        let digits = rest.iter().take(3).take_while(|byte| byte.is_ascii_digit()).count();
        let Some(letter) = rest.first() else { return Err(self.unfinished("string")) };
        self.end += digits.max(1);
        if digits > 0 {
            let code = rest[..digits].iter().fold(0, |sum, it| 10 * sum + u32::from(it - b'0'));
            return u8::try_from(code).map_err(|_| self.error("escape sequence too large"));
        }
        let control = (7..).zip(b"abtnvfr").find(|(_, name)| *name == letter);
        Ok(control.map_or(*letter, |(code, _)| code))
    }

    /// What stands in `[==[` and `]==]`, if that is what comes.
    fn long_bracket(&mut self, what: &str) -> Result<Option<Vec<u8>>, SyntaxError> {
        let level_of = |bracket: u8, bytes: &[u8]| {
            let signs = bytes.strip_prefix(&[bracket])?;
            let level = signs.iter().take_while(|byte| **byte == b'=').count();
            (signs.get(level) == Some(&bracket)).then_some(level)
        };
        let Some(level) = level_of(b'[', self.rest()) else { return Ok(None) };
        self.end += level + 2;
        self.takes_line_end();
        let mut string = Vec::new();
        while level_of(b']', self.rest()) != Some(level) {
            match self.rest() {
                [] => return Err(self.unfinished(&format!("long {what}"))),
                _ if self.takes_line_end() => string.push(b'\n'),
                [byte, ..] => {
                    string.push(*byte);
                    self.end += 1;
                }
            }
        }
        self.end += level + 2;
        Ok(Some(string))
    }

    fn unfinished(&self, what: &str) -> SyntaxError {
        SyntaxError(format!("{}: unfinished {what} near '<eof>'", self.line))
    }
}

const fn is_letter(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

const KEYWORDS: &[&str] = &[
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local",
    "nil", "not", "or", "repeat", "return", "then", "true", "until", "while",
];

/// Each stands before those that it begins with.
const SIGNS: &[&str] = &[
    "(", ")", ",", "...", "..", ".", "==", "=", "[", "]", "{", "}", "~=", "<=", "<", ">=", ">",
    "+", "-", "*", "/", "%", "^", "#", ";", ":",
];
