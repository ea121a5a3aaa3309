//! The help of the program itself: a summary for one screen, and all commands by their subject.

use std::ffi::OsString;

use clap::Command;

/// What `-h` shows.
const SUMMARY: &str = "init join status leave transfer-master user locks backup undo exec";

/// Every command that is not hidden.
const GROUPS: [(&str, &str); 6] = [
    ("Cluster", "init join status leave transfer-master check wait-ready upgrade version"),
    ("Membership", "members token remove replace promote readdress reset priority"),
    ("Lock and key", "lock locks history sessions force-unlock watch feeds exec"),
    ("Data", "backup verify undo import export snapshot digest"),
    ("Security", "user quota secure cert audit"),
    ("Other", "top usage lease local-reads app completions"),
];

/// Gives `command` its layout, if these words ask for its help.
pub(super) fn lay_out(command: Command, words: &[OsString]) -> Command {
    let heading = *command.get_styles().get_header();
    let listed = |title: &str, names: &str| {
        let found = names.split(' ').filter_map(|name| command.find_subcommand(name));
        let found = found.enumerate().map(|(place, it)| it.clone().display_order(place));
        let mut list = Command::new("").subcommands(found).disable_help_subcommand(true);
        list = list.help_template("{subcommands}");
        format!("{heading}{title}:{heading:#}\n{}\n", list.render_help().ansi())
    };
    let top = "{about}\n\n{usage-heading} {usage}\n\n";
    match words.get(1..).unwrap_or_default() {
        [word] if word == "--help" || word == "help" => {
            let groups = GROUPS.map(|(title, names)| listed(&format!("{title} commands"), names));
            let options = format!("{heading}Options:{heading:#}\n{{options}}{{after-help}}");
            command.help_template(format!("{top}{}{options}", groups.concat()))
        }
        rest if rest.iter().all(|it| it == "-h") => {
            let template = format!("{top}{}{{after-help}}", listed("Common commands", SUMMARY));
            let more = "--addr HOST:PORT names a node. --help lists all commands and options.";
            command.help_template(template.replace("\n\n{after", "{after")).after_help(more)
        }
        _ => command,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Arguments;

    #[test]
    fn every_command_is_in_a_group_and_the_summary_fits_a_screen() {
        let command = Arguments::command();
        let shown = command.get_subcommands().filter(|it| !it.is_hide_set());
        let grouped = BTreeSet::from_iter(GROUPS.iter().flat_map(|it| it.1.split(' ')));
        assert_eq!(BTreeSet::from_iter(shown.map(Command::get_name)), grouped);
        let summary = lay_out(command, &["warlock-admin".into(), "-h".into()]).render_help();
        assert!(summary.to_string().lines().count() < 24, "{summary}");
    }
}
