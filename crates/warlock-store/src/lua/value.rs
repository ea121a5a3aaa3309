//! What a variable holds.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

/// The place of an object among those of its type.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Id(u32);

impl Id {
    pub(super) fn at(place: usize) -> Self {
        Self(u32::try_from(place).expect("memory ends before the numbers do"))
    }

    pub(super) const fn place(self) -> usize {
        self.0 as usize
    }
}

/// A value of Lua. Two strings may be equal though their ids are not.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub(super) enum Value {
    #[default]
    Nil,
    Boolean(bool),
    Number(f64),
    String(Id),
    Table(Id),
    Function(Id),
    Thread(Id),
    /// `cjson.null`
    Null,
    /// Where a local variable is once a closure has captured it. Scripts never see that.
    Cell(Id),
}

impl Value {
    pub(super) const fn count(count: usize) -> Self {
        Self::Number(count as f64)
    }

    pub(super) const fn is_nil(self) -> bool {
        matches!(self, Self::Nil)
    }

    pub(super) const fn is_true(self) -> bool {
        !matches!(self, Self::Nil | Self::Boolean(false))
    }

    /// As `type` says it.
    pub(super) const fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Function(_) => "function",
            Self::Thread(_) => "thread",
            Self::Null | Self::Cell(_) => "userdata",
        }
    }

    /// As `tostring` says it, of what is neither a number nor a string.
    pub(super) fn describe(self) -> String {
        match self {
            Self::Boolean(boolean) => boolean.to_string(),
            Self::Table(id) | Self::Function(id) | Self::Thread(id) => {
                format!("{}: {:#010x}", self.type_name(), id.0)
            }
            Self::Null => "userdata: (nil)".to_owned(),
            Self::Nil | Self::Number(_) | Self::String(_) | Self::Cell(_) => {
                self.type_name().to_owned()
            }
        }
    }
}

/// The bytes of a string, with their hash.
#[derive(Clone, Default, Debug)]
pub(super) struct Text {
    pub(super) bytes: Arc<[u8]>,
    pub(super) hash: u64,
}

impl Text {
    pub(super) fn new(bytes: &[u8]) -> Self {
        Self { bytes: bytes.into(), hash: xxh3_64(bytes) }
    }
}
