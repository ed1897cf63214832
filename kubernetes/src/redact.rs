//! Replaces secret values with keyed hashes, so that a change is visible and the value is not.

use serde_json::{Map, Value};

use crate::{
    HashKey, ObjectRef, helm, redact_message,
    sensitive::{
        holds_secret, is_reference, is_secret_field, is_secret_key, is_secret_setting, is_secret_variable,
        merged, url_passwords, without_quoted_secret,
    },
    settings::secret_values,
    text,
};

/// The annotations of a Secret that stay readable. One that ends in `/` is a prefix.
const SECRET_ANNOTATIONS: &[&str] = &[
    "argocd.argoproj.io/sync-wave",
    "argocd.argoproj.io/tracking-id",
    "cert-manager.io/",
    "helm.sh/",
    "kubernetes.io/service-account.name",
    "kubernetes.io/service-account.uid",
    "meta.helm.sh/",
];

/// Kinds that are credentials, in OpenShift and Dex. Some have the token as their name.
const TOKEN_KINDS: &[&str] =
    &["AuthCode", "OAuthAccessToken", "OAuthAuthorizeToken", "RefreshToken", "UserOAuthAccessToken"];
/// Kinds that hold credentials beside `metadata`, as a Secret does.
const CLIENT_KINDS: &[&str] = &["OAuth2Client", "OAuthClient", "OfflineSessions", "SigningKey"];

/// JSON in a string is followed this many times. Deeper text is hashed whole.
const NESTING_MAX: usize = 3;

/// Hashes the values of Secrets and Helm releases, wherever in `object` they are, and values that look like credentials.
/// `object` needs its `kind`. Redact it only once: a hash is hashed again.
pub fn redact(object: &mut Value, key: &HashKey) {
    let namespace = text(object, "/metadata/namespace").to_owned();
    Redactor { key, namespace: &namespace, nesting: 0, is_in_file: false }.value("", object);
}

/// Like [`redact`], for an event of the API server's audit log. Its bodies may be patches, lists or tables, which do not name their
/// kind. A caller that has no lasting key may use a random one.
pub fn redact_audit_event(event: &mut Value, key: &HashKey) {
    let [namespace, name, resource] =
        ["/objectRef/namespace", "/objectRef/name", "/objectRef/resource"].map(|p| text(event, p).to_owned());
    let redactor = Redactor { key, namespace: &namespace, nesting: 0, is_in_file: false };
    let is_of = |kinds: &[&str]| kinds.iter().any(|kind| resource.starts_with(&kind.to_ascii_lowercase()));
    let is_secret = resource == "secrets"
        || (resource == "configmaps" && name.starts_with("sh.helm.release."))
        || is_of(TOKEN_KINDS)
        || is_of(CLIENT_KINDS);
    for (field, value) in event.as_object_mut().into_iter().flatten() {
        match field.as_str() {
            "requestObject" | "responseObject" if is_secret => redactor.secret(value, &name),
            "requestObject" | "responseObject" => redactor.value("", value),
            // The reason for a rejection may quote the request.
            "responseStatus" if is_secret && value["code"] != 403 && value["code"] != 404 => {
                for (field, value) in value.as_object_mut().into_iter().flatten() {
                    if matches!(field.as_str(), "message" | "details") {
                        redactor.hash_all(&[&name, field], value);
                    }
                }
            }
            "responseStatus" => redactor.value("", value),
            // Admission webhooks record their patches here.
            "annotations" => {
                for (field, value) in value.as_object_mut().into_iter().flatten() {
                    match is_secret && !field.starts_with("authorization.k8s.io/") {
                        true => redactor.hash_all(&[&name, field], value),
                        false => redactor.value("", value),
                    }
                }
            }
            _ => {}
        }
    }
}

#[derive(Clone, Copy)]
struct Redactor<'a> {
    key: &'a HashKey,
    namespace: &'a str,
    nesting: usize,
    /// Within a value of a ConfigMap.
    is_in_file: bool,
}

