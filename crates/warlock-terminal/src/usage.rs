//! The help and the usage errors of a command line.

use std::env;

use warlock_resp::text::{escape_lines, is_hidden};

/// The text of `error`, which may repeat an argument. It has no colours if an argument has hidden
/// characters, because those could not be told from the codes of the colours.
pub fn render(error: &clap::Error, has_colours: bool) -> String {
    let is_plain = || env::args_os().all(|it| !it.to_string_lossy().contains(is_hidden));
    match has_colours && is_plain() {
        true => error.render().ansi().to_string(),
        false => escape_lines(&error.render().to_string()),
    }
}
