//! Opens an object store from a URL: local directory, S3, Google Cloud Storage, Azure or memory.
//!
//! Every store is wrapped by [`guard`], which adds fault points, counters and a per-request timeout. Local directories
//! are also written durably ([`local`]). `object_store` does not sync files, and the WAL is truncated after a flush, so
//! a machine crash would lose acknowledged rows that were only in the page cache.

mod client;
mod delete;
mod errors;
mod guard;
mod http;
mod local;
mod probe;
pub(crate) mod settings;
mod throttle;
mod volume;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use object_store::{
    ClientOptions, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey, S3ConditionalPut},
    azure::MicrosoftAzureBuilder,
    client::HttpConnector,
    gcp::GoogleCloudStorageBuilder,
    memory::InMemory,
    path::Path,
    prefix::PrefixStore,
};
use sextant_client::Tls;
use url::Url;

use delete::S3Delete;
pub use errors::describe_store_error;
pub use guard::{GuardedStore, StoreMetrics, StoreMetricsSnapshot};
pub(crate) use probe::probe;
use settings::{Environment, is_true};
pub(crate) use throttle::is_throttled;
pub(crate) use volume::is_full;
pub use volume::{Volume, VolumeSpace};

use crate::{Result, StorageError};

/// Connection options for the object store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// Overrides the store's address (an S3-compatible server).
    pub endpoint: Option<String>,
    /// S3 region.
    pub region: Option<String>,
    /// Access key. If neither this nor `config` sets one, credentials come from the environment or the instance role.
    pub access_key_id: Option<String>,
    /// Secret of the access key.
    pub secret_access_key: Option<String>,
    /// Session token of the access key.
    pub session_token: Option<String>,
    /// Whether plain HTTP is accepted.
    pub allow_http: bool,
    /// `bucket.host/key` instead of `host/bucket/key` (S3).
    pub virtual_hosted_style: bool,
    /// Any other key of `object_store`'s configuration for the URL's scheme.
    pub config: BTreeMap<String, String>,
    /// Maximum retries per request after transient errors.
    pub retries_max: usize,
    /// No retry starts later than this after the first attempt.
    pub retry_time_max: Duration,
    /// How long a request waits for the response, or for more of its body, unless the environment or `config` sets `timeout`.
    /// Uploads get more time by their size, and a retry twice as much.
    pub http_timeout: Duration,
    /// Timeout for one store call, including retries. Uploads get extra time based on their size.
    pub call_timeout: Duration,
    /// Where requests and bytes are counted.
    pub metrics: Arc<StoreMetrics>,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            endpoint: None,
            region: None,
            access_key_id: None,
            secret_access_key: None,
            session_token: None,
            allow_http: false,
            virtual_hosted_style: false,
            config: BTreeMap::new(),
            retries_max: 5,
            retry_time_max: Duration::from_secs(60),
            http_timeout: Duration::from_secs(10),
            call_timeout: Duration::from_secs(90),
            metrics: Arc::default(),
        }
    }
}

impl StoreOptions {
    fn retry(&self) -> RetryConfig {
        RetryConfig {
            max_retries: self.retries_max,
            retry_timeout: self.retry_time_max,
            ..RetryConfig::default()
        }
    }

    /// The defaults, which the environment and the other options override.
    fn client(&self) -> ClientOptions {
        ClientOptions::new().with_timeout(self.http_timeout)
    }

    fn connector(&self) -> http::Connector {
        http::Connector {
            retries_max: self.retries_max,
            retry_time_max: self.retry_time_max,
            metrics: self.metrics.clone(),
            tls: Tls::default(),
        }
    }
}

