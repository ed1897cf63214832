//! Resolves a monitor's references to Secrets, ConfigMaps and files.
//!
//! Whoever may create a monitor chooses where its requests go. So it gets only the Secrets and ConfigMaps of its own namespace, and
//! the agent's files, which include its token, only if the operator trusts that namespace.

use std::{collections::HashMap, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use kube::Client;
use serde_json::Value;
use sextant_config::Config;
use sextant_kubernetes::text;
use sextant_model::with_causes;

/// The files with which Prometheus reaches Kubernetes' components.
const ACCOUNT_FILES: [&str; 2] = [
    "/var/run/secrets/kubernetes.io/serviceaccount/token",
    "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt",
];
const READ_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) enum Unresolved {
    /// The monitor, its Secret or RBAC must change.
    Refused(String),
    /// The API server gave no answer, so the last settings stay in use.
    Unavailable(String),
}

/// Where Secrets and ConfigMaps are.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    Cluster(&'a Client),
    /// For a job that is never run. Any other object is assumed to exist.
    Manifests(&'a [Value]),
}

/// Reads each object of a namespace at most once.
pub(crate) struct Credentials<'a> {
    origin: Origin<'a>,
    namespace: &'a str,
    is_trusted: bool,
    /// Whether the monitor works without the service account's files, because agents stand in where they are needed.
    pub is_of_component: bool,
    /// Whether it has named one of them in vain.
    pub lacks_account: bool,
    /// By kind and name. A missing object is null.
    pub objects: HashMap<(&'static str, String), Value>,
}

impl<'a> Credentials<'a> {
    pub fn new(config: &Config, origin: Origin<'a>, namespace: &'a str) -> Self {
        let is_trusted = config.list("agent.scrape.trusted_namespaces").iter().any(|name| name == namespace);
        Self {
            origin,
            namespace,
            is_trusted,
            is_of_component: false,
            lacks_account: false,
            objects: HashMap::new(),
        }
    }

    /// The path of a file for the job, or null if the job does without it.
    pub fn file(&mut self, field: &str, path: &Value) -> Result<Value, Unresolved> {
        if self.is_of_component
            && let Some(path) = path.as_str().filter(|path| ACCOUNT_FILES.contains(path))
            && !(self.is_trusted && std::path::Path::new(path).exists())
        {
            self.lacks_account |= !self.is_trusted;
            return Ok(Value::Null);
        }
        self.allow_file(field).map(|()| path.clone())
    }

    pub fn allow_file(&self, field: &str) -> Result<(), Unresolved> {
        self.is_trusted.then_some(()).ok_or_else(|| {
            Unresolved::Refused(format!(
                "{field} would use a file of the agent; refer to a Secret, or add {} to agent.scrape.trusted_namespaces",
                self.namespace
            ))
        })
    }

    /// The string that a reference names. It is null if the reference is empty, or optional and missing.
    pub async fn read(
        &mut self,
        field: &str,
        kind: &'static str,
        reference: &Value,
    ) -> Result<Value, Unresolved> {
        let (name, key) = (text(reference, "/name"), text(reference, "/key"));
        if name.is_empty() {
            return Ok(Value::Null);
        }
        let explain = |reason: &str| format!("{field}: the {kind} {name:?}: {reason}");
        let id = (kind, name.to_owned());
        if !self.objects.contains_key(&id) {
            let object = self.origin.get(kind, self.namespace, name).await.map_err(|error| match error {
                Unresolved::Refused(reason) => Unresolved::Refused(explain(&reason)),
                Unresolved::Unavailable(reason) => Unresolved::Unavailable(explain(&reason)),
            })?;
            self.objects.insert(id.clone(), object);
        }
        let object = self.objects.get(&id).unwrap_or(&Value::Null);
        let problem = match data(kind, object, key) {
            Some(bytes) => match str::from_utf8(&bytes) {
                Ok(value) => return Ok(value.trim_end_matches(['\r', '\n']).into()),
                Err(_) => format!("the key {key:?} is not text"),
            },
            None if object.is_null() && matches!(self.origin, Origin::Manifests(_)) => {
                return Ok("assumed".into());
            }
            None if reference["optional"] == true => return Ok(Value::Null),
            None if !object.is_null() => format!("no key {key:?}"),
            None => "not found".to_owned(),
        };
        Err(Unresolved::Refused(explain(&problem)))
    }
}

impl Origin<'_> {
    /// A Secret or a ConfigMap, or null.
    pub async fn get(self, kind: &str, namespace: &str, name: &str) -> Result<Value, Unresolved> {
        if !is_name(name) || !is_name(namespace) {
            return Err(Unresolved::Refused("not a valid name".to_owned()));
        }
        let client = match self {
            Self::Cluster(client) => client,
            Self::Manifests(objects) => {
                let id =
                    |object| ["/kind", "/metadata/namespace", "/metadata/name"].map(|at| text(object, at));
                return Ok(objects
                    .iter()
                    .find(|o| id(o) == [kind, namespace, name])
                    .cloned()
                    .unwrap_or_default());
            }
        };
        let path = format!("/api/v1/namespaces/{namespace}/{}s/{name}", kind.to_lowercase());
        let request =
            http::Request::get(path).body(Vec::new()).map_err(|e| Unresolved::Refused(e.to_string()))?;
        match tokio::time::timeout(READ_TIMEOUT, client.request(request)).await {
            Ok(Ok(object)) => Ok(object),
            Ok(Err(kube::Error::Api(status))) if status.code == 404 => Ok(Value::Null),
            Ok(Err(kube::Error::Api(status))) if status.code == 403 => {
                Err(Unresolved::Refused(format!("RBAC does not allow `get` in {namespace}")))
            }
            Ok(Err(error)) => Err(Unresolved::Unavailable(with_causes(&error.to_string(), &error))),
            Err(_) => Err(Unresolved::Unavailable("no answer".to_owned())),
        }
    }
}

/// The value of a key of a Secret or a ConfigMap. Only a manifest has `stringData`.
pub(crate) fn data(kind: &str, object: &Value, key: &str) -> Option<Vec<u8>> {
    let (plain, encoded) = if kind == "Secret" { ("stringData", "data") } else { ("data", "binaryData") };
    let decode = || BASE64_STANDARD.decode(object[encoded][key].as_str()?.replace(['\r', '\n'], "")).ok();
    object[plain][key].as_str().map(Vec::from).or_else(decode)
}

/// A name becomes part of a URL, and must not lead to another resource.
pub(super) fn is_name(name: &str) -> bool {
    !name.starts_with('.') && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-.".contains(&b))
}
