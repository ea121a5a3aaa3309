//! Decodes strings, lists, sets, sorted sets and hashes in all their encodings.

use super::packed::{Packed, Packing};
use super::{Reader, bitmap, parse};
use crate::format::tag;
use crate::{Error, Event, Score, ValueType};

/// Marks a quicklist node that holds one large element instead of a listpack.
const PLAIN_NODE: u64 = 1;

impl<E: From<Error>> Reader<'_, '_, E> {
    /// The type of a value with this tag; `None` if it can be neither decoded nor skipped.
    pub(super) const fn value_type(&self, tag: u8) -> Option<ValueType> {
        Some(match tag {
            tag::PATH_HASH if self.is_valkey => ValueType::Unsupported,
            tag::HASH_LISTPACK_WITH_DATES.. if self.is_valkey => return None,
            tag::STRING | tag::BITMAP => ValueType::String,
            tag::LIST | tag::LIST_ZIPLIST | tag::LIST_QUICKLIST | tag::LIST_QUICKLIST_2 => {
                ValueType::List
            }
            tag::SET | tag::SET_INTSET | tag::SET_LISTPACK => ValueType::Set,
            tag::SORTED_SET | tag::SORTED_SET_AS_TEXT => ValueType::SortedSet,
            tag::SORTED_SET_ZIPLIST | tag::SORTED_SET_LISTPACK => ValueType::SortedSet,
            tag::HASH | tag::HASH_ZIPMAP | tag::HASH_ZIPLIST | tag::HASH_LISTPACK => {
                ValueType::Hash
            }
            tag::HASH_WITH_DATES..=tag::HASH_LISTPACK_EXPIRING => ValueType::Hash,
            tag::TEMPLATE_LISTPACK..=tag::TEMPLATE_SHARED => ValueType::Hash,
            tag::STREAM | tag::STREAM_2 | tag::STREAM_3 | tag::STREAM_4 | tag::STREAM_5 => {
                ValueType::Stream
            }
            tag::MODULE | tag::ARRAY | tag::RATE_LIMITER => ValueType::Unsupported,
            tag::SET_LISTPACK_EXPIRING | tag::SET_EXPIRING => ValueType::Unsupported,
            // Only its module can find the end of a value with tag 6, and tag 8 was never used.
            _ => return None,
        })
    }

    /// Decodes a value of the type that [`value_type`](Self::value_type) returned for `tag`.
    pub(super) fn value(&mut self, tag: u8, value_type: ValueType) -> Result<(), E> {
        self.emit(Event::Begin(value_type))?;
        match value_type {
            ValueType::String if tag == tag::BITMAP => self.bitmap()?,
            ValueType::String => self.plain(|string| Event::String(string))?,
            ValueType::List => self.list(tag)?,
            ValueType::Set => self.set(tag)?,
            ValueType::SortedSet => self.sorted_set(tag)?,
            ValueType::Hash => self.hash(tag)?,
            ValueType::Stream => self.stream(tag)?,
            ValueType::Unsupported => self.skip_value(tag)?,
        }
        if self.input.has_skipped() {
            self.emit(Event::TooLong)?;
        }
        self.emit(Event::End)
    }

    /// Reads a count, and calls `each` that many times.
    pub(super) fn repeat(
        &mut self,
        mut each: impl FnMut(&mut Self) -> Result<(), E>,
    ) -> Result<(), E> {
        (0..self.input.number()?).try_for_each(|_| each(self))
    }