/// Opens the store at a URL: `file:///dir`, `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or
/// `memory://`. Unset options are read from the environment (`AWS_*`, `GOOGLE_*`, `AZURE_*`).
///
/// Creates a missing local directory. Makes no requests; see [`crate::Manifests::verify_store`].
pub fn open_store(url: &str, options: &StoreOptions) -> Result<Arc<dyn ObjectStore>> {
    let bad = |reason: String| StorageError::Invalid(format!("object store {url:?}: {reason}"));
    let parsed = Url::parse(url).map_err(|e| bad(e.to_string()))?;
    let prefix = Path::from_url_path(parsed.path()).map_err(|e| bad(e.to_string()))?;
    let fail = |e: object_store::Error| bad(e.to_string());
    let env = settings::environment();
    let mut s3_delete = None;
    let inner: Arc<dyn ObjectStore> = match parsed.scheme() {
        "memory" => Arc::new(InMemory::new()),
        "file" => {
            let dir = parsed.to_file_path().map_err(|()| bad("not an absolute local path".into()))?;
            std::fs::create_dir_all(&dir).map_err(|e| bad(e.to_string()))?;
            Arc::new(local::DurableLocal::open(&dir).map_err(fail)?)
        }
        "s3" | "s3a" => {
            let (store, delete) = s3(&parsed, &prefix, &env, options).map_err(fail)?;
            s3_delete = delete;
            prefixed(store, prefix)
        }
        "gs" => {
            let mut b = GoogleCloudStorageBuilder::new().with_client_options(options.client());
            for (key, value) in settings::gcs(&env, options).map_err(fail)?.0 {
                b = b.with_config(key, value);
            }
            let b = b.with_url(url).with_retry(options.retry()).with_http_connector(options.connector());
            prefixed(Arc::new(b.build().map_err(fail)?), prefix)
        }
        "az" | "azure" | "abfs" | "abfss" => {
            let mut b = MicrosoftAzureBuilder::new().with_client_options(options.client());
            for (key, value) in settings::azure(&env, options).map_err(fail)?.0 {
                b = b.with_config(key, value);
            }
            let b = b.with_url(url).with_retry(options.retry()).with_http_connector(options.connector());
            prefixed(Arc::new(b.build().map_err(fail)?), prefix)
        }
        other => return Err(bad(format!("unknown scheme {other:?}; known: file, s3, gs, az, memory"))),
    };
    Ok(Arc::new(
        GuardedStore::new(inner, options.call_timeout, options.metrics.clone()).with_s3_delete(s3_delete),
    ))
}

fn s3(
    url: &Url,
    prefix: &Path,
    env: &Environment,
    options: &StoreOptions,
) -> object_store::Result<(Arc<dyn ObjectStore>, Option<S3Delete>)> {
    let settings = settings::s3(env, options)?;
    let is_signed = !settings.get("skip_signature").is_some_and(is_true);
    let (mut builder, mut client) = (AmazonS3Builder::new(), options.client());
    for (key, value) in settings.0 {
        match key {
            AmazonS3ConfigKey::Client(key) => client = client.with_config(key, value),
            key => builder = builder.with_config(key, value),
        }
    }
    let mut connector = options.connector();
    if let Some(file) = env.get("AWS_CA_BUNDLE") {
        let invalid = |reason: String| errors::generic(format!("AWS_CA_BUNDLE {file}: {reason}"));
        let pem = std::fs::read(file).map_err(|e| invalid(e.to_string()))?;
        // A ConfigMap into which a platform injects its CAs is empty at first.
        if !pem.trim_ascii().is_empty() {
            connector.tls.trust(&pem).map_err(|e| invalid(e.to_string()))?;
        }
    }
    let store = builder
        .with_bucket_name(url.host_str().unwrap_or_default())
        // Manifest commits depend on it, so no setting turns it off.
        .with_conditional_put(S3ConditionalPut::ETagMatch)
        .with_retry(options.retry())
        .with_client_options(client.clone())
        .with_http_connector(connector.clone())
        .build()?;
    let switch = options.config.get(settings::DISABLE_BULK_DELETE).or(env.get("AWS_DISABLE_BULK_DELETE"));
    let delete = S3Delete {
        store: store.clone(),
        prefix: prefix.clone(),
        client: connector.connect(&client)?,
        bulk_disabled: switch.is_some_and(|value| is_true(value)).into(),
    };
    Ok((Arc::new(store), is_signed.then_some(delete)))
}

fn prefixed(store: Arc<dyn ObjectStore>, prefix: Path) -> Arc<dyn ObjectStore> {
    if prefix.as_ref().is_empty() { store } else { Arc::new(PrefixStore::new(store, prefix)) }
}
