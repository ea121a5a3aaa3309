//! Generates manual pages and shell completions from a clap command.

use std::path::Path;
use std::{fs, io};

use clap::Command;
use clap_complete::{Shell, generate};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

/// The footer of the manual pages.
const SOURCE: &str = concat!("Warlock ", env!("CARGO_PKG_VERSION"));

/// The completion script of `command` for `shell`.
pub fn completions(mut command: Command, shell: Shell) -> Vec<u8> {
    let name = command.get_name().to_owned();
    let mut script = Vec::new();
    generate(shell, &mut command, name, &mut script);
    script
}

/// Writes the manual pages of `command` and its subcommands into `directory`.
pub fn write_pages(command: Command, section: &str, directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let mut command = command.disable_help_subcommand(true);
    command.build();
    let mut left = vec![&command];
    while let Some(command) = left.pop() {
        left.extend(command.get_subcommands().filter(|command| !command.is_hide_set()));
        let man = Man::new(command.clone()).section(section).source(SOURCE).manual("Warlock");
        fs::write(directory.join(man.get_filename()), page(command, &man)?)?;
    }
    Ok(())
}

fn page(command: &Command, man: &Man) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    // The closing text has examples and tables, so its lines are not refilled.
    let mut roff = Roff::new();
    for line in command.get_after_help().map(ToString::to_string).unwrap_or_default().lines() {
        match heading(line) {
            Some(title) => roff.control("SH", [title.to_uppercase().as_str()]).control("nf", []),
            None => roff.text([roman(line)]),
        };
    }
    roff.to_writer(&mut page)?;
    Ok(page)
}

/// The title, if `line` starts a section of the closing text, as `Examples:` does.
fn heading(line: &str) -> Option<&str> {
    line.strip_suffix(':').filter(|title| !title.starts_with(' '))
}