impl Redactor<'_> {
    /// Redacts the value of the field `name`, or an item of it.
    fn value(self, name: &str, value: &mut Value) {
        match value {
            Value::Object(_) if is_secret(value) => self.secret(value, ""),
            Value::Object(_) => self.object(name, value),
            Value::Array(items) => {
                let mut flag = None::<String>;
                for item in items {
                    let is_flag = |text: &&str| text.starts_with("--") && !text.contains(['=', ' ']);
                    let next = item.as_str().filter(is_flag).map(str::to_owned);
                    match flag.filter(|flag| next.is_none() && is_secret_setting(flag)) {
                        Some(flag) => self.variable(&flag, item),
                        None => self.value(name, item),
                    }
                    flag = next;
                }
            }
            Value::String(text) => self.text(name, text),
            _ => {}
        }
    }

    fn object(self, name: &str, object: &mut Value) {
        if let Some(kind) = text(object, "/kind").strip_suffix("List").map(str::to_owned)
            && let Some(Value::Array(items)) = object.get_mut("items")
        {
            for item in items.iter_mut().filter_map(Value::as_object_mut).filter(|_| !kind.is_empty()) {
                item.entry("kind").or_insert(kind.as_str().into());
            }
        }
        let has_rules = object["kind"] == "PrometheusRule";
        let Value::Object(fields) = object else { return };
        if matches!(name, "labels" | "matchLabels" | "nodeSelector") && fields.values().all(Value::is_string)
        {
            return;
        }
        let variable = variable_name(fields);
        let is_about_secret = |field| fields.get(field).is_some_and(|about| about["kind"] == "Secret");
        let is_about_secret = is_about_secret("involvedObject") || is_about_secret("regarding");
        for (field, value) in fields {
            match (field.as_str(), &variable, &mut *value) {
                ("value", Some(variable), Value::String(_)) => self.variable(variable, value),
                // The ruler evaluates what is stored.
                ("spec", _, _) if has_rules => {}
                ("binaryData" | "stringData", _, Value::Object(_)) => self.hash_all(&[field], value),
                ("message" | "note", _, Value::String(text)) if is_about_secret => {
                    *text = redact_message(text, &ObjectRef { kind: "Secret".into(), ..Default::default() })
                }
                (_, _, Value::String(_))
                    if is_secret_field(field) || (name == "data" && is_secret_setting(field)) =>
                {
                    self.variable(field, value)
                }
                (_, _, Value::String(text)) if self.is_in_file && is_secret_key(field, text) => {
                    self.variable(field, value)
                }
                (_, _, Value::Number(_)) if self.is_in_file && is_secret_field(field) => {
                    self.variable(field, value)
                }
                _ => Redactor { is_in_file: self.is_in_file || name == "data", ..self }.value(field, value),
            }
        }
    }

    /// Hashes all but the fields that are known to be harmless. `name` serves if the object has none.
    fn secret(self, secret: &mut Value, name: &str) {
        let given = |pointer, default| secret.pointer(pointer).and_then(Value::as_str).unwrap_or(default);
        let name = given("/metadata/name", name).to_owned();
        let namespace = given("/metadata/namespace", self.namespace).to_owned();
        let this = Redactor { namespace: &namespace, ..self };
        let is_token = TOKEN_KINDS.contains(&text(secret, "/kind")) && !name.starts_with("sha256~");
        let chart = helm::is_release(secret).then(|| helm::chart_annotations(secret)).flatten();
        let fields = match secret {
            Value::Object(fields) => fields,
            Value::Array(items) => return items.iter_mut().for_each(|item| this.secret(item, &name)),
            _ => return this.hash_all(&[&name], secret),
        };
        for (field, value) in fields.iter_mut() {
            match (field.as_str(), &mut *value) {
                ("apiVersion" | "kind" | "type" | "op" | "path", Value::String(_)) => {}
                ("immutable", Value::Bool(_)) => {}
                ("items", _) => this.secret(value, &name),
                ("metadata", Value::Object(metadata)) => {
                    if let Some(value) = metadata.get_mut("name").filter(|_| is_token) {
                        this.hash_all(&[], value);
                    }
                    if let Some(annotations) = metadata.get_mut("annotations") {
                        this.secret_annotations(annotations, &name);
                    }
                }
                _ => this.hash_all(&[&name, field], value),
            }
        }
        if let Some(chart) = chart
            && let Some(Value::Object(metadata)) = fields.get_mut("metadata")
            && let Value::Object(annotations) = metadata.entry("annotations").or_insert(Map::new().into())
        {
            annotations.extend(chart);
        }
    }

    fn secret_annotations(self, annotations: &mut Value, secret: &str) {
        let Value::Object(annotations) = annotations else { return self.hash_all(&[secret], annotations) };
        for (name, value) in annotations {
            let allows = |entry: &&str| name == entry || (entry.ends_with('/') && name.starts_with(entry));
            match SECRET_ANNOTATIONS.iter().any(allows) {
                true => self.value(name, value),
                false => self.hash_all(&[secret, "annotations", name], value),
            }
        }
    }

    /// The hash does not depend on the object, so that it is the same in a Deployment, its ReplicaSets and their pods.
    fn variable(self, name: &str, value: &mut Value) {
        let is_harmless = |text: &str| matches!(text, "" | "true" | "false") || is_reference(text);
        if !value.as_str().is_some_and(is_harmless) {
            self.hash_all(&[name], value);
        }
    }

    /// Keeps only the structure and the names of fields.
    fn hash_all(self, place: &[&str], value: &mut Value) {
        match value {
            Value::Null => {}
            Value::Object(fields) => {
                fields.iter_mut().for_each(|(name, value)| self.hash_all(&[place, &[name]].concat(), value))
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.hash_all(place, item)),
            Value::String(text) => *text = self.hash(place, text),
            other => *other = self.hash(place, &other.to_string()).into(),
        }
    }

    fn hash(self, place: &[&str], text: &str) -> String {
        self.key.hash(&[&[self.namespace], place].concat(), text)
    }

    fn text(self, name: &str, text: &mut String) {
        let without_bom = text.trim_start_matches('\u{feff}');
        if without_bom.trim_start().starts_with(['{', '['])
            && let Ok(original) = serde_json::from_str::<Value>(without_bom)
        {
            if self.nesting == NESTING_MAX {
                return *text = self.hash(&[name], text);
            }
            let mut json = original.clone();
            Redactor { nesting: self.nesting + 1, ..self }.value("", &mut json);
            if json != original {
                *text = if text.trim().contains('\n') { format!("{json:#}") } else { json.to_string() };
            }
            return;
        }
        if matches!(name, "message" | "error")
            && let Some(start) = without_quoted_secret(text, false)
        {
            *text = start;
        }
        // These prefixes are gzip and zip in base64, in which some tools keep copies of objects.
        if text.starts_with("H4sI") || text.starts_with("UEsDB") || holds_secret(text) {
            return *text = self.hash(&[name], text);
        }
        if let Some((flag, value)) = text.split_once('=')
            && flag.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
            && matches!(name, "args" | "command")
            && is_secret_setting(flag)
        {
            let mut value = Value::from(value);
            self.variable(flag, &mut value);
            return *text = format!("{flag}={}", value.as_str().unwrap_or_default());
        }
        let mut passwords = url_passwords(text);
        if self.is_in_file || text.trim().contains('\n') && !matches!(name, "message" | "error") {
            passwords.extend(secret_values(text));
        }
        let (mut redacted, mut end) = (String::new(), 0);
        for password in merged(passwords) {
            redacted += text.get(end..password.start).unwrap_or_default();
            end = password.end;
            redacted += &self.hash(&["url"], text.get(password).unwrap_or_default());
        }
        if end > 0 {
            *text = redacted + text.get(end..).unwrap_or_default();
        }
    }
}

/// Whether an object is treated like a Secret. A mere reference to one is not.
fn is_secret(object: &Value) -> bool {
    let has = |names: &[&str]| names.iter().any(|name| object.get(name).is_some());
    match object["kind"].as_str() {
        Some("Secret") => has(&["metadata", "data", "stringData"]),
        Some("ConfigMap") => helm::is_release(object),
        Some(kind) => {
            (TOKEN_KINDS.contains(&kind) || CLIENT_KINDS.contains(&kind))
                && has(&["metadata"])
                && !has(&["spec"])
        }
        None => false,
    }
}

/// The name under which the field `value` is secret: in an environment variable, a parameter, a header or a JSON patch.
fn variable_name(fields: &Map<String, Value>) -> Option<String> {
    fields.get("value")?;
    let text = |name| fields.get(name).and_then(Value::as_str);
    let patched = text("op").and(text("path")).filter(|path| {
        (path.contains("/env/") && path.ends_with("/value"))
            || path.rsplit('/').next().is_some_and(is_secret_setting)
    });
    text("name").filter(|name| is_secret_variable(name)).or(patched).map(str::to_owned)
}
