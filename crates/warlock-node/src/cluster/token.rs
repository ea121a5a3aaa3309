//! The text of a join token, and what `cluster.token_file` may hold (A11).
//!
//! ```text
//! warlock-join-1.SECRET.PIN[.PIN]        (64 hexadecimal digits each)
//! ```
//!
//! A pin is the fingerprint of a certificate authority. There are two during a rotation.

use sha2::{Digest, Sha256};
use warlock_store::access::Fingerprint;
use warlock_wal::Secret;

use crate::cluster::proof::derived;
use crate::limits::TOKEN_FILE_BYTES_MAX;

/// How a join token of any version begins.
const MARK: &str = "warlock-join-";
const VERSION: &str = "1";

/// Lets one data directory join one cluster.
#[derive(Clone, Debug)]
pub struct JoinToken {
    /// What the joining node shows to the cluster.
    pub secret: Secret,
    /// The cluster must first show a certificate that one of these authorities has signed.
    pub pins: Vec<Fingerprint>,
}

/// The content of `cluster.token_file`.
#[derive(Clone, Debug)]
pub enum TokenFile {
    /// A token from `warlock-admin token create`.
    Join(JoinToken),
    /// Derived from the random bytes that all founders share.
    Founding(Secret),
}

/// Why a token file cannot be used. The messages follow its path, and never quote its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// It exceeds [`TOKEN_FILE_BYTES_MAX`].
    #[error("it has more than {TOKEN_FILE_BYTES_MAX} bytes, so it is not a token: check the path")]
    TooLong,
    /// It has no join token, and too few bytes for founders.
    #[error(
        "it holds neither a join token from `warlock-admin token create`, nor at least 32 random \
         bytes for the founders of a cluster"
    )]
    TooShort,
    /// The join token in it is not whole.
    #[error("the join token in it is cut short or changed: copy it again, as one line")]
    Damaged,
    /// It has more than one join token.
    #[error("it holds several join tokens: keep only the one for this node")]
    Several,
    /// The join token in it has another version.
    #[error("the join token in it is from a newer version of Warlock: upgrade this node")]
    Newer,
}

impl JoinToken {
    /// What the state knows of the token with this secret.
    #[must_use]
    pub fn hash(secret: &Secret) -> Fingerprint {
        Sha256::digest(secret.expose()).into()
    }

    /// The line that an operator puts into `cluster.token_file`. It contains the secret.
    #[must_use]
    pub fn expose(&self) -> String {
        let parts = [self.secret.expose()].into_iter().chain(&self.pins).map(hex::encode);
        format!("{MARK}{VERSION}.{}", Vec::from_iter(parts).join("."))
    }

    /// Parses what follows [`MARK`], up to the first character that no token has.
    fn parse(rest: &str) -> Result<Self, TokenError> {
        let end = rest.find(|it: char| !it.is_ascii_alphanumeric() && it != '.');
        let mut parts = rest[..end.unwrap_or(rest.len())].split('.');
        match parts.next() {
            Some(VERSION) => {}
            Some(other) if other.parse::<u8>().is_ok() => return Err(TokenError::Newer),
            _ => return Err(TokenError::Damaged),
        }
        let decode = |part| {
            let mut bytes = [0; Secret::LENGTH];
            hex::decode_to_slice(part, &mut bytes).map(|()| bytes).map_err(|_| TokenError::Damaged)
        };
        match parts.map(decode).collect::<Result<Vec<_>, _>>()?.split_first() {
            Some((secret, pins @ ([_] | [_, _]))) => {
                Ok(Self { secret: Secret::new(*secret), pins: pins.to_vec() })
            }
            _ => Err(TokenError::Damaged),
        }
    }
}

impl TokenFile {
    /// Parses a file. White space makes no difference to a text, and a join token may stand in
    /// quotes or in other text, such as the output of `--json`.
    ///
    /// # Errors
    /// It is neither kind of token.
    pub fn parse(bytes: &[u8]) -> Result<Self, TokenError> {
        if bytes.len() > TOKEN_FILE_BYTES_MAX {
            return Err(TokenError::TooLong);
        }
        let text = String::from_utf8_lossy(bytes);
        let mut tokens = text.split(MARK).skip(1);
        match (tokens.next(), tokens.next()) {
            (Some(_), Some(_)) => return Err(TokenError::Several),
            (Some(rest), None) => return JoinToken::parse(rest).map(Self::Join),
            (None, _) => {}
        }
        // Random bytes are not printable.
        let is_text = bytes.iter().all(|it| it.is_ascii_graphic() || it.is_ascii_whitespace());
        let words = is_text.then(|| text.split_whitespace().collect::<String>());
        let shared = words.as_ref().map_or(bytes, String::as_bytes);
        if shared.len() < Secret::LENGTH {
            return Err(TokenError::TooShort);
        }
        Ok(Self::Founding(Secret::new(derived(b"founders", [shared]))))
    }

