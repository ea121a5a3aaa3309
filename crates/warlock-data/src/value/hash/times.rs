//! When the fields of a packed hash expire. This form exists from feature version 3 on.
//!
//! ```text
//! | 128, 0 | length of the times | times, packed | fields and values, packed |
//! ```
//!
//! The first two bytes are no valid length, so no other packed hash begins with them. The times are
//! the elements that the index by time would have, in the same order.

use std::borrow::Cow;

use super::{element, parts};
use crate::value::{Value, packed};

pub(crate) const MARK: &[u8] = &[0x80, 0];
/// Each access to a field reads all times.
const BYTES_MAX: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct Times<'a>(Cow<'a, [u8]>);

impl<'a> Times<'a> {
    /// Takes the times out of a value, which leaves its fields.
    #[inline]
    pub(super) fn take(value: &mut Value<'a>) -> Self {
        match value {
            Value::Packed(bytes) if bytes.starts_with(MARK) => Self::split_off(bytes),
            Value::Packed(_) | Value::Trees(_) => Self::default(),
        }
    }

    fn split_off(bytes: &mut Cow<'a, [u8]>) -> Self {
        let (times, fields) = packed::element(&bytes[MARK.len()..]).unwrap_or_default();
        let end = bytes.len() - fields.len();
        let range = end - times.len()..end;
        match bytes {
            Cow::Borrowed(all) => Self(std::mem::replace(all, &all[end..])[range].into()),
            Cow::Owned(all) => Self(all.drain(..end).as_slice()[range].to_vec().into()),
        }
    }

    /// The value with these times and fields.
    #[inline]
    pub(super) fn join(self, fields: Value<'a>) -> Value<'a> {
        if self.is_empty() {
            return fields;
        }
        let Value::Packed(mut all) = fields else { unreachable!("trees have indexes instead") };
        let front = packed::resize(all.to_mut(), 0..0, MARK.len() + packed::length(&self.0));
        front[..MARK.len()].copy_from_slice(MARK);
        packed::write(Some(&self.0), &mut front[MARK.len()..]);
        Value::Packed(all)
    }

    /// Gives a field this time, or none.
    pub(super) fn set(&mut self, field: &[u8], ms: Option<u64>) {
        let new = ms.map(|ms| element(ms, field));
        let mut all = Vec::from_iter(packed::elements(&self.0).filter(|it| parts(it).1 != field));
        if let Some(new) = new.as_deref() {
            all.insert(all.partition_point(|other| *other < new), new);
        }
        let mut bytes = Vec::with_capacity(BYTES_MAX);
        all.iter().for_each(|element| packed::append(element, &mut bytes));
        self.0 = bytes.into();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether they belong in indexes.
    pub(super) fn is_long(&self) -> bool {
        self.0.len() > BYTES_MAX
    }

    /// Each time with its field, the earliest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &[u8])> {
        packed::elements(&self.0).map(parts)
    }
}
