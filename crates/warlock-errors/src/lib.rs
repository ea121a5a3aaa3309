//! Internal crate of Warlock: its Rust interface may change in any release. The codes may not.
//!
//! The catalogue of Warlock's own errors. Each [`ErrorCode`] and each exit status ([`AdminExit`],
//! [`DaemonExit`]) is declared once, with its cause and its remedy, and `docs/reference/errors.md`
//! is generated from the declarations. Programs decide by code, never by the text of a message:
//! [`ErrorCode::of_reply`] finds the code of an error reply.
#![no_std]

/// Declares an enum from rows that are grouped under topics. The doc comment of a row is its cause.
/// The optional `see` names a page of the manual, relative to `docs/`.
macro_rules! catalogue {
    ($(#[$meta:meta])* $name:ident: $code:ty, $($topic:literal {$(
        $(#[doc = $cause:literal])+
        $variant:ident = $value:literal => $remedy:literal $(see $page:literal)?,
    )+})+) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($($(#[doc = $cause])+ $variant,)+)+
        }

        impl $name {
            /// Every variant with its entry, in the order of declaration.
            pub const ALL: &[(Self, $crate::Entry<$code>)] = &[$($((Self::$variant, $crate::Entry {
                code: $value,
                topic: $topic,
                cause: concat!($($cause),+).trim_ascii(),
                remedy: $remedy,
                pages: &[$($page)?],
            }),)+)+];

            /// The stable code.
            #[must_use]
            pub const fn code(self) -> $code {
                Self::ALL[self as usize].1.code
            }

            /// What to do about it, in full sentences.
            #[must_use]
            pub const fn remedy(self) -> &'static str {
                Self::ALL[self as usize].1.remedy
            }
        }
    };
}

mod codes;
mod effects;
mod exits;
mod http;
mod once;
mod reply;
pub mod texts;

pub use codes::ErrorCode;
pub use effects::{is_raised_by_script, is_refusal, is_refusal_of_script, reason_for_abort};
pub use exits::{AdminExit, DaemonExit};
pub use http::HttpError;
pub use once::{REPLY_DROPPED, SESSION_ENDED, expected_serial, is_final_unknown};
pub use reply::{Phrase, split_reply};

/// What the catalogue records about an error or an exit status.
#[derive(Debug)]
pub struct Entry<Code> {
    /// Never changes once it is released.
    pub code: Code,
    /// The heading under which the reference lists it.
    pub topic: &'static str,
    /// Why it happens.
    pub cause: &'static str,
    /// What to do about it.
    pub remedy: &'static str,
    /// Further reading, relative to `docs/`.
    pub pages: &'static [&'static str],
}
