//! Finds the clusters in an archive, and chooses the one that was archived at a given time (V4).

use warlock_admin::shared::{Failure, Output};
use warlock_errors::ErrorCode;
use warlock_resp::text::quote;

use crate::catalog::Catalog;
use crate::format::description::Description;
use crate::store::Store;
use crate::store::folder::Folder;
use crate::time::Time;

/// The description of an archive, and its clusters whose id begins with `prefix`, oldest first.
pub(crate) async fn catalogs(
    store: &Store,
    prefix: Option<&str>,
    output: Output,
) -> Result<(Option<Description>, Vec<(Folder, Catalog)>), Failure> {
    let description = match store.description().await {
        Err(failure) if failure.code == ErrorCode::ArchiveDamaged => {
            output.warn(&failure.message);
            None
        }
        description => description?,
    };
    let mut ids = store.top().await?.clusters;
    if description.is_none() && ids.is_empty() {
        let message = format!("there is no archive in {}", store.location);
        return Err(Failure::new(ErrorCode::NotAnArchive, message)
            .advise("Name the URL that `warlock-archive setup` got, without a cluster's id."));
    }
    if let Some(prefix) = prefix {
        ids.retain(|id| id.starts_with(prefix));
        if ids.is_empty() {
            let message = format!("the archive has no cluster {}", quote(prefix));
            return Err(Failure::new(ErrorCode::InvalidUsage, message)
                .advise("`warlock-archive list` shows the ids."));
        }
    }
    let mut all = Vec::new();
    for id in ids {
        let folder = Folder::new(store.clone(), id);
        let objects =
            folder.list(output.meter(|count| format!("listing: {count} objects"))).await?;
        all.push((folder, Catalog::new(objects)));
    }
    output.progress_end();
    all.retain(|(_, catalog)| catalog.span().is_some());
    all.sort_by_key(|(_, catalog)| catalog.span());
    Ok((description, all))
}

/// The only cluster that was archived around `at`, or else the nearest one. A gap in the archive of
/// one cluster must not cause a copy of that cluster to be restored instead.
pub(super) fn choose(
    mut all: Vec<(Folder, Catalog)>,
    at: Option<Time>,
) -> Result<(Folder, Catalog), Failure> {
    let spans = Vec::from_iter(all.iter().filter_map(|(_, catalog)| catalog.span()));
    match candidates(&spans, at)[..] {
        [] => Err(Failure::new(ErrorCode::TimeNotArchived, "the archive has no state yet")
            .advise("`warlock-admin status` shows what the archiver does.")),
        [only] => Ok(all.swap_remove(only)),
        ref several => {
            let line = |&index: &usize| {
                let (from, to) = spans[index];
                format!("\n  {}  {from} to {to}", all[index].0.cluster_id)
            };
            let lines = String::from_iter(several.iter().map(line));
            let message = format!("several clusters were archived at the same time:{lines}\n");
            Err(Failure::new(ErrorCode::SeveralClusters, message))
        }
    }
}

/// The indexes of the spans that may be meant. Without a time, those are the one that ends last and
/// all that ran beside it.
fn candidates(spans: &[(Time, Time)], at: Option<Time>) -> Vec<usize> {
    let distance = |&(from, to): &(Time, Time)| match at {
        Some(at) => from.since(at).max(at.since(to)),
        None => {
            let last_began = spans.iter().max_by_key(|(_, to)| to).map(|(from, _)| *from);
            last_began.unwrap_or_default().since(to)
        }
    };
    let least = spans.iter().map(distance).min();
    (0..spans.len()).filter(|index| Some(distance(&spans[*index])) == least).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_is_chosen_by_time_and_a_copy_never() {
        let of = |spans: &[(u64, u64)], at: Option<u64>| {
            let spans = Vec::from_iter(spans.iter().map(|&(from, to)| (Time(from), Time(to))));
            candidates(&spans, at.map(Time))
        };
        let restored = [(10, 20), (30, 40)];
        assert_eq!([of(&restored, None), of(&restored, Some(20))], [[1], [0]]);
        assert_eq!([of(&restored, Some(28)), of(&restored, Some(1))], [[1], [0]]);
        let copied = [(10, 40), (30, 41)];
        assert_eq!([of(&copied, None), of(&copied, Some(35))], [[0, 1], [0, 1]]);
        assert_eq!(of(&copied, Some(29)), [0]);
    }
}
