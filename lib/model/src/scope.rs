//! Scopes: the clusters and namespaces of a tenant that a caller may access.

mod index;
mod sight;

use std::{fmt, str::FromStr, sync::Arc};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use xxhash_rust::xxh3::xxh3_128;

use self::sight::{Conditions, Sight};
use crate::{
    MatchOp, Matcher,
    place::{End, Part},
};

/// The labels that name the cluster of a series or stream. The first present one applies.
pub const CLUSTER_LABELS: [&str; 2] = Part::Cluster.labels();
/// Like [`CLUSTER_LABELS`], for the namespace.
pub const NAMESPACE_LABELS: [&str; 2] = Part::Namespace.labels();
/// The label with the entries that a team's aggregate comes from. It separates the aggregates of teams that share a namespace.
pub const SCOPE_LABEL: &str = "sextant_scope";
/// The cluster and namespace labels of the two ends of a service graph's edge.
const END_LABELS: [[&str; 2]; 2] = [End::Client.labels(), End::Server.labels()];

const GLOB_BYTES_MAX: usize = 253;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*');

/// A name in which `*` stands for any text. It never matches the empty name, which means that there is none.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
pub struct Glob(String);

impl Glob {
    fn new(text: String) -> Result<Self, String> {
        if text.is_empty() || text.len() > GLOB_BYTES_MAX {
            return Err(format!("a scope's cluster or namespace must have 1 to {GLOB_BYTES_MAX} bytes"));
        }
        Ok(Self(text))
    }

    /// The pattern as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the whole name matches.
    pub fn matches(&self, name: &str) -> bool {
        let Some((prefix, rest)) = self.0.split_once('*') else { return self.0 == name };
        let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
        let Some(between) = name.strip_prefix(prefix).and_then(|name| name.strip_suffix(suffix)) else {
            return false;
        };
        let mut parts = middle.split_terminator('*');
        !name.is_empty() && parts.try_fold(between, |text, part| Some(text.split_once(part)?.1)).is_some()
    }

    /// A matcher that accepts the same values of `label`.
    pub fn matcher(&self, label: &str) -> Matcher {
        if !self.0.contains('*') {
            return Matcher::equal(label, &self.0);
        }
        // Matchers have a fast path for patterns without escapes, and a hyphen needs none.
        let parts = Vec::from_iter(self.0.split('*').map(|part| regex::escape(part).replace(r"\-", "-")));
        let pattern = if parts.iter().all(String::is_empty) { ".+".to_owned() } else { parts.join(".*") };
        Matcher::new(label, MatchOp::Regex, pattern).expect("the pattern is short and escaped")
    }
}

/// One alternative of a [`Scope`]. A missing key matches any name, and also rows that have none.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScopeEntry {
    /// The clusters.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Glob>,
    /// The namespaces.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Glob>,
    /// If there are any, the entry owns nothing, and only gives these series to read.
    #[serde(default, deserialize_with = "sight::conditions", skip_serializing_if = "Conditions::is_empty")]
    series: Conditions,
}

impl ScopeEntry {
    /// Fails if a pattern is empty or too long.
    pub fn new(cluster: Option<&str>, namespace: Option<&str>) -> Result<Self, String> {
        let glob = |text: Option<&str>| text.map(|text| Glob::new(text.to_owned())).transpose();
        Ok(Self { cluster: glob(cluster)?, namespace: glob(namespace)?, series: Conditions::new() })
    }

    fn allows(&self, cluster: &str, namespace: &str) -> bool {
        let allows = |glob: &Option<Glob>, name| glob.as_ref().is_none_or(|glob| glob.matches(name));
        allows(&self.namespace, namespace) && allows(&self.cluster, cluster)
    }
}

/// A key without a value, as a template leaves it, must not mean "any".
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Glob>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    Glob::new(text.unwrap_or_default()).map(Some).map_err(D::Error::custom)
}

/// A part of a tenant's data. It has at least one entry, and its entries are sorted and distinct.
///
/// In YAML and JSON it is a list of entries. As text it is `eu/shop-*,us/`, with other characters percent-encoded.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Scope {
    entries: Arc<[ScopeEntry]>,
    /// The positions of the entries, sorted by their namespace. It is empty here unless it is a plain name.
    index: Arc<[(String, usize)]>,
    given: Arc<[ScopeEntry]>,
    sight: Option<Arc<Sight>>,
}

impl Scope {
    /// `None` unless an entry owns something.
    pub fn from_entries(entries: Vec<ScopeEntry>) -> Option<Self> {
        Some(Self::new(entries)).filter(|scope| !scope.entries.is_empty())
    }

