//! The filter of a look-up: `?resources=chat,voice&dataSchemes=comm`.

use serde::Deserialize;

use super::answer::{Answer, Refusal};
use super::record::Record;

/// The parameters of a query string.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Search(Vec<(String, String)>);

impl Search {
    /// Whether a path that ends in `word` is a search. Without a query, `word` can be an id.
    pub(crate) fn is_meant_by(&self, word: &str) -> bool {
        ["hy", "hyperty"].contains(&word) && !self.0.is_empty()
    }

    /// Refuses a search without a known parameter.
    pub(crate) fn required(self) -> Answer<Self> {
        let is_known = self.known().next().is_some();
        if is_known { Ok(self) } else { Err(Refusal::NotFound) }
    }

    /// The records that have all that is named.
    pub(crate) fn filter(&self, mut records: Vec<Record>) -> Vec<Record> {
        for (name, values) in self.known() {
            let wanted = Vec::from_iter(values.split(',').filter(|it| !it.is_empty()));
            records.retain(|record| record.lists(name, &wanted));
        }
        records
    }

    fn known(&self) -> impl Iterator<Item = &(String, String)> {
        self.0.iter().filter(|(name, _)| name == "resources" || name == "dataSchemes")
    }
}
