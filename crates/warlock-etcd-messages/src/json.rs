//! The JSON form of messages, as etcd's gateway has it.
//!
//! Replies omit defaults, and have 64-bit numbers as strings and bytes in base64. Requests may have
//! either spelling of a name, numbers in either form, and unknown fields.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use serde_json::Value;

/// The values of an enumeration. Other types have none.
type Words = &'static [&'static str];

/// A field of a message.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    pub(super) name: &'static str,
    pub(super) words: Words,
}

/// A message, or the value of one of its fields.
pub trait Json {
    /// Takes the value, which is not null.
    ///
    /// # Errors
    /// What is wrong with it.
    fn read(&mut self, value: &Value, words: Words) -> Result<(), String>;

    /// Appends it to `out`. Returns whether it differs from its default.
    fn write(&self, out: &mut String, words: Words) -> bool;
}

pub(super) trait Fields {
    fn visit(&self, visit: &mut dyn FnMut(Field, &dyn Json));

    fn visit_mut(&mut self, visit: &mut dyn FnMut(Field, &mut dyn Json));
}

impl<M: Fields> Fields for Box<M> {
    fn visit(&self, visit: &mut dyn FnMut(Field, &dyn Json)) {
        M::visit(self, visit);
    }

    fn visit_mut(&mut self, visit: &mut dyn FnMut(Field, &mut dyn Json)) {
        M::visit_mut(self, visit);
    }
}

impl<M: Fields> Json for M {
    fn read(&mut self, value: &Value, _: Words) -> Result<(), String> {
        read_fields(self, value)
    }

    fn write(&self, out: &mut String, _: Words) -> bool {
        write_fields(self, out);
        true
    }
}

fn read_fields(message: &mut dyn Fields, value: &Value) -> Result<(), String> {
    let Some(object) = value.as_object() else { return empty_table(value, "an object") };
    let mut result = Ok(());
    message.visit_mut(&mut |Field { name, words }, field| {
        let given = object.iter().find(|(key, it)| !it.is_null() && letters(key).eq(letters(name)));
        if let Some(Err(fault)) = given.map(|(_, value)| field.read(value, words)) {
            result = Err(format!("{name}: {fault}"));
        }
    });
    result
}

/// What `range_end` and `rangeEnd` have in common.
fn letters(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase())
}

/// Lua clients cannot tell an empty list from an empty object.
fn empty_table(value: &Value, wanted: &str) -> Result<(), String> {
    let length = value.as_array().map(Vec::len).or(value.as_object().map(|it| it.len()));
    if length == Some(0) { Ok(()) } else { Err(format!("must be {wanted}")) }
}

fn write_fields(message: &dyn Fields, out: &mut String) {
    out.push('{');
    let first = out.len();
    message.visit(&mut |Field { name, words }, field| {
        let start = out.len();
        out.extend([if start == first { "\"" } else { ",\"" }, name, "\":"]);
        if !field.write(out, words) {
            out.truncate(start);
        }
    });
    out.push('}');
}

impl<T: Json + Default> Json for Option<T> {
    fn read(&mut self, value: &Value, words: Words) -> Result<(), String> {
        self.insert(T::default()).read(value, words)
    }

    fn write(&self, out: &mut String, words: Words) -> bool {
        self.as_ref().is_some_and(|it| it.write(out, words))
    }
}

impl<T: Json + Default> Json for Vec<T> {
    fn read(&mut self, value: &Value, words: Words) -> Result<(), String> {
        let Some(values) = value.as_array() else { return empty_table(value, "a list") };
        values.iter().try_for_each(|value| self.push_mut(T::default()).read(value, words))
    }

    fn write(&self, out: &mut String, words: Words) -> bool {
        out.push('[');
        for (place, element) in self.iter().enumerate() {
            out.extend((place > 0).then_some(','));
            element.write(out, words);
        }
        out.push(']');
        !self.is_empty()
    }
}

impl Json for u32 {
    fn read(&mut self, value: &Value, words: Words) -> Result<(), String> {
        let mut wide = 0_u64;
        wide.read(value, words)?;
        *self = wide.try_into().or(Err("must be an integer of 32 bits"))?;
        Ok(())
    }

    fn write(&self, out: &mut String, _: Words) -> bool {
        _ = write!(out, "{self}");
        *self != 0
    }
}

impl Json for Bytes {
    fn read(&mut self, value: &Value, _: Words) -> Result<(), String> {
        const FAULT: &str = "must be a string in base64";
        // The program `base64` breaks its lines.
        let text = value.as_str().ok_or(FAULT)?.replace(['\r', '\n'], "");
        let text = text.trim_end_matches('=');
        let bytes = STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text));
        *self = bytes.map_err(|_| FAULT)?.into();
        Ok(())
    }

    fn write(&self, out: &mut String, _: Words) -> bool {
        out.push('"');
        STANDARD.encode_string(self, out);
        out.push('"');
        !self.is_empty()
    }
}

impl Json for String {
    fn read(&mut self, value: &Value, _: Words) -> Result<(), String> {
        value.as_str().ok_or("must be a string")?.clone_into(self);
        Ok(())
    }

    fn write(&self, out: &mut String, _: Words) -> bool {
        _ = write!(out, "{}", Value::from(self.as_str()));
        !self.is_empty()
    }
}

impl Json for bool {
    fn read(&mut self, value: &Value, _: Words) -> Result<(), String> {
        let spelled = || value.as_str()?.parse().ok();
        *self = value.as_bool().or_else(spelled).ok_or("must be true or false")?;
        Ok(())
    }

    fn write(&self, out: &mut String, _: Words) -> bool {
        _ = write!(out, "{self}");
        *self
    }
}

impl Json for i64 {
    fn read(&mut self, value: &Value, _: Words) -> Result<(), String> {
        integer(value).map(|number| *self = number)
    }

    fn write(&self, out: &mut String, _: Words) -> bool {
        out.extend(["\"", itoa::Buffer::new().format(*self), "\""]);
        *self != 0
    }
}

impl Json for u64 {
    fn read(&mut self, value: &Value, _: Words) -> Result<(), String> {
        integer(value).map(|number| *self = number)
    }

    fn write(&self, out: &mut String, _: Words) -> bool {
        out.extend(["\"", itoa::Buffer::new().format(*self), "\""]);
        *self != 0
    }
}

/// An enumeration.
impl Json for i32 {
    fn read(&mut self, value: &Value, words: Words) -> Result<(), String> {
        let given = value.as_str().unwrap_or_default();
        let named = (0..).zip(words).find(|(_, word)| word.eq_ignore_ascii_case(given));
        let number = named.map(|(number, _)| number).or_else(|| integer(value).ok());
        *self = number.ok_or_else(|| format!("must be one of {}", words.join(", ")))?;
        Ok(())
    }

    fn write(&self, out: &mut String, words: Words) -> bool {
        match super::word(words, *self) {
            Some(word) => out.extend(["\"", word, "\""]),
            None => out.push_str(itoa::Buffer::new().format(*self)),
        }
        *self != 0
    }
}

/// A number such as `30.0` is accepted, unless it is so long that a client may have rounded it.
fn integer<T: std::str::FromStr>(value: &Value) -> Result<T, String> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let whole = text.strip_suffix(".0").filter(|digits| digits.len() < 15).unwrap_or(&text);
    whole.parse().map_err(|_| "must be an integer of 64 bits".to_owned())
}
