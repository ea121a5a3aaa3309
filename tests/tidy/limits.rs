//! Generates `docs/reference/limits.md` from the doc comments that begin with `Limit (TOPIC):`.

use std::{env, fs};

use super::{Findings, files, root};

const PAGE: &str = "docs/reference/limits.md";

const HEAD: &str = "\
# Limits

These limits are fixed. For those that you can change, such as the size of a request, see
[Settings](settings.md). [Errors](errors.md) explains the error codes.

This page is generated from the constants in the source code. To regenerate it, run
`UPDATE=1 cargo test --package warlock-tidy limits`.
";

/// Each topic as comments name it, and the title of its section.
const TOPICS: &[(&str, &str)] = &[
    ("locks", "Locks and sessions"),
    ("once", "Exactly-once calls"),
    ("commands", "Commands"),
    ("transactions", "Transactions and scripts"),
    ("messaging", "Messaging"),
    ("feeds", "Feeds"),
    ("connections", "Connections"),
    ("users", "Users and logins"),
    ("memory", "Memory and quotas"),
    ("cluster", "Cluster"),
    ("TLS", "TLS"),
    ("backups", "Backups and exports"),
    ("HTTP", "HTTP gateway"),
    ("etcd", "etcd API"),
    ("web", "Web apps"),
    ("registry", "Registry"),
];

const MARK: &str = "/// Limit (";

const SECOND: u64 = 1000;
const DAY: u64 = 24 * 3600 * SECOND;

/// Units with their factors, largest first.
const SIZES: &[(u64, &str)] = &[(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")];
const TIMES: &[(u64, &str)] =
    &[(DAY, "days"), (3600 * SECOND, "h"), (60 * SECOND, "min"), (SECOND, "s"), (1, "ms")];

/// The calls that make a time, and the milliseconds that their argument counts.
const TIME_CALLS: &[(&str, u64)] = &[
    ("Span::from_millis(", 1),
    ("Duration::from_millis(", 1),
    ("Duration::from_secs(", SECOND),
    ("DAY.saturating_mul(", DAY),
];

/// The value of a constant in `source`, or of a field in the first struct literal that sets it.
/// A time is in milliseconds.
fn value_of(name: &str, source: &str) -> Option<u64> {
    let (constant, field) = (format!("const {name}: "), format!("{name}: "));
    source.lines().find_map(|line| {
        let expression = match line.split_once(&constant) {
            Some((_, rest)) => rest.split_once(" = ")?.1.strip_suffix(';')?,
            None => line.trim().strip_prefix(&field)?.strip_suffix(',')?,
        };
        evaluate(expression, source)
    })
}

/// Evaluates numbers and constants that are joined by `*`, `/` or `<<`, from left to right.
fn evaluate(expression: &str, source: &str) -> Option<u64> {
    for (call, factor) in TIME_CALLS {
        if let Some(argument) = expression.strip_prefix(call) {
            return Some(factor * evaluate(argument.strip_suffix(')')?, source)?);
        }
    }
    let operand = |word: &str| match word.starts_with(char::is_uppercase) {
        true => value_of(word, source),
        false => word.replace('_', "").parse().ok(),
    };
    match Vec::from_iter(expression.rsplitn(3, ' '))[..] {
        [word] => operand(word),
        [right, "*", left] => Some(evaluate(left, source)? * operand(right)?),
        [right, "/", left] => Some(evaluate(left, source)? / operand(right)?),
        [right, "<<", left] => Some(evaluate(left, source)? << operand(right)?),
        _ => None,
    }
}

fn with_commas(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", with_commas(number / 1000), number % 1000),
    }
}

/// `number` in the largest unit that divides it. One day reads better as 24 h.
fn with_unit(number: u64, units: &[(u64, &str)]) -> String {
    let fits = |factor: u64| number.is_multiple_of(factor) && (number, factor) != (DAY, DAY);
    let (factor, unit) = units.iter().find(|it| fits(it.0)).expect("the last factor is 1");
    format!("{} {unit}", with_commas(number / factor))
}

/// The row of a constant or field, from its doc comment without the mark.
fn row(comment: &str, declaration: &str, source: &str) -> Result<String, &'static str> {
    let mut sentences = comment.trim_end_matches('.').split(". ");
    let (Some(subject), Some(effect)) = (sentences.next(), sentences.next()) else {
        return Err("say in a second sentence what happens beyond the limit");
    };
    let (start, rest) = declaration.split_once(": ").ok_or("mark only a constant or a field")?;
    let name = start.rsplit(' ').next().expect("rsplit gives at least one part");
    let number = value_of(name, source).ok_or("write the value with `*`, `/` and `<<` only")?;
    let has_part = |part: &str| name.split('_').any(|it| it == part);
    let value = if rest.starts_with("Duration") || rest.starts_with("Span") || has_part("MS") {
        with_unit(number, TIMES)
    } else if has_part("S") {
        with_unit(number * SECOND, TIMES)
    } else if has_part("SHARE") {
        format!("1/{number}")
    } else if subject.starts_with("Bytes ") {
        with_unit(number, SIZES)
    } else {
        with_commas(number)
    };
    Ok(format!("| {subject} | {value} | {effect}. |\n"))
}

