//! What a scope may read without owning it: the calls that it takes part in, the series that it is given, its Namespace objects and its
//! nodes. Writes, silences and alerts never go by this.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Deserializer, de::Error as _};

use super::{END_LABELS, ESCAPED, GLOB_BYTES_MAX, Glob, SCOPE_LABEL, Scope, ScopeEntry, decode};
use crate::place::Part;

/// Begins the text of a [`Sight`]. That has no slash, so releases without it reject the scope instead of reading less.
pub(super) const MARK: &str = ",+";

/// For some labels, the patterns of which one must match. The empty pattern matches a missing label.
pub(super) type Conditions = BTreeMap<String, BTreeSet<Glob>>;

/// Set on the scope of a query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Sight {
    /// By cluster.
    nodes: BTreeMap<String, BTreeSet<String>>,
}

impl ScopeEntry {
    /// Makes this an entry that only gives series to read, and requires `label` to match one of the patterns. The empty pattern, or none,
    /// stands for a missing label.
    #[must_use]
    pub fn giving(mut self, label: &str, patterns: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let globs = patterns.into_iter().map(|pattern| Glob(pattern.into()));
        let mut globs: BTreeSet<_> = globs.filter(|glob| glob.0.len() <= GLOB_BYTES_MAX).collect();
        if globs.is_empty() {
            globs.insert(Glob(String::new()));
        }
        self.series.insert(label.to_owned(), globs);
        self
    }

    fn gives<'a>(&self, label: &impl Fn(&str) -> Option<&'a str>) -> bool {
        let [cluster, namespace] = [Part::Cluster, Part::Namespace].map(|part| part.own(label));
        self.allows(cluster.unwrap_or(""), namespace.unwrap_or(""))
            && self.series.iter().all(|(name, globs)| {
                let value = label(name).unwrap_or("");
                globs.iter().any(|glob| glob.matches(value))
            })
    }
}

impl Scope {
    /// The scope for a query. It also shows the series of `given`, and the objects of `nodes`, which are listed by cluster.
    #[must_use]
    pub fn for_reading(&self, mut given: Vec<ScopeEntry>, nodes: BTreeMap<String, BTreeSet<String>>) -> Self {
        given.retain(|entry| !entry.series.is_empty());
        given.extend(self.given.iter().cloned());
        given.sort();
        given.dedup();
        Self { given: given.into(), sight: Some(Arc::new(Sight { nodes })), ..self.clone() }
    }

    /// Whether it comes from [`Self::for_reading`].
    pub fn is_for_reading(&self) -> bool {
        self.sight.is_some()
    }

    /// Only the clusters and namespaces that it owns. Every release with scopes can parse its text.
    #[must_use]
    pub fn owned(&self) -> Self {
        Self { given: Arc::default(), sight: None, ..self.clone() }
    }

    /// All of the clusters in which it owns something.
    #[must_use]
    pub fn whole_clusters(&self) -> Self {
        Self::new(self.entries.iter().map(|entry| ScopeEntry { namespace: None, ..entry.clone() }).collect())
    }

    /// The entries with the key `series`, which [`Self::entries`] omits.
    pub fn given(&self) -> &[ScopeEntry] {
        &self.given
    }

    /// Whether a query sees a series. That is [`Self::contains_labels`], unless the scope is [for reading](Self::for_reading).
    pub fn shows_series<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        let is_in_sight = || self.has_end(&label) || self.given.iter().any(|entry| entry.gives(&label));
        (self.contains_place(&label) || self.is_for_reading() && is_in_sight())
            && self.admits(label(SCOPE_LABEL).unwrap_or(""))
    }

    /// If both the edge and its end name a cluster, both count. Otherwise one cluster's writer could forge another's edges.
    fn has_end<'a>(&self, label: &impl Fn(&str) -> Option<&'a str>) -> bool {
        let cluster = Part::Cluster.own(label);
        Part::Namespace.own(label).is_none()
            && END_LABELS.iter().any(|end| {
                let [own, namespace] = end.map(|name| label(name).filter(|value| !value.is_empty()));
                [cluster.or(own), own.or(cluster)]
                    .iter()
                    .all(|cluster| self.contains(cluster.unwrap_or(""), namespace.unwrap_or("")))
            })
    }

    /// Whether a query sees an object that is in no namespace, although the scope may not contain it.
    pub fn shows_object(&self, cluster: &str, kind: &str, name: &str) -> bool {
        self.sight.as_ref().is_some_and(|sight| match kind {
            "Namespace" => self.contains(cluster, name),
            "Node" => sight.nodes.get(cluster).is_some_and(|nodes| nodes.contains(name)),
            _ => false,
        })
    }
}

impl Sight {
    /// Parses what follows [`MARK`].
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match parse_lists(text)? {
            ("", nodes) => Ok(Self { nodes }),
            _ => Err("expected nodes".to_owned()),
        }
    }

    pub(super) fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MARK)?;
        self.nodes.iter().try_for_each(|(cluster, nodes)| write_list(f, cluster, nodes.iter().map(|n| &**n)))
    }
}

