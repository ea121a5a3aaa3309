//! Join tokens (A11). The state has only their hashes, so no log or backup admits a node.

use wincode::{SchemaRead, SchemaWrite};

use super::Fingerprint;
use crate::base::limits::JOIN_TOKENS;

/// The join tokens of a cluster, oldest first.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Tokens {
    tokens: Vec<Token>,
}

/// What the cluster knows of one token.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Token {
    /// The SHA-256 of its secret.
    pub hash: Fingerprint,
    /// The log's date at which it expires, in microseconds since the Unix epoch.
    pub expires_us: u64,
    /// The incarnation of the one data directory that it admits, once one has shown it.
    pub directory: Option<u128>,
    /// That directory has become a member. If it is removed, the token does not add it again.
    pub is_spent: bool,
    /// How many more directories it admits. Each of them gets an entry of its own.
    pub uses_left: u16,
}

/// A change of [`Tokens`]. The order of the variants is part of the log format.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub enum TokenChange {
    /// Adds a token.
    Create {
        /// The SHA-256 of its secret.
        hash: Fingerprint,
        /// For how many seconds it is valid.
        ttl_s: u64,
        /// How many data directories it admits.
        uses: u16,
    },
    /// Removes the token with this [id](Token::id).
    Revoke(String),
    /// Binds a token to a data directory. Ignored unless it is valid and unused.
    Claim {
        /// Which token.
        hash: Fingerprint,
        /// The incarnation of the directory.
        directory: u128,
    },
    /// Records that a directory has become a member with its token.
    Spend {
        /// Which token.
        hash: Fingerprint,
        /// The incarnation of the directory.
        directory: u128,
    },
    /// Removes all tokens.
    Clear,
}

impl Tokens {
    /// Applies a change at the log's date. With `are_uses_free`, a token admits a directory also
    /// while there is no place for another token.
    ///
    /// # Errors
    /// The reply, if there are too many tokens or none with the id.
    pub fn apply(
        &mut self,
        change: TokenChange,
        date_us: u64,
        are_uses_free: bool,
    ) -> Result<(), String> {
        match change {
            TokenChange::Create { hash, ttl_s, uses: uses_left } => {
                self.make_room(date_us)?;
                let expires_us = date_us.saturating_add(ttl_s.saturating_mul(1_000_000));
                let (directory, is_spent) = (None, false);
                self.tokens.push(Token { hash, expires_us, directory, is_spent, uses_left });
            }
            TokenChange::Revoke(id) => {
                let revoked = self.tokens.extract_if(.., |it| Token::id(&it.hash) == id);
                revoked.last().ok_or(NO_SUCH_TOKEN)?;
            }
            TokenChange::Claim { hash, directory } => {
                self.claim(&hash, directory, date_us, are_uses_free)?;
            }
            TokenChange::Spend { hash, directory } => {
                let is_it = |it: &&mut Token| (it.hash, it.directory) == (hash, Some(directory));
                self.tokens.iter_mut().filter(is_it).for_each(|it| it.is_spent = true);
            }
            TokenChange::Clear => self.tokens.clear(),
        }
        Ok(())
    }

    /// The token with this hash as it concerns a directory: its own entry, or else one that is
    /// unused, or else that of another directory.
    #[must_use]
    pub fn find(&self, hash: &Fingerprint, directory: u128) -> Option<&Token> {
        let entries = self.iter().filter(|it| it.hash == *hash);
        entries.min_by_key(|it| (it.directory != Some(directory), it.directory.is_some()))
    }

    /// All tokens, also used and expired ones.
    pub fn iter(&self) -> impl Iterator<Item = &Token> {
        self.tokens.iter()
    }

    /// Used and expired tokens stay until their place is needed, so that a refusal can say why.
    fn make_room(&mut self, date_us: u64) -> Result<(), String> {
        let full = || {
            format!(
                "ERR there are {JOIN_TOKENS} valid join tokens already: revoke one with \
                 `warlock-admin token revoke`"
            )
        };
        while self.tokens.len() >= JOIN_TOKENS {
            let over = self.tokens.iter().position(|it| it.is_spent || it.is_expired(date_us));
            self.tokens.remove(over.ok_or_else(full)?);
        }
        Ok(())
    }

    fn claim(
        &mut self,
        hash: &Fingerprint,
        directory: u128,
        date_us: u64,
        is_free: bool,
    ) -> Result<(), String> {
        let is_open = |it: &&Token| it.directory.is_none() && !it.is_expired(date_us);
        let Some(open) = self.find(hash, directory).filter(is_open).cloned() else { return Ok(()) };
        if open.uses_left > 1 {
            self.make_room(date_us).or_else(|full| if is_free { Ok(()) } else { Err(full) })?;
            let mut rest = open.clone();
            rest.uses_left -= 1;
            self.tokens.push(rest);
        }
        let claimed = self.tokens.iter_mut().find(|it| **it == open).expect("it is not over");
        (claimed.directory, claimed.uses_left) = (Some(directory), 0);
        Ok(())
    }
}

