//! The shell commands that log `redis-cli` or an application in with a credentials file.

use std::path::Path;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use warlock_client::Credentials;
use warlock_client::internal::is_socket_path;

/// The password goes from the file into the environment, so that no command line shows it.
/// `redis-cli` finds the CA among the other lines of the file.
pub(super) fn line(node: &str, file: &Path, credentials: &Credentials, has_tls: bool) -> String {
    let file = quoted(&file.to_string_lossy());
    let place = match node.rsplit_once(':').filter(|_| !is_socket_path(node)) {
        None => format!("-s {}", quoted(node)),
        Some((host, port)) => {
            let tls = match credentials.ca {
                Some(_) => format!(" --tls --cacert {file}"),
                None if has_tls => " --tls".to_owned(),
                None => String::new(),
            };
            format!("-h {} -p {port}{tls}", quoted(host.trim_matches(['[', ']'])))
        }
    };
    let user = quoted(credentials.user.as_deref().unwrap_or_default());
    format!("REDISCLI_AUTH=$(sed -n 's/^password = //p' {file}) redis-cli {place} --user {user}")
}

/// The assignment of `REDIS_URL`. The shell reads the password, so that no log shows it.
pub(super) fn url(node: &str, file: &Path, credentials: &Credentials, has_tls: bool) -> String {
    let scheme = match has_tls || credentials.ca.is_some() {
        _ if is_socket_path(node) => "unix",
        true => "rediss",
        false => "redis",
    };
    let kept = &const { NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.') };
    let user = utf8_percent_encode(credentials.user.as_deref().unwrap_or_default(), kept);
    let password = format!("$(sed -n 's/^password = //p' {})", quoted(&file.to_string_lossy()));
    format!("REDIS_URL={scheme}://{user}:{password}@{}", quoted(node))
}

fn quoted(word: &str) -> String {
    match word.chars().all(|it| it.is_ascii_alphanumeric() || "/._-:@+".contains(it)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
