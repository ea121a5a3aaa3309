//! `list`: the periods that can be restored, and the gaps between them.

use serde::Serialize;
use serde_json::json;
use warlock_admin::shared::{Failure, Output, bytes, counted};

use crate::catalog::{Catalog, Period};
use crate::restore::catalogs;
use crate::store::Store;
use crate::store::location::{Location, Purpose};
use crate::time::Time;

/// The archive of one cluster. Its JSON form is a public interface.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    cluster_id: String,
    periods: Vec<Period>,
    gaps: Vec<Gap>,
    objects: u64,
    bytes: u64,
}

/// Times after a period that cannot be restored, although the cluster was archived later.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Gap {
    pub(super) from: Time,
    pub(super) to: Time,
}

pub(super) async fn list(store: &str, output: Output) -> Result<(), Failure> {
    let store = Store::open(Location::parse(store)?, Purpose::Download)?;
    let (_, all) = catalogs(&store, None, output).await?;
    let all = Vec::from_iter(all.iter().map(|(it, catalog)| Summary::of(&it.cluster_id, catalog)));
    let text = match all.is_empty() {
        true => "nothing has been archived yet\n".to_owned(),
        false => Vec::from_iter(all.iter().map(Summary::text)).join("\n"),
    };
    output.show(&json!({ "clusters": all }), &text);
    Ok(())
}

impl Summary {
    pub(super) fn of(cluster_id: &str, catalog: &Catalog) -> Self {
        let periods = catalog.periods();
        let between =
            periods.array_windows().map(|[one, next]| Gap { from: one.to, to: next.from });
        let last = periods.last().filter(|last| catalog.has_more_than(last.last_slot + 1));
        let after = last.zip(catalog.span()).map(|(last, (_, to))| Gap { from: last.to, to });
        Self {
            cluster_id: cluster_id.to_owned(),
            gaps: between.chain(after).collect(),
            periods,
            objects: catalog.objects().count() as u64,
            bytes: catalog.objects().map(|it| it.bytes).sum(),
        }
    }

    pub(super) fn text(&self) -> String {
        let (objects, size) = (counted(self.objects, "object"), bytes(self.bytes));
        let mut text = format!("cluster {}: {objects}, {size}\n", self.cluster_id);
        let mut gaps = self.gaps.iter();
        for Period { from, to, .. } in &self.periods {
            text += &format!("  period  {from:27} to {to}\n");
            text.extend(
                gaps.next().map(|Gap { from, to }| format!("  gap     {from:27} to {to}\n")),
            );
        }
        text.extend(self.periods.is_empty().then_some("  no period: no base is complete\n"));
        text
    }
}