impl Token {
    /// The public name of the token with this hash: 12 hexadecimal digits.
    #[must_use]
    pub fn id(hash: &Fingerprint) -> String {
        format!("{:012x}", hash[..6].iter().fold(0, |bits, &byte| bits << 8 | u64::from(byte)))
    }

    /// Whether it has expired at this date of the log.
    #[must_use]
    pub const fn is_expired(&self, date_us: u64) -> bool {
        date_us >= self.expires_us
    }
}

const NO_SUCH_TOKEN: &str = "ERR no join token has this id: see `warlock-admin token list`";

#[cfg(test)]
mod tests {
    use super::TokenChange::*;
    use super::*;

    const SECOND: u64 = 1_000_000;

    fn create(number: usize) -> TokenChange {
        Create { hash: [u8::try_from(number).unwrap(); 32], ttl_s: 10, uses: 1 }
    }

    #[test]
    fn the_first_claim_in_time_binds_a_token() {
        let mut tokens = Tokens::default();
        for number in [1, 2] {
            tokens.apply(create(number), SECOND, true).unwrap();
        }
        tokens.apply(Spend { hash: [1; 32], directory: 7 }, SECOND, true).unwrap();
        for directory in [7, 8] {
            tokens.apply(Claim { hash: [1; 32], directory }, 11 * SECOND - 1, true).unwrap();
            tokens.apply(Claim { hash: [2; 32], directory }, 11 * SECOND, true).unwrap();
        }
        let uses = Vec::from_iter(tokens.iter().map(|it| (it.directory, it.is_spent)));
        assert_eq!(uses, [(Some(7), false), (None, false)]);
    }

    #[test]
    fn a_token_admits_as_many_directories_as_it_has_uses() {
        let (mut tokens, hash) = (Tokens::default(), [10; 32]);
        tokens.apply(Create { hash, ttl_s: 10, uses: 2 }, 0, true).unwrap();
        for directory in [7, 7, 8, 9] {
            tokens.apply(Claim { hash, directory }, 0, true).unwrap();
        }
        tokens.apply(Spend { hash, directory: 8 }, 0, true).unwrap();
        let uses = Vec::from_iter(tokens.iter().map(|it| (it.directory, it.is_spent)));
        assert_eq!(uses, [(Some(7), false), (Some(8), true)]);
        assert_eq!(tokens.find(&hash, 8).unwrap().directory, Some(8));
        tokens.apply(Revoke(Token::id(&hash)), 0, true).unwrap();
        assert_eq!(tokens, Tokens::default());
    }

    #[test]
    fn a_token_for_several_admits_them_among_the_most_tokens() {
        let (mut tokens, hash) = (Tokens::default(), [200; 32]);
        tokens.apply(Create { hash, ttl_s: 10, uses: 3 }, 0, true).unwrap();
        (1..JOIN_TOKENS).for_each(|number| tokens.apply(create(number), 0, true).unwrap());
        assert!(tokens.clone().apply(Claim { hash, directory: 7 }, 0, false).is_err());
        for directory in [7, 8, 9] {
            tokens.apply(Claim { hash, directory }, 0, true).unwrap();
            assert_eq!(tokens.find(&hash, directory).unwrap().directory, Some(directory));
        }
        assert!(tokens.apply(create(100), 0, true).is_err());
    }

    #[test]
    fn a_revoked_token_is_gone() {
        let mut tokens = Tokens::default();
        tokens.apply(create(10), 0, true).unwrap();
        let revoke = Revoke("0a0a0a0a0a0a".to_owned());
        tokens.apply(revoke.clone(), 0, true).unwrap();
        tokens.apply(Claim { hash: [10; 32], directory: 7 }, 0, true).unwrap();
        assert_eq!(tokens, Tokens::default());
        assert_eq!(tokens.apply(revoke, 0, true), Err(NO_SUCH_TOKEN.to_owned()));
    }

    #[test]
    fn only_a_token_that_is_over_makes_room() {
        let mut tokens = Tokens::default();
        for number in 0..JOIN_TOKENS {
            tokens.apply(create(number), 0, true).unwrap();
        }
        assert!(tokens.apply(create(200), 0, true).unwrap_err().contains("token revoke"));
        tokens.apply(Claim { hash: [5; 32], directory: 7 }, 0, true).unwrap();
        tokens.apply(Spend { hash: [5; 32], directory: 7 }, 0, true).unwrap();
        tokens.apply(create(200), 0, true).unwrap();
        tokens.apply(create(201), 10 * SECOND, true).unwrap();
        assert_eq!(tokens.iter().count(), JOIN_TOKENS);
        assert!(tokens.find(&[5; 32], 7).is_none() && tokens.find(&[0; 32], 7).is_none());
    }
}