/// The rows of each of the [`TOPICS`], in the order of the files and their lines.
fn tables(findings: &mut Findings) -> Vec<String> {
    let mut tables = vec![String::new(); TOPICS.len()];
    for file in files().iter().filter(|it| it.path.starts_with("crates/") && it.extension() == "rs")
    {
        let source = file.text();
        for marked in source.split(MARK).skip(1) {
            let (topic, rest) = marked.split_once("): ").unwrap_or_default();
            let mut lines = rest.lines().map(str::trim);
            let mut comment = lines.next().unwrap_or_default().to_owned();
            comment.extend(lines.clone().map_while(|line| line.strip_prefix("///")));
            let declaration = lines.find(|line| !line.starts_with("///")).unwrap_or_default();
            let index = TOPICS.iter().position(|it| it.0 == topic).ok_or("use one of the TOPICS");
            match index.and_then(|index| Ok((index, row(&comment, declaration, &source)?))) {
                Ok((index, row)) => tables[index] += &row,
                Err(advice) => findings.add(format!("{}: `{declaration}`", file.path), advice),
            }
        }
    }
    tables
}

#[test]
fn the_reference_is_up_to_date() {
    let mut findings = Findings::default();
    let mut page = HEAD.to_owned();
    for ((topic, title), rows) in TOPICS.iter().zip(tables(&mut findings)) {
        if rows.is_empty() {
            findings.add(PAGE, format!("no limit has the topic `{topic}`: remove it"));
        }
        page += &format!("\n## {title}\n\n| limit | value | beyond it |\n|---|--:|---|\n{rows}");
    }
    findings.assert_none();
    if env::var_os("UPDATE").is_some() {
        fs::write(root().join(PAGE), &page).unwrap();
    }
    let found = fs::read_to_string(root().join(PAGE)).unwrap_or_default();
    assert!(found == page, "{PAGE} is out of date: run this with UPDATE=1");
}

#[test]
fn a_row_has_two_sentences_and_the_value_in_its_unit() {
    let shown = |comment: &str, declaration: &str| {
        row(comment, declaration, &format!("const KIB: usize = 1 << 10;\n{declaration}\nb: 1_500,"))
    };
    for (subject, declaration, value) in [
        ("Bytes of it", "const A: usize = 6 * KIB / 2;", "3 KiB"),
        ("Bytes of it", "pub b: usize,", "1,500 bytes"),
        ("Keys", "pub const A: u64 = KIB * KIB;", "1,048,576"),
        ("Time", "const A: Duration = Duration::from_secs(24 * 3600);", "24 h"),
        ("Time", "const A_MS_MAX: u64 = 90_000;", "90 s"),
        ("Time", "const A_MAX_S: u64 = 2 * 86_400;", "2 days"),
        ("Memory", "const A_SHARE: u64 = 8;", "1/8"),
    ] {
        let row = shown(&format!("{subject}. It fails. This is why."), declaration);
        assert_eq!(row, Ok(format!("| {subject} | {value} | It fails. |\n")));
    }
    assert!(shown("Keys.", "const A: u64 = 1;").is_err());
    assert!(shown("Keys. It fails.", "const A: u64 = 1 + 2 * 3;").is_err());
}
