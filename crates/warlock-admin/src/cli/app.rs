//! The arguments of `app`.

use std::path::PathBuf;

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum AppAction {
    /// Store the files of a web app in the cluster, in place of its earlier ones.
    ///
    /// Every gateway then serves the app as NAME.localhost and NAME.local. Its pages need no login,
    /// and may use the keys, locks and channels that begin with app:NAME: and nothing else. Hidden
    /// files and node_modules are left out.
    Deploy {
        /// The name of the app: letters, digits and hyphens.
        name: String,
        /// The directory that has index.html.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// A further host name of the app. Can be repeated. Without it, the app keeps its names.
        #[arg(long, value_name = "HOST")]
        serve_as: Vec<String>,
        /// Deploy a new app although keys, locks or a user exist under its name. Anybody can then
        /// read and write those keys, and the user loses its passwords and rules.
        #[arg(long)]
        publish_existing: bool,
    },
    /// List the apps, with their host names.
    #[command(alias = "ls")]
    List,
    /// Stop serving an app, end its locks and sessions, and delete its files and feeds. The keys
    /// that its pages wrote stay.
    #[command(aliases = ["rm", "delete"])]
    Remove {
        /// The name of the app.
        name: String,
    },
}
