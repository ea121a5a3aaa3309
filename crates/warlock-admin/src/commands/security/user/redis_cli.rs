//! The shell command that logs `redis-cli` in with a credentials file.

use std::path::Path;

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

fn quoted(word: &str) -> String {
    match word.chars().all(|it| it.is_ascii_alphanumeric() || "/._-:@+".contains(it)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
