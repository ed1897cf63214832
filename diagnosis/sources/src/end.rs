//! The labels that identify a client or a server.

use regex::Regex;
use serde::Deserialize;
use sextant_model::place::Part;

/// The groups of a [`Pattern`].
pub(crate) const HOST_GROUP: &str = "host";
pub(crate) const NAMESPACE_GROUP: &str = "namespace";
/// The words that may follow `NAMESPACE-NAME`, such as those of the port `http-web`.
pub(crate) const TRAILING_WORDS: std::ops::RangeInclusive<usize> = 1..=3;

/// In each list, the first label with a value applies.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct End {
    pub cluster: Option<String>,
    /// A mesh has its own names for clusters, so this matters only if it differs between the ends.
    pub mesh_cluster: Option<String>,
    pub namespace: Vec<String>,
    pub name: Vec<String>,
    pub pod: Vec<String>,
    pub host: Vec<String>,
    pub pattern: Option<Pattern>,
    #[serde(skip)]
    pub is_target: bool,
}

/// Finds a Service in a proxy's name for it. Without a group for the namespace, that for the host begins with `NAMESPACE-NAME-`.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct Pattern {
    pub(crate) text: String,
    regex: Regex,
}

impl End {
    /// The labels with which scrapers and SDKs identify the process that has a metric, before their dots are escaped.
    pub(crate) fn of_target() -> Self {
        let place = |part: Part| part.attributes().map(str::to_owned).into();
        let names = "k8s.deployment.name deployment statefulset service.name application app service job";
        Self {
            namespace: place(Part::Namespace),
            pod: place(Part::Pod),
            name: names.split(' ').map(str::to_owned).collect(),
            is_target: true,
            ..Self::default()
        }
    }

    pub fn labels(&self) -> impl Iterator<Item = &str> {
        let lists = [&self.namespace, &self.name, &self.pod, &self.host].into_iter().flatten();
        lists.chain(&self.cluster).chain(&self.mesh_cluster).map(String::as_str)
    }

    pub(crate) fn labels_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let lists =
            [&mut self.namespace, &mut self.name, &mut self.pod, &mut self.host].into_iter().flatten();
        lists.chain(&mut self.cluster).chain(&mut self.mesh_cluster)
    }

    /// Whether its hosts are found among the known Services.
    pub fn has_joined_hosts(&self) -> bool {
        self.pattern.as_ref().is_some_and(|pattern| !pattern.has_group(NAMESPACE_GROUP))
    }

    /// The host name that a value of `host` stands for. `exists` gets a namespace and a name. `identity.rs` has the same in PromQL.
    pub fn host_name(&self, value: &str, exists: impl Fn(&str, &str) -> bool) -> String {
        let Some(found) = self.pattern.as_ref().and_then(|pattern| pattern.regex.captures(value)) else {
            return value.to_owned();
        };
        let host = found.name(HOST_GROUP).map_or("", |group| group.as_str());
        let split = || {
            let ends = host.rmatch_indices('-').take(*TRAILING_WORDS.end()).map(|(end, _)| &host[..end]);
            let mut splits = ends.flat_map(|joined| {
                joined.match_indices('-').map(move |(at, _)| (&joined[..at], &joined[at + 1..]))
            });
            splits.find(|(namespace, name)| exists(namespace, name))
        };
        let stated = found.name(NAMESPACE_GROUP).map(|namespace| (namespace.as_str(), host));
        stated
            .or_else(split)
            .map_or_else(|| host.to_owned(), |(namespace, name)| format!("{name}.{namespace}.svc"))
    }
}

impl Pattern {
    fn has_group(&self, name: &str) -> bool {
        self.regex.capture_names().flatten().any(|own| own == name)
    }
}

impl TryFrom<String> for Pattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let regex =
            sextant_model::anchored_regex(&text).map_err(|reason| format!("invalid pattern: {reason}"))?;
        Some(Self { text, regex })
            .filter(|pattern| pattern.has_group(HOST_GROUP))
            .ok_or_else(|| format!("a pattern needs a group such as (?P<{HOST_GROUP}>.+)"))
    }
}
