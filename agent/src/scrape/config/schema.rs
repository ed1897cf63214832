//! The keys of Prometheus' configuration file.
//!
//! As in Prometheus, a key without a value is its type's zero, even where the default is not.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use serde_json::Value;
use sextant_relabel::RelabelSection as Rule;

use super::values::{Bytes, Interval, Unsupported};

/// Declares a mapping. The keys after `unsupported` are accepted only if they ask for nothing.
macro_rules! section {
    ($name:ident { $($(#[$attribute:meta])* $key:ident: $type:ty,)* } $(unsupported $($unsupported:ident)+)?) => {
        #[derive(Default, PartialEq, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub(super) struct $name {
            $($(#[$attribute])* pub $key: $type,)*
            $($(#[allow(dead_code)] $unsupported: Unsupported,)+)?
        }
    };
}

/// Declares a mapping with the keys that both `global` and a job have.
macro_rules! scrape_section {
    ($name:ident { $($keys:tt)* } unsupported $($unsupported:ident)*) => {
        section! {
            $name {
                scrape_interval: Option<Interval>,
                scrape_timeout: Option<Interval>,
                scrape_protocols: Vec<String>,
                scrape_native_histograms: Option<bool>,
                always_scrape_classic_histograms: Option<bool>,
                scrape_failure_log_file: String,
                metric_name_validation_scheme: String,
                metric_name_escaping_scheme: String,
                body_size_limit: Option<Bytes>,
                sample_limit: u64,
                label_limit: u64,
                label_name_length_limit: u64,
                label_value_length_limit: u64,
                target_limit: u64,
                keep_dropped_targets: u64,
                $($keys)*
            }
            unsupported convert_classic_histograms_to_nhcb extra_scrape_metrics $($unsupported)*
        }
    };
}

section! {
    File {
        global: Global,
        scrape_configs: Vec<Job>,
        // The ruler reads these two.
        #[allow(dead_code)]
        alerting: Value,
        #[allow(dead_code)]
        rule_files: Value,
        otlp: Value,
        remote_read: Value,
        remote_write: Value,
        runtime: Value,
        storage: Value,
        tracing: Value,
    }
    unsupported scrape_config_files
}

scrape_section! {
    Global {
        external_labels: BTreeMap<String, String>,
        // The ruler reads these two.
        #[allow(dead_code)]
        evaluation_interval: Option<Interval>,
        #[allow(dead_code)]
        rule_query_offset: Option<Interval>,
        query_log_file: String,
    }
    unsupported
}

scrape_section! {
    Job {
        job_name: String,
        #[serde(deserialize_with = "present")]
        metrics_path: Option<String>,
        scheme: String,
        params: BTreeMap<String, Vec<String>>,
        honor_labels: bool,
        #[serde(deserialize_with = "present")]
        honor_timestamps: Option<bool>,
        track_timestamps_staleness: bool,
        #[serde(deserialize_with = "present")]
        enable_compression: Option<bool>,
        #[serde(deserialize_with = "present")]
        follow_redirects: Option<bool>,
        // This only permits HTTP/2. Scrapes use HTTP/1.1 either way.
        #[allow(dead_code)]
        enable_http2: bool,
        fallback_scrape_protocol: String,
        basic_auth: Option<BasicAuth>,
        authorization: Option<Authorization>,
        bearer_token: String,
        bearer_token_file: String,
        tls_config: Tls,
        static_configs: Vec<Group>,
        kubernetes_sd_configs: Vec<KubernetesSd>,
        file_sd_configs: Vec<FileSd>,
        dns_sd_configs: Vec<DnsSd>,
        relabel_configs: Vec<Rule>,
        metric_relabel_configs: Vec<Rule>,
    }
    unsupported
        aws_sd_configs azure_sd_configs consul_sd_configs digitalocean_sd_configs docker_sd_configs
        dockerswarm_sd_configs ec2_sd_configs ecs_sd_configs eureka_sd_configs gce_sd_configs
        hetzner_sd_configs http_sd_configs ionos_sd_configs kuma_sd_configs
        lightsail_sd_configs linode_sd_configs marathon_sd_configs msk_sd_configs nerve_sd_configs nomad_sd_configs
        openstack_sd_configs ovhcloud_sd_configs puppetdb_sd_configs scaleway_sd_configs serverset_sd_configs
        stackit_sd_configs triton_sd_configs uyuni_sd_configs vultr_sd_configs
        oauth2 proxy_url no_proxy proxy_from_environment proxy_connect_header http_headers
        native_histogram_bucket_limit native_histogram_min_bucket_factor
}

section! {
    KubernetesSd {
        role: String,
        api_server: String,
        kubeconfig_file: String,
        namespaces: Namespaces,
        selectors: Vec<Selector>,
        attach_metadata: AttachMetadata,
        basic_auth: Option<BasicAuth>,
        authorization: Option<Authorization>,
        bearer_token: String,
        bearer_token_file: String,
        tls_config: Tls,
        proxy_url: String,
        // These only permit what an API server does not require.
        follow_redirects: bool,
        enable_http2: bool,
    }
    unsupported oauth2 no_proxy proxy_from_environment proxy_connect_header http_headers
}

section! {
    Namespaces { own_namespace: bool, names: Vec<String>, }
}

section! {
    Selector { role: String, label: String, field: String, }
}

section! {
    AttachMetadata { node: bool, namespace: bool, }
}

section! {
    FileSd { files: Vec<String>, refresh_interval: Option<Interval>, }
}

section! {
    DnsSd { names: Vec<String>, r#type: String, port: u16, refresh_interval: Option<Interval>, }
}

section! {
    BasicAuth { username: String, username_file: String, password: String, password_file: String, }
    unsupported username_ref password_ref
}

section! {
    Authorization { r#type: String, credentials: String, credentials_file: String, }
    unsupported credentials_ref
}

section! {
    Tls {
        ca: String,
        ca_file: String,
        cert: String,
        cert_file: String,
        key: String,
        key_file: String,
        server_name: String,
        min_version: String,
        max_version: String,
        insecure_skip_verify: bool,
    }
    unsupported ca_ref cert_ref key_ref
}

section! {
    Group { targets: Vec<String>, labels: BTreeMap<String, String>, }
}

/// Distinguishes a key without a value from an absent one.
fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}
