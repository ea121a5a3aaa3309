//! The generated pages of `docs/reference/`.

/// Asserts that `docs/reference/NAME` has this text. With `UPDATE=1`, writes it first.
pub fn check(name: &str, text: &str) {
    let path = format!("{}/../../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, text).expect("the page can be written");
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(found == text, "docs/reference/{name} is out of date: run this with UPDATE=1");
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
