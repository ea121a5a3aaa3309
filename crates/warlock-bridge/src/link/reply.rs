//! What the node answers.

pub use warlock_resp::Value as Reply;

use crate::problem::Problem;

/// Turns the node's errors into responses.
pub trait IntoResult: Sized {
    /// The reply, unless it is an error.
    ///
    /// # Errors
    /// The error as a response.
    fn into_result(self) -> Result<Self, Problem>;
}

impl IntoResult for Reply {
    fn into_result(self) -> Result<Self, Problem> {
        if let Self::Error(text) = &self { Err(Problem::from_reply(text)) } else { Ok(self) }
    }
}