    /// Reads a packed string, and calls `each` until it has taken all elements.
    pub(super) fn unpack(
        &mut self,
        packing: Packing,
        mut each: impl FnMut(&mut Self, &mut Packed<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let bytes = self.input.string()?;
        if self.input.has_skipped() {
            return Ok(());
        }
        let mut packed = Packed::new(packing, &bytes, self.input.mode())?;
        while !packed.is_at_end() {
            each(self, &mut packed)?;
        }
        Ok(())
    }

    /// Reads a string, and emits it as `event`.
    fn plain(&mut self, event: fn(&[u8]) -> Event<'_>) -> Result<(), E> {
        let string = self.input.string()?;
        self.emit_content(event(&string))
    }

    /// Reads a packed string, and emits each element as `event`.
    fn packed(&mut self, packing: Packing, event: fn(&[u8]) -> Event<'_>) -> Result<(), E> {
        self.unpack(packing, |reader, packed| reader.emit(event(&packed.element()?)))
    }

    /// Reads a compressed bitmap of Redis, and emits the string that has the same bits.
    fn bitmap(&mut self) -> Result<(), E> {
        let (length, compressed) = (self.input.number()?, self.input.string()?);
        let Some(length) = self.input.admit_expansion(length)? else { return Ok(()) };
        if self.input.has_skipped() {
            return Ok(());
        }
        let string = bitmap::expand(&compressed, length);
        self.emit(Event::String(&string.ok_or(Error::Damaged("a bitmap is malformed"))?))
    }

    fn list(&mut self, tag: u8) -> Result<(), E> {
        let element: fn(&[u8]) -> Event<'_> = |element| Event::ListElement(element);
        match tag {
            tag::LIST => self.repeat(|reader| reader.plain(element)),
            tag::LIST_ZIPLIST => self.packed(Packing::Ziplist, element),
            // Strict mode charges all nodes before the elements of any.
            tag::LIST_QUICKLIST if self.input.mode().is_strict() => {
                for node in self.input.strings()? {
                    let mut packed = Packed::new(Packing::Ziplist, &node, self.input.mode())?;
                    while !packed.is_at_end() {
                        self.emit(element(&packed.element()?))?;
                    }
                }
                Ok(())
            }
            tag::LIST_QUICKLIST => self.repeat(|reader| reader.packed(Packing::Ziplist, element)),
            _ => self.repeat(|reader| match reader.input.number()? {
                PLAIN_NODE => reader.plain(element),
                _ => reader.packed(Packing::Listpack, element),
            }),
        }
    }

    fn set(&mut self, tag: u8) -> Result<(), E> {
        let member: fn(&[u8]) -> Event<'_> = |member| Event::SetMember(member);
        match tag {
            tag::SET => self.repeat(|reader| reader.plain(member)),
            tag::SET_INTSET => self.packed(Packing::Intset, member),
            _ => self.packed(Packing::Listpack, member),
        }
    }

    fn sorted_set(&mut self, tag: u8) -> Result<(), E> {
        let packing = match tag {
            tag::SORTED_SET_ZIPLIST => Packing::Ziplist,
            tag::SORTED_SET_LISTPACK => Packing::Listpack,
            _ => return self.repeat(|reader| reader.scored_member(tag)),
        };
        self.unpack(packing, |reader, packed| {
            let (member, score) = (&packed.element()?, &packed.element()?);
            reader.emit(Event::ScoredMember { member, score: Score::Text(score) })
        })
    }

    fn scored_member(&mut self, tag: u8) -> Result<(), E> {
        let text: Vec<u8>;
        let member = self.input.string()?;
        let score = match tag {
            tag::SORTED_SET => Score::Binary(f64::from_le_bytes(self.input.array()?)),
            _ => match self.input.byte()? {
                255 => Score::Binary(f64::NEG_INFINITY),
                254 => Score::Binary(f64::INFINITY),
                253 if self.input.mode().is_strict() => Err(Error::Damaged("a score is NaN"))?,
                253 => Score::Text(b"nan"),
                length => {
                    text = (0..length).map(|_| self.input.byte()).collect::<Result<_, _>>()?;
                    Score::Text(&text)
                }
            },
        };
        self.emit_content(Event::ScoredMember { member: &member, score })
    }

    fn hash(&mut self, tag: u8) -> Result<(), E> {
        let packing = match tag {
            tag::HASH_ZIPMAP => Packing::Zipmap,
            tag::HASH_ZIPLIST => Packing::Ziplist,
            tag::HASH_LISTPACK => Packing::Listpack,
            tag::HASH_LISTPACK_WITH_DATES | tag::HASH_LISTPACK_EXPIRING => {
                return self.expiring_packed_hash(tag);
            }
            tag::TEMPLATE_LISTPACK.. => return self.templated_hash(tag),
            _ => return self.plain_hash(tag),
        };
        self.unpack(packing, |reader, it| reader.field(&it.element()?, &it.element()?, None))
    }

    /// Redis puts a deadline before its field, as 1 more than its distance from the earliest one.
    /// Valkey puts it after the value.
    fn plain_hash(&mut self, tag: u8) -> Result<(), E> {
        let (mode, expires) = (self.input.mode(), tag != tag::HASH);
        let earliest = if tag == tag::HASH_EXPIRING { self.input.time_ms()? } else { 1 };
        let count = self.input.number()?;
        mode.require(expires || count.checked_mul(2).is_some(), "a hash has too many fields")?;
        for _ in 0..count {
            let offset = if expires && !self.is_valkey { self.input.number()? } else { 0 };
            mode.require(earliest.checked_add(offset).is_some(), "a deadline overflows")?;
            let (field, value) = (self.input.string()?, self.input.string()?);
            let deadline_ms = match expires && self.is_valkey {
                true => Some(self.input.time_ms()?).filter(|ms| *ms != u64::MAX),
                false => offset.checked_sub(1).map(|distance| earliest.saturating_add(distance)),
            };
            self.field(&field, &value, deadline_ms)?;
        }
        Ok(())
    }

    /// A listpack of fields, values and deadlines; 0 is no deadline.
    fn expiring_packed_hash(&mut self, tag: u8) -> Result<(), E> {
        if tag == tag::HASH_LISTPACK_EXPIRING {
            self.input.time_ms()?;
        }
        self.unpack(Packing::Listpack, |reader, packed| {
            let (field, value, text) = (packed.element()?, packed.element()?, packed.element()?);
            reader.input.mode().require(!text.starts_with(b"-"), "a deadline is negative")?;
            let ms: i64 = parse(&text).ok_or(Error::Damaged("a deadline is not a number"))?;
            reader.field(&field, &value, u64::try_from(ms).ok().filter(|ms| *ms > 0))
        })
    }

    /// A hash of Redis 8 whose values are stored apart from its field names, which may be shared.
    fn templated_hash(&mut self, tag: u8) -> Result<(), E> {
        let fields = match tag {
            tag::TEMPLATE_LISTPACK_SHARED => None,
            tag::TEMPLATE_SHARED => self.templates.get(&self.input.number()?).cloned(),
            _ if self.input.number()? == 0 => Some(self.listpack_elements()?),
            _ => Some(self.input.strings()?),
        };
        let (fields, values) = if matches!(tag, tag::TEMPLATE | tag::TEMPLATE_SHARED) {
            let values = fields.iter().flatten().map(|_| self.input.string());
            let values = values.collect::<Result<Vec<_>, _>>()?;
            (fields, values)
        } else {
            let mut values = self.listpack_elements()?.into_iter();
            let id = values.next().and_then(|id| parse(&id));
            (fields.or_else(|| self.templates.get(&id?).cloned()), values.collect())
        };
        let fields = fields.filter(|fields| fields.len() == values.len());
        let fields = fields.ok_or(Error::Damaged("a hash does not fit its template"))?;
        fields.iter().zip(&values).try_for_each(|(field, value)| self.field(field, value, None))
    }

    fn field(&mut self, field: &[u8], value: &[u8], deadline_ms: Option<u64>) -> Result<(), E> {
        self.emit_content(Event::HashField { field, value, deadline_ms })
    }

    fn listpack_elements(&mut self) -> Result<Vec<Vec<u8>>, E> {
        let mut elements = Vec::new();
        self.unpack(Packing::Listpack, |_, packed| {
            elements.push(packed.element()?.into_owned());
            Ok(())
        })?;
        Ok(elements)
    }

    /// Skips a value of a type that Warlock lacks.
    fn skip_value(&mut self, tag: u8) -> Result<(), Error> {
        match tag {
            tag::ARRAY => return self.skip_array(),
            tag::RATE_LIMITER => self.input.skip_numbers(1)?,
            // Both sets begin with their earliest deadline.
            tag::SET_LISTPACK_EXPIRING => _ = (self.input.time_ms()?, self.input.string()?),
            tag::SET_EXPIRING => {
                self.input.time_ms()?;
                for _ in 0..self.input.number()? {
                    _ = (self.input.number()?, self.input.string()?);
                }
            }
            // Each path has fields with values.
            tag::PATH_HASH => {
                for _ in 0..self.input.number()? {
                    self.input.string()?;
                    for _ in 0..self.input.number()? {
                        _ = (self.input.string()?, self.input.string()?);
                    }
                }
            }
            _ => {
                self.input.skip_numbers(1)?;
                self.skip_module_data()?;
            }
        }
        Ok(())
    }

    /// Skips an array of Redis 8: each element has an index, a type, and a string or a number.
    fn skip_array(&mut self) -> Result<(), Error> {
        let count = self.input.number()?;
        if self.input.number()? == 1 {
            self.input.skip_numbers(1)?;
        }
        for _ in 0..count {
            self.input.skip_numbers(1)?;
            match self.input.number()? {
                1 | 2 => self.input.skip(8)?,
                _ => drop(self.input.string()?),
            }
        }
        Ok(())
    }
}
