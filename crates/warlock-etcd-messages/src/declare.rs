//! The macro that derives both encodings of a message from one list of its fields.

/// Declares messages. A field is `TAG NAME: KIND`, and `as "TEXT"` gives it another name in JSON.
///
/// The members of a `oneof` are declared as ordinary fields, which is the same on the wire.
macro_rules! messages {
    ($($name:ident { $($tag:tt $field:ident $(as $json:literal)?: $kind:tt),* $(,)? })*) => {$(
        messages!(@fields $name [] $($tag $field $kind)*);

        impl $crate::json::Fields for $name {
            fn visit(&self, _visit: &mut dyn FnMut(Field, &dyn Json)) {
                $(_visit(messages!(@field $field $kind $($json)?), &self.$field);)*
            }

            fn visit_mut(&mut self, _visit: &mut dyn FnMut(Field, &mut dyn Json)) {
                $(_visit(messages!(@field $field $kind $($json)?), &mut self.$field);)*
            }
        }
    )*};

    (@field $field:ident $kind:tt) => { messages!(@field $field $kind stringify!($field)) };
    (@field $field:ident (enum $all:ident) $name:expr) => { Field { name: $name, words: $all } };
    (@field $field:ident [enum $all:ident] $name:expr) => { Field { name: $name, words: $all } };
    (@field $field:ident $kind:tt $name:expr) => { Field { name: $name, words: &[] } };

    (@fields $name:ident [$(($tag:tt $field:ident [$($type:tt)*] $($prost:tt)*))*]) => {
        #[derive(Clone, PartialEq, Eq, prost::Message)]
        pub struct $name {
            $(#[prost($($prost)*, tag = $tag)] pub $field: $($type)*,)*
        }
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident bytes $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [Bytes] bytes = "bytes")] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident string $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [String] string)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident int64 $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [i64] int64)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident uint64 $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [u64] uint64)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident uint32 $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [u32] uint32)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident bool $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [bool] bool)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident (enum $w:ident) $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [i32] int32)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident [enum $w:ident] $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [Vec<i32>] int32, repeated)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident [bytes] $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [Vec<Bytes>] bytes = "bytes", repeated)]
            $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident [string] $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [Vec<String>] string, repeated)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident [$of:ident] $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [Vec<$of>] message, repeated)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident (box $of:ident) $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [Option<Box<$of>>] message)] $($rest)*);
    };
    (@fields $name:ident [$($done:tt)*] $tag:tt $field:ident $of:ident $($rest:tt)*) => {
        messages!(@fields $name [$($done)* ($tag $field [Option<$of>] message)] $($rest)*);
    };
}

pub(super) use messages;
