//! The generated pages of `docs/reference/`.

use clap::{Arg, Command};

/// Asserts that `docs/reference/NAME` has this text. With `UPDATE=1`, writes it first.
pub fn check(name: &str, text: &str) {
    let path = format!("{}/../../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, text).expect("the page can be written");
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(found == text, "docs/reference/{name} is out of date: run this with UPDATE=1");
}

/// The page of a program. `intro` follows its description. Flags under the help heading
/// `omitted` are left out, and global flags are listed once.
pub fn markdown(command: Command, intro: &str, omitted: Option<&str>) -> String {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    let name = command.get_name().to_owned();
    let mut blocks = vec![format!("# {name}"), about(&command), intro.trim().to_owned()];
    describe(&command, &name, omitted, &mut blocks);
    blocks.retain(|block| !block.is_empty());
    blocks.join("\n\n") + "\n"
}

fn describe(command: &Command, path: &str, omitted: Option<&str>, blocks: &mut Vec<String>) {
    let is_root = !path.contains(' ');
    let usage = command.clone().render_usage().to_string().replace("\n       ", "\n");
    blocks.push(format!("```text\n{}\n```", usage.trim_start_matches("Usage: ")));
    let is_listed = |arg: &&Arg| {
        let is_omitted = omitted.is_some() && arg.get_help_heading() == omitted;
        let is_repeated = !is_root && (arg.is_global_set() || arg.get_id() == "help");
        !(arg.is_hide_set() || is_omitted || is_repeated)
    };
    blocks.push(table("argument", command.get_arguments().filter(is_listed).map(argument)));
    let subcommands = || command.get_subcommands().filter(|it| !it.is_hide_set());
    let rows = subcommands().map(|it| {
        let (name, about) = (it.get_name(), it.get_about().map(ToString::to_string));
        let anchor = format!("{path} {name}").replace(' ', "-");
        format!("| [`{name}`](#{anchor}) | {} |", cell(&about.unwrap_or_default()))
    });
    blocks.push(table("command", rows));
    blocks.extend(closing(command, if is_root { "##" } else { "###" }));
    for subcommand in subcommands() {
        let path = format!("{path} {}", subcommand.get_name());
        blocks.extend([format!("## {path}"), about(subcommand)]);
        describe(subcommand, &path, omitted, blocks);
    }
}

fn about(command: &Command) -> String {
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string);
    let about = about.unwrap_or_default();
    about.split("\n\n").map(|it| wrap(&prose(it))).collect::<Vec<_>>().join("\n\n")
}

/// The closing text: headings, and indented lines as code blocks.
fn closing(command: &Command, level: &str) -> Vec<String> {
    let text = command.get_after_long_help().or(command.get_after_help());
    let text = text.map(ToString::to_string).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let kind = |line: &str| (line.is_empty(), line.starts_with(' '), heading(line).is_some());
    let block = |lines: &[&str]| match heading(lines[0]) {
        Some(title) => format!("{level} {title}"),
        None if lines[0].starts_with(' ') => {
            let lines = lines.iter().map(|line| line.strip_prefix("  ").unwrap_or(line));
            format!("```text\n{}\n```", lines.collect::<Vec<_>>().join("\n"))
        }
        None => wrap(&prose(&lines.join(" "))),
    };
    lines.chunk_by(|one, next| kind(one) == kind(next)).map(block).collect()
}

fn argument(arg: &Arg) -> String {
    let takes_value = arg.get_action().takes_values();
    let values = arg.get_value_names().filter(|_| takes_value).unwrap_or_default();
    let flags =
        [arg.get_short().map(|it| format!("-{it},")), arg.get_long().map(|it| format!("--{it}"))];
    let words: Vec<String> =
        flags.into_iter().flatten().chain(values.iter().map(ToString::to_string)).collect();
    let mut help = cell(&arg.get_help().map(ToString::to_string).unwrap_or_default());
    let mut add = |label: &str, values: Vec<String>| {
        if takes_value && !values.is_empty() {
            help.push_str(&format!(" {label}: `{}`.", values.join("`, `")));
        }
    };
    add("Values", arg.get_possible_values().iter().map(|it| it.get_name().into()).collect());
    add("Default", arg.get_default_values().iter().map(|it| it.display().to_string()).collect());
    add("Variable", arg.get_env().iter().map(|it| it.display().to_string()).collect());
    format!("| `{}` | {help} |", words.join(" ").replace('|', "\\|"))
}

fn table(subject: &str, rows: impl Iterator<Item = String>) -> String {
    match rows.collect::<Vec<_>>().join("\n").as_str() {
        "" => String::new(),
        rows => format!("| {subject} | description |\n|---|---|\n{rows}"),
    }
}

/// Help text as the content of a table cell.
pub fn cell(text: &str) -> String {
    prose(text).replace('|', "\\|")
}

/// Help text as Markdown: one line of full sentences, with flags and settings as code.
fn prose(text: &str) -> String {
    let mut in_code = false;
    let words = text.split_whitespace().map(|word| {
        let name = word.trim_start_matches('(').trim_end_matches(['.', ',', ';', ':', ')']);
        let is_setting = name.contains(['.', '_']) && name.starts_with(char::is_lowercase);
        let is_name = name.starts_with("--") || is_setting || name.contains(['<', '*']);
        let is_plain = !in_code && !word.contains('`');
        in_code ^= word.matches('`').count() % 2 == 1;
        if is_name && is_plain { word.replacen(name, &format!("`{name}`"), 1) } else { word.into() }
    });
    let text = words.collect::<Vec<_>>().join(" ");
    if text.is_empty() || text.ends_with(['.', ':']) { text } else { text + "." }
}

fn wrap(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut().filter(|line| line.len() + word.len() < 100) {
            Some(line) => line.push_str(&format!(" {word}")),
            None => lines.push(word.to_owned()),
        }
    }
    lines.join("\n")
}

fn heading(line: &str) -> Option<&str> {
    line.strip_suffix(':').filter(|title| !title.starts_with(' '))
}