    fn new(mut entries: Vec<ScopeEntry>) -> Self {
        entries.sort();
        entries.dedup();
        let given = entries.extract_if(.., |entry| !entry.series.is_empty()).collect();
        let plain = |entry: &ScopeEntry| {
            entry.namespace.clone().map(|glob| glob.0).filter(|name| !name.contains('*')).unwrap_or_default()
        };
        let mut index = Vec::from_iter(entries.iter().map(plain).zip(0..));
        index.sort();
        Self { entries: entries.into(), index: index.into(), given, sight: None }
    }

    /// The alternatives.
    pub fn entries(&self) -> &[ScopeEntry] {
        &self.entries
    }

    /// What either scope contains.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        Self::new([self.entries(), self.given(), other.entries(), other.given()].concat())
    }

    /// The entries that `keep` accepts, if there are any.
    pub fn filter(&self, keep: impl Fn(&ScopeEntry) -> bool) -> Option<Self> {
        Self::from_entries(self.entries.iter().filter(|entry| keep(entry)).cloned().collect())
    }

    /// Whether a row is inside. Pass `""` for a name that it lacks.
    pub fn contains(&self, cluster: &str, namespace: &str) -> bool {
        let named = &self.index[self.index.partition_point(|(name, _)| name.as_str() < namespace)..];
        let named = named.iter().take_while(|(name, _)| name == namespace);
        let candidates = named.chain(self.index.iter().take_while(|(name, _)| name.is_empty()));
        let mut entries = candidates.map(|(_, position)| &self.entries[*position]);
        entries.any(|entry| entry.allows(cluster, namespace))
    }

    /// A value of [`SCOPE_LABEL`] for entries that are too many to list. Only this same scope admits it.
    pub fn digest(&self) -> String {
        format!("{:032x}", xxh3_128(self.owned().to_string().as_bytes()))
    }

    /// Whether a value of [`SCOPE_LABEL`] is empty or names only what is inside.
    pub fn admits(&self, value: &str) -> bool {
        value.is_empty() || value.parse().map_or_else(|_| value == self.digest(), |all| self.covers(&all))
    }

    /// Whether a series, stream or alert is inside. `label` looks up one of its labels.
    ///
    /// An edge of the service graph has no namespace of its own. It is inside if all its ends with a namespace are. If neither has
    /// one, its ends with a cluster decide.
    pub fn contains_labels<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.contains_place(&label) && self.admits(label(SCOPE_LABEL).unwrap_or(""))
    }

    fn contains_place<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        let (cluster, namespace) = (Part::Cluster.own(&label), Part::Namespace.own(&label));
        let is_inside = self.contains(cluster.unwrap_or(""), namespace.unwrap_or(""));
        if is_inside || namespace.is_some() {
            return is_inside;
        }
        let ends = END_LABELS.map(|end| end.map(|name| label(name).unwrap_or("")));
        let deciding = usize::from(ends.iter().any(|[_, namespace]| !namespace.is_empty()));
        let mut ends = ends.into_iter().filter(|end| !end[deciding].is_empty()).peekable();
        ends.peek().is_some() && ends.all(|[own, namespace]| self.contains(cluster.unwrap_or(own), namespace))
    }

    /// Whether everything in `other` is inside.
    pub fn covers(&self, other: &Self) -> bool {
        // Only a `*` matches a `*`, so a pattern that matches another's text matches all that the other does.
        let contains =
            |entry: &ScopeEntry| self.contains(text(entry.cluster.as_ref()), text(entry.namespace.as_ref()));
        other.entries.iter().all(contains)
            && other.given.iter().all(|entry| contains(entry) || self.given.contains(entry))
    }
}

fn decode(encoded: &str) -> Result<String, String> {
    percent_decode_str(encoded).decode_utf8().map(String::from).map_err(|e| e.to_string())
}

/// What stands between the cluster and the namespace. Releases that cannot give series must reject such an entry.
fn separator(is_owned: bool) -> char {
    if is_owned { '/' } else { ':' }
}

fn text(glob: Option<&Glob>) -> &str {
    glob.map_or("", Glob::as_str)
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, entry) in self.entries.iter().chain(self.given()).enumerate() {
            let [cluster, namespace] = [&entry.cluster, &entry.namespace]
                .map(|glob| utf8_percent_encode(text(glob.as_ref()), ESCAPED));
            let separator = separator(entry.series.is_empty());
            write!(f, "{}{cluster}{separator}{namespace}", if i == 0 { "" } else { "," })?;
            for (label, globs) in &entry.series {
                sight::write_list(f, label, globs.iter().map(Glob::as_str))?;
            }
        }
        self.sight.as_ref().map_or(Ok(()), |sight| sight.write(f))
    }
}

