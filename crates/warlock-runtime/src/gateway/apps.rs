//! Finds the app of a host name among the users of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use warlock_gateway::App;
use warlock_store::Reader;
use warlock_store::access::Account;

/// A host without an app is that of one which is offline or removed.
pub(super) type ByHost = Arc<BTreeMap<String, Option<Arc<App>>>>;

/// The apps, and the version of the users from which they were derived.
#[derive(Default)]
pub(super) struct Apps(Mutex<(u64, ByHost)>);

impl Apps {
    pub(super) fn by_host(&self, store: &Reader) -> ByHost {
        let mut known = self.0.lock();
        if known.0 != store.security().version() {
            let (access, mut by_host) = (store.access(), BTreeMap::new());
            by_host.extend(access.users.iter().flat_map(Account::app_hosts).map(|it| (it, None)));
            let users = access.users.iter().filter(|it| it.is_enabled() && !it.has_passwords());
            for app in users.filter_map(|it| warlock_client::internal::App::of_user(&it.line())) {
                let (user, prefix, files) = (app.user(), app.prefix(), app.files_key());
                let served = Arc::new(App { name: app.name().to_owned(), user, prefix, files });
                by_host
                    .extend(app.hosts().iter().map(|it| (it.clone(), Some(Arc::clone(&served)))));
            }
            *known = (access.version, Arc::new(by_host));
        }
        Arc::clone(&known.1)
    }
}
