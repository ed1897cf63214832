//! Serves the API in a process without a ruler. It reads and changes the alerting state, and leaves the notifications to rulers.
//!
//! Such a process lacks `alertmanager.config_file`, so rulers publish that file without its secrets.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{Request, State},
    middleware::{Next, from_fn_with_state},
    response::Response,
};
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use serde_json::Value;
use sextant_config::yaml;
use sextant_kv::KvError;
use sextant_process::Process;

use crate::{
    Dependencies,
    api::{self, Failure},
    manager::Manager,
    records::Upload,
    setup::Setup,
};

/// An [`Upload`]. It is absent without such a file.
const PUBLISHED: &str = "/rules/alertmanager";
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// The file without secrets. If teams inherit `global`, it keeps those, since a test of their receivers sends with them.
pub(crate) fn public_part(setup: &Setup, mut file: Upload, shares_global: bool) -> Bytes {
    let [whole, mut public] =
        [&file.config, &setup.config.redacted].map(|text| yaml::from_str::<Value>(text).unwrap_or_default());
    file.config = match whole.get("global").filter(|_| shares_global) {
        Some(global) => {
            public["global"] = global.clone();
            public.to_string()
        }
        None => setup.config.redacted.clone(),
    };
    file.encode_to_vec().into()
}

/// Writes after a change or a loss, so rulers with different files do not overwrite each other in a loop.
pub(crate) async fn publish(manager: &Manager, current: impl Fn() -> Bytes) {
    let (store, mut published) = (&manager.store, None);
    loop {
        let file = current();
        let is_lost = !file.is_empty() && store.view().get(PUBLISHED).is_none();
        if (is_lost || published.as_ref() != Some(&file)) && store.sync().await.is_ok() {
            let stored = store.update(|table, transaction| {
                match table.get(PUBLISHED).cloned().unwrap_or_default() {
                    old if old == file => {}
                    _ if file.is_empty() => transaction.delete(PUBLISHED),
                    _ => transaction.put(PUBLISHED, file.clone()),
                }
                Ok::<_, KvError>(())
            });
            // The store logs its outages.
            published = stored.await.ok().map(|()| file);
        }
        tokio::time::sleep(PUBLISH_INTERVAL).await;
    }
}

/// The Alertmanager's routes.
pub struct Api {
    /// For [`sextant_process::Routes::root`].
    pub root: Router,
    /// For [`sextant_process::Routes::prometheus`].
    pub uploads: Router,
}

impl Api {
    /// For a process without a ruler.
    pub fn without_dispatch(process: &Process, dependencies: Dependencies) -> anyhow::Result<Self> {
        let (manager, body_max) = (crate::start::manager(process, dependencies)?, process.body_max());
        let reader = Arc::new(Reader { manager: manager.clone(), loaded: Mutex::default() });
        let refresh = from_fn_with_state(reader, refresh);
        Ok(Self {
            root: api::routes(&manager, process.tenancy(), body_max).route_layer(refresh.clone()),
            uploads: api::upload_routes(&manager, body_max).route_layer(refresh),
        })
    }
}

struct Reader {
    manager: Arc<Manager>,
    loaded: Mutex<Bytes>,
}

async fn refresh(
    State(reader): State<Arc<Reader>>,
    request: Request,
    next: Next,
) -> Result<Response, Failure> {
    // The handlers that need the state report its outage.
    if reader.manager.store.sync().await.is_ok() {
        api::blocking(move || reader.load()).await?;
    }
    Ok(next.run(request).await)
}

impl Reader {
    fn load(&self) {
        let (manager, mut loaded) = (&self.manager, self.loaded.lock());
        let published = manager.store.view().get(PUBLISHED).cloned().unwrap_or_default();
        if *loaded != published {
            let setup = match Upload::decode(published.clone()) {
                _ if published.is_empty() => Ok(Setup::silent()),
                Ok(upload) => Setup::of_upload(&upload, &manager.courier),
                Err(error) => Err(error.to_string()),
            };
            // A newer ruler may know more. Silences must work all the same.
            match setup {
                Ok(setup) => manager.set_default(setup),
                Err(reason) => tracing::warn!(%reason, "cannot load the rulers' Alertmanager configuration"),
            }
            *loaded = published;
        }
        manager.apply_changes();
    }
}
