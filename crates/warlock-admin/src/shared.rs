//! What `warlock-archive` uses of this program, so that both log in, write files and fail alike.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use warlock_client::{Client, Options};
use warlock_errors::ErrorCode;

use crate::cli;
pub use crate::cli::values::duration;
use crate::cluster::addresses::require_one_cluster;
use crate::cluster::login::{explain_refusal, explain_stored, login};
pub use crate::cluster::query::{parse, warlock};
pub use crate::commands::backup::partial::PartialFile;
pub use crate::commands::backup::source::Offer;
pub use crate::commands::backup::target::{Target, directory_of, unwritten};
pub use crate::commands::backup::writer::on_thread;
pub use crate::commands::security::cert::ca_key_text;
pub use crate::commands::security::user::file::create_private;
pub use crate::commands::signals::{STOPPING, Signals, ended_by};
use crate::machine::root_user;
pub use crate::machine::unit::{Activity, Unit};
pub use crate::machine::{Account, Machine, create_directories, write_file};
pub use crate::output::failure::Failure;
use crate::output::usage_failure;
pub use crate::output::{Output, bytes, counted, exit_with_usage, time_span};

/// Logs in as `warlock-admin` would with these `flags` and their values, and with the variables of
/// this process. The client is called `name`, and `patience` is its timeout for each reply.
pub async fn connect(
    name: &str,
    flags: impl Iterator<Item = (&str, &OsStr)>,
    patience: Duration,
) -> Result<Client, Failure> {
    let flags = flags.flat_map(|(flag, value)| [flag.as_ref(), value]);
    let words = [name, "status"].into_iter().map(OsStr::new).chain(flags);
    let mut arguments =
        cli::parse(&Vec::from_iter(words.map(OsString::from))).map_err(|error| {
            usage_failure(&error)
                .unwrap_or(Failure::new(ErrorCode::InvalidUsage, error.to_string()))
        })?;
    root_user::apply(&mut arguments);
    let (login, mut options) = (login(&arguments)?, Options::new(arguments.addr.clone()));
    (options.name, options.call_timeout) = (Some(name.to_owned()), patience);
    require_one_cluster(&options, &login).await?;
    let client = Client::with_login(options, login.clone()).with_discovery(true);
    match client.call(&warlock("READY")).await {
        Ok(_) => Ok(client),
        Err(error) => {
            Err(explain_stored(explain_refusal(error.into(), &login), &arguments.login.stored))
        }
    }
}