    /// Checks what must hold for any content. This is the body of the fuzz target.
    ///
    /// # Panics
    /// If the parser has a fault.
    pub fn check_any(bytes: &[u8]) {
        match Self::parse(bytes) {
            Ok(Self::Join(token)) => {
                let line = token.expose();
                let again = Self::parse(line.as_bytes());
                assert!(matches!(again, Ok(Self::Join(it)) if it.expose() == line));
            }
            Ok(Self::Founding(_)) => {
                assert!((Secret::LENGTH..=TOKEN_FILE_BYTES_MAX).contains(&bytes.len()));
            }
            Err(error) => assert!(!error.to_string().contains(char::is_control)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(pins: u8) -> String {
        let pins = (0..pins).map(|number| [number; 32]).collect();
        JoinToken { secret: Secret::new([0xab; 32]), pins }.expose()
    }

    fn founding(bytes: &[u8]) -> [u8; 32] {
        let Ok(TokenFile::Founding(secret)) = TokenFile::parse(bytes) else { panic!("{bytes:?}") };
        *secret.expose()
    }

    #[test]
    fn a_join_token_is_found_however_it_was_saved() {
        for line in [line(1), line(2)] {
            for saved in [
                line.clone().into_bytes(),
                format!("\u{feff}  {line}\r\n\r\n").into_bytes(),
                format!("# f\u{fc}r n4\n'{line}'\nexpires soon\n").into_bytes(),
                format!(r#"{{"id":"00","token":"{line}"}}"#).into_bytes(),
            ] {
                let Ok(TokenFile::Join(token)) = TokenFile::parse(&saved) else { panic!() };
                assert_eq!(token.expose(), line);
            }
        }
    }

    #[test]
    fn a_broken_join_token_is_never_taken_for_random_bytes() {
        let error = |text: &str| TokenFile::parse(text.as_bytes()).unwrap_err();
        let whole = line(1);
        for length in MARK.len()..whole.len() {
            assert_eq!(error(&whole[..length]), TokenError::Damaged, "{length}");
        }
        assert_eq!(error(&line(3)), TokenError::Damaged);
        assert_eq!(error(&whole.replace("ab", "xy")), TokenError::Damaged);
        assert_eq!(error(&whole.replace("-1.", "-2.")), TokenError::Newer);
        assert_eq!(error(&format!("{whole}\n{whole}\n")), TokenError::Several);
    }

    #[test]
    fn founders_agree_on_a_text_however_it_was_saved_and_on_exact_bytes() {
        let text = "q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA=";
        for saved in [format!("{text}\n"), format!(" {text}\r\n")] {
            assert_eq!(founding(saved.as_bytes()), founding(text.as_bytes()));
        }
        let mut random = [0x80; 32];
        random[31] = b'\n';
        assert_ne!(founding(&random), founding(&[0x80; 32]));
    }

    #[test]
    fn a_file_has_a_least_and_a_greatest_length() {
        let parsed = |length| TokenFile::parse(&[vec![b'a'; length], vec![b'\n']].concat()).err();
        assert_eq!(parsed(31), Some(TokenError::TooShort));
        assert_eq!(parsed(32), None);
        assert_eq!(parsed(TOKEN_FILE_BYTES_MAX - 1), None);
        assert_eq!(parsed(TOKEN_FILE_BYTES_MAX), Some(TokenError::TooLong));
    }

    #[test]
    fn no_cut_or_changed_byte_breaks_the_parser() {
        for whole in [line(2).into_bytes(), vec![0xff; 40]] {
            for place in 0..whole.len() {
                TokenFile::check_any(&whole[..place]);
                for byte in [0, b'.', b'F', 0xd8, 0xff] {
                    let mut changed = whole.clone();
                    changed[place] = byte;
                    TokenFile::check_any(&changed);
                }
            }
        }
    }
}