/// Writes `;name:a:b`.
pub(super) fn write_list<'a>(
    f: &mut fmt::Formatter<'_>,
    name: &str,
    mut values: impl Iterator<Item = &'a str>,
) -> fmt::Result {
    write!(f, ";{}", utf8_percent_encode(name, ESCAPED))?;
    values.try_for_each(|value| write!(f, ":{}", utf8_percent_encode(value, ESCAPED)))
}

/// The text before the first list, and the lists.
pub(super) fn parse_lists(text: &str) -> Result<(&str, BTreeMap<String, BTreeSet<String>>), String> {
    let list = |text: &str| -> Result<(String, BTreeSet<String>), String> {
        let mut parts = text.split(':');
        Ok((decode(parts.next().unwrap_or(""))?, parts.map(decode).collect::<Result<_, _>>()?))
    };
    let mut parts = text.split(';');
    Ok((parts.next().unwrap_or(""), parts.map(list).collect::<Result<_, _>>()?))
}

/// An empty `series` must not turn the entry into one that owns its namespace.
pub(super) fn conditions<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Conditions, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a label in `series` needs a string or a list of strings")]
    enum Patterns {
        One(String),
        Many(Vec<String>),
    }
    let mut conditions = Conditions::new();
    for (label, patterns) in BTreeMap::<String, Patterns>::deserialize(deserializer)? {
        let patterns = match patterns {
            Patterns::One(one) => vec![one],
            Patterns::Many(many) => many,
        };
        if patterns.is_empty() || patterns.iter().any(|pattern| pattern.len() > GLOB_BYTES_MAX) {
            let reason = format!("{label:?} in `series` needs values of at most {GLOB_BYTES_MAX} bytes");
            return Err(D::Error::custom(reason));
        }
        conditions.insert(label, patterns.into_iter().map(Glob).collect());
    }
    if conditions.values().all(|globs| globs.iter().any(|glob| glob.0.is_empty())) {
        return Err(D::Error::custom("`series` needs a label whose values are not empty"));
    }
    Ok(conditions)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: &str =
        r#"[{"cluster":"eu","namespace":"shop"},{"namespace":"in","series":{"to":["a.b","shop*"]}}]"#;

    #[test]
    fn a_reader_sees_more_than_it_owns() {
        let own: Scope = serde_json::from_str(SHOP).unwrap();
        let reading = own.for_reading(Vec::new(), [("eu".into(), ["n/1".into()].into())].into());
        for (labels, is_shown) in [
            ("client_cluster=eu client_namespace=shop server_cluster=us server_namespace=bank", true),
            ("cluster=eu client_namespace=bank server_namespace=shop", true),
            ("cluster=eu client_namespace=bank server_namespace=pay", false),
            ("cluster=us client_namespace=bank server_cluster=eu server_namespace=shop", false),
            ("cluster=eu client_namespace=bank server_cluster=us server_namespace=shop", false),
            ("cluster=eu namespace=bank server_namespace=shop", false),
            ("namespace=in to=shop-1", true),
            ("namespace=in to=a.b", true),
            ("namespace=in to=a-b", false),
            ("namespace=in to=shop sextant_scope=/in", false),
            ("namespace=bank to=shop", false),
        ] {
            let label = |name: &str| labels.split(' ').find_map(|l| l.strip_prefix(name)?.strip_prefix('='));
            assert_eq!(reading.shows_series(label), is_shown, "{labels}");
            assert_eq!(reading.select(|m| m.matches(label(&m.name).unwrap_or(""))), is_shown, "{labels}");
            assert!(!reading.contains_labels(label) && !own.shows_series(label), "{labels}");
        }
        assert!(reading.shows_object("eu", "Node", "n/1") && reading.shows_object("eu", "Namespace", "shop"));
        assert!(!reading.shows_object("us", "Node", "n/1") && !reading.shows_object("eu", "Namespace", "in"));
        assert!(own.covers(&own.owned()) && !own.owned().covers(&own));
        assert_eq!(serde_json::to_string(&own).unwrap(), SHOP);
        for scope in [own, reading] {
            let text = scope.to_string();
            assert!(!text.rsplit(',').next().unwrap().contains('/'), "earlier releases must reject {text}");
            assert_eq!(text.parse(), Ok(scope));
        }
    }

    #[test]
    fn series_that_select_everything_are_errors() {
        for bad in ["null", "{}", r#"{"a":null}"#, r#"{"a":[]}"#, r#"{"a":""}"#] {
            let json = format!(r#"[{{"namespace":"a"}},{{"series":{bad}}}]"#);
            assert!(serde_json::from_str::<Scope>(&json).is_err(), "{bad}");
        }
        assert!(serde_json::from_str::<Scope>(r#"[{"series":{"a":"b"}}]"#).is_err());
    }
}
