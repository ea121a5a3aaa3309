//! Converts replies to Rust types.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

use warlock_resp::Value;

use crate::error::Error;

/// A type that a reply can be read as; see [`Client::query`](crate::Client::query).
///
/// Numbers are also read from strings, as `GET` gives them. Only an `Option` and `()` take nil.
/// `Vec<u8>` is a string of any bytes, every other `Vec` a list.
pub trait FromValue: Sized {
    /// Reads the reply.
    ///
    /// # Errors
    /// [`Error::Mismatch`] if it is something else.
    fn from_value(value: Value) -> Result<Self, Error>;
}

impl FromValue for Value {
    fn from_value(value: Value) -> Result<Self, Error> {
        Ok(value)
    }
}

impl FromValue for () {
    fn from_value(_: Value) -> Result<Self, Error> {
        Ok(())
    }
}

impl FromValue for bool {
    fn from_value(value: Value) -> Result<Self, Error> {
        let is_true = matches!(value, Value::Boolean(true) | Value::Integer(1));
        let is_false = matches!(value, Value::Boolean(false) | Value::Integer(0));
        if is_true || is_false { Ok(is_true) } else { Err(mismatch("true or false")) }
    }
}

impl FromValue for Vec<u8> {
    fn from_value(value: Value) -> Result<Self, Error> {
        match value {
            Value::Bulk(bytes) | Value::Verbatim { text: bytes, .. } => Ok(bytes),
            Value::Simple(text) | Value::BigNumber(text) => Ok(text.into_bytes()),
            Value::Integer(number) => Ok(number.to_string().into_bytes()),
            Value::Double(number) => Ok(number.to_string().into_bytes()),
            Value::Null => Err(Error::Mismatch("the reply is nil: ask for an Option".to_owned())),
            Value::Error(_)
            | Value::Boolean(_)
            | Value::Array(_)
            | Value::Map(_)
            | Value::Set(_)
            | Value::Push(_) => Err(mismatch("a string or a number")),
        }
    }
}

impl FromValue for String {
    fn from_value(value: Value) -> Result<Self, Error> {
        Self::from_utf8(Vec::from_value(value)?).map_err(|_| mismatch("UTF-8"))
    }
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl FromValue for $number {
            fn from_value(value: Value) -> Result<Self, Error> {
                let wanted = concat!("a number that fits ", stringify!($number));
                String::from_value(value)?.parse().map_err(|_| mismatch(wanted))
            }
        }
    )*};
}

numbers!(i32, i64, u32, u64, usize, f64);

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: Value) -> Result<Self, Error> {
        if value == Value::Null { Ok(None) } else { T::from_value(value).map(Some) }
    }
}

impl<T: FromValue> FromValue for Vec<T> {
    fn from_value(value: Value) -> Result<Self, Error> {
        let (Value::Array(items) | Value::Set(items)) = value else {
            return Err(mismatch("a list"));
        };
        items.into_iter().map(T::from_value).collect()
    }
}

impl<A: FromValue, B: FromValue> FromValue for (A, B) {
    fn from_value(value: Value) -> Result<Self, Error> {
        let items = <[Value; 2]>::try_from(Vec::<Value>::from_value(value)?);
        pair(items.map_err(|_| mismatch("a list of two"))?.into())
    }
}

impl<K: FromValue + Ord, V: FromValue> FromValue for BTreeMap<K, V> {
    fn from_value(value: Value) -> Result<Self, Error> {
        let Value::Map(pairs) = value else { return Err(mismatch("a map")) };
        pairs.into_iter().map(pair).collect()
    }
}

impl<K: FromValue + Eq + Hash, V: FromValue> FromValue for HashMap<K, V> {
    fn from_value(value: Value) -> Result<Self, Error> {
        let Value::Map(pairs) = value else { return Err(mismatch("a map")) };
        pairs.into_iter().map(pair).collect()
    }
}

/// The value under `name`, if the reply is a map that has such a value.
pub(crate) fn field<T: FromValue>(reply: &Value, name: &str) -> Option<T> {
    let Value::Map(pairs) = reply else { return None };
    let (_, value) = pairs.iter().find(|(key, _)| *key == Value::Bulk(name.into()))?;
    T::from_value(value.clone()).ok()
}

fn pair<A: FromValue, B: FromValue>((first, second): (Value, Value)) -> Result<(A, B), Error> {
    Ok((A::from_value(first)?, B::from_value(second)?))
}

/// The reply itself can be a secret, and is not shown.
pub(crate) fn mismatch(wanted: &str) -> Error {
    Error::Mismatch(format!("the reply is not {wanted}"))
}

/// A map in a reply. Later releases may add to it.
pub(super) struct Fields(pub(crate) BTreeMap<String, Value>);

impl Fields {
    pub(crate) fn take<T: FromValue>(&mut self, name: &str) -> Result<T, Error> {
        T::from_value(self.0.remove(name).ok_or_else(|| mismatch(&format!("a map with {name}")))?)
    }
}

#[cfg(test)]
mod tests {
    use super::{BTreeMap, FromValue, Value};

    fn bulk(text: &str) -> Value {
        Value::Bulk(text.into())
    }

    #[test]
    fn numbers_are_read_from_strings_and_must_fit() {
        assert_eq!(u64::from_value(bulk("17")), Ok(17));
        assert_eq!(f64::from_value(Value::Double(1.5)), Ok(1.5));
        assert!(u64::from_value(Value::Integer(-1)).is_err());
        assert!(i64::from_value(bulk("1.5")).is_err());
    }

    #[test]
    fn nil_is_no_empty_string() {
        assert!(String::from_value(Value::Null).is_err());
        assert_eq!(Option::<String>::from_value(Value::Null), Ok(None));
    }

    #[test]
    fn lists_and_maps_are_read_element_by_element() {
        let list = Value::Array(vec![bulk("1"), Value::Null]);
        assert_eq!(FromValue::from_value(list.clone()), Ok(vec![Some(1), None]));
        assert_eq!(FromValue::from_value(list), Ok((1, None::<String>)));
        let map = Value::Map(vec![(bulk("a"), Value::Integer(1))]);
        assert_eq!(FromValue::from_value(map), Ok(BTreeMap::from([("a".to_owned(), true)])));
    }
}
