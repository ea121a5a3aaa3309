//! Errors in the format of an application.

use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, Response};
use warlock_bridge::problem::Problem;

/// Gives every [`Problem`] on the paths of an application another body, also one that comes up
/// before a route is chosen. Status and header fields stay.
#[derive(Clone, Copy, Debug)]
pub struct Wording {
    /// The first segments of its paths.
    pub segments: &'static [&'static str],
    /// The JSON for a problem.
    pub body: fn(&Problem) -> String,
}

impl Wording {
    pub(super) fn covers(&self, path: &str) -> bool {
        path.split('/').nth(1).is_some_and(|first| self.segments.contains(&first))
    }

    pub(super) fn apply(&self, response: &mut Response<Body>) {
        let Some(body) = response.extensions().get().map(self.body) else { return };
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(CONTENT_LENGTH, body.len().into());
        *response.body_mut() = body.into();
    }
}