impl FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const EXPECTED: &str = "expected cluster/namespace";
        let name = |encoded: &str| (!encoded.is_empty()).then(|| decode(encoded)).transpose();
        let entry = |text: &str| -> Result<ScopeEntry, String> {
            let (place, series) =
                if text.contains('/') { (text, Default::default()) } else { sight::parse_lists(text)? };
            let (cluster, namespace) = place.split_once(separator(series.is_empty())).ok_or(EXPECTED)?;
            let entry = ScopeEntry::new(name(cluster)?.as_deref(), name(namespace)?.as_deref())?;
            Ok(series.into_iter().fold(entry, |entry, (label, patterns)| entry.giving(&label, patterns)))
        };
        let (entries, sight) = match text.split_once(sight::MARK) {
            Some((entries, sight)) => (entries, Some(Arc::new(Sight::parse(sight)?))),
            None => (text, None),
        };
        let entries = entries.split(',').map(entry).collect::<Result<_, _>>()?;
        Ok(Self { sight, ..Self::from_entries(entries).ok_or(EXPECTED)? })
    }
}

impl Serialize for Scope {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.entries.iter().chain(self.given()))
    }
}

impl<'de> Deserialize<'de> for Scope {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries = Vec::deserialize(deserializer)?;
        if entries.is_empty() {
            return Err(D::Error::custom("a scope needs at least one entry; omit it for the whole tenant"));
        }
        Self::from_entries(entries).ok_or_else(|| D::Error::custom("a scope needs an entry without `series`"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(text: &str) -> Scope {
        text.parse().unwrap()
    }

    #[test]
    fn rows_without_a_name_need_an_entry_without_one() {
        let own = scope("eu/shop-*,us/,/tools");
        for (cluster, namespace) in
            [("eu", "shop-a"), ("eu", "shop-"), ("us", ""), ("us", "x"), ("", "tools")]
        {
            assert!(own.contains(cluster, namespace), "{cluster}/{namespace}");
        }
        for (cluster, namespace) in [("eu", ""), ("eu", "shop"), ("eu2", "shop-a"), ("", "shop-a"), ("", "")]
        {
            assert!(!own.contains(cluster, namespace), "{cluster}/{namespace}");
        }
        assert!(!scope("/*").contains("eu", "") && !scope("/*").covers(&scope("eu/")));
        assert!(own.covers(&scope("eu/shop-a*,us/x")) && !own.covers(&scope("eu/shop*")));
    }

    #[test]
    fn lookups_text_and_covering_agree_with_containment() {
        let names = ["", "a", "aa", "a-b", "a.b", "a\nb", "aba", r"a\-", "é/,"];
        let globs =
            ["", "*", "**", "a", "a*a", "a-*", "a.*", "*b*", "a*b*a", "a**b", "*%5C-", "%C3%A9%2F%2C"];
        for own in globs.map(|glob| scope(&format!("/{glob},{glob}/a"))) {
            assert_eq!(scope(&own.to_string()), own);
            let lookups = own.lookups();
            let wider = globs.map(|glob| scope(&format!("/{glob},/a")));
            for n in (0..names.len().pow(4)).step_by(47) {
                let label = |name: &str| {
                    let at = CLUSTER_LABELS.iter().chain(&NAMESPACE_LABELS).position(|l| *l == name)?;
                    Some(names[n / names.len().pow(u32::try_from(at).ok()?) % names.len()])
                };
                let is_selected =
                    own.select(|m| lookups.contains(m) && m.matches(label(&m.name).unwrap_or("")));
                assert_eq!(own.contains_labels(label), is_selected, "{own} {n}");
                let other = &wider[n % wider.len()];
                assert!(!is_selected || !other.covers(&own) || other.contains_labels(label), "{other} {own}");
            }
        }
    }

    #[test]
    fn empty_values_are_errors() {
        for bad in ["[]", "null", r#"[{"namespace":null}]"#, r#"[{"cluster":""}]"#, r#"[{"namespaces":"a"}]"#]
        {
            assert!(serde_json::from_str::<Scope>(bad).is_err(), "{bad}");
        }
        let json = r#"[{"namespace":"a"},{"cluster":"eu"}]"#;
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Scope>(json).unwrap()).unwrap(), json);
    }
}
