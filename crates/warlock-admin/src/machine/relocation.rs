//! Changes the host of a node in its settings file, and keeps the comments and the layout.

use toml_edit::visit_mut::{VisitMut, visit_table_like_kv_mut};
use toml_edit::{DocumentMut, Formatted, Item, KeyMut};

use super::address;

struct Relocation<'a> {
    /// The old and the new host.
    hosts: (&'a str, &'a str),
    /// Whether the value that is being visited belongs to a key `listen`.
    is_listener: bool,
}

/// The file with `new` in each address that has the host `old`. `None` unless the text is TOML.
pub(super) fn moved(text: &str, old: &str, new: &str) -> Option<String> {
    let mut document: DocumentMut = text.parse().ok()?;
    Relocation { hosts: (old, new), is_listener: false }.visit_document_mut(&mut document);
    Some(document.to_string())
}

impl Relocation<'_> {
    fn address(&self, address: &str) -> String {
        let (old, new) = self.hosts;
        let listeners = (address::listening(old), address::listening(new));
        match address.trim().rsplit_once(':') {
            Some((host, port)) if host == old => format!("{new}:{port}"),
            Some((host, port)) if self.is_listener && host == listeners.0 => {
                format!("{}:{port}", listeners.1)
            }
            _ => address.to_owned(),
        }
    }
}

impl VisitMut for Relocation<'_> {
    fn visit_table_like_kv_mut(&mut self, key: KeyMut<'_>, item: &mut Item) {
        self.is_listener = key.get() == "listen";
        visit_table_like_kv_mut(self, key, item);
    }

    /// A string may be a list of addresses.
    fn visit_string_mut(&mut self, string: &mut Formatted<String>) {
        let moved = Vec::from_iter(string.value().split(',').map(|it| self.address(it))).join(",");
        if moved != *string.value() {
            let decor = string.decor().clone();
            *string = Formatted::new(moved);
            *string.decor_mut() = decor;
        }
    }
}
