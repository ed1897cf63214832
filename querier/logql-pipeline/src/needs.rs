//! Sets of needed label names, computed from the end of a pipeline to its start.

use std::{collections::BTreeSet, ops::Bound};

use crate::pipeline::LabelUse;

/// Suffix for a parsed label whose name the stream or the metadata already has.
pub(crate) const EXTRACTED: &str = "_extracted";

/// A set of names, or its complement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    Only(BTreeSet<String>),
    Except(BTreeSet<String>),
}

impl Needs {
    pub(crate) fn of(labels: &LabelUse) -> Self {
        match labels {
            LabelUse::All => Self::all(),
            LabelUse::Only(names) | LabelUse::Apart { metadata: names, .. } => {
                Self::Only(names.iter().cloned().collect())
            }
            LabelUse::Except(names) => Self::Except(names.iter().cloned().collect()),
        }
    }

    pub(crate) fn all() -> Self {
        Self::Except(BTreeSet::new())
    }

    pub(crate) fn is_all(&self) -> bool {
        matches!(self, Self::Except(names) if names.is_empty())
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::Only(names) if names.is_empty())
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        match self {
            Self::Only(names) => names.contains(name),
            Self::Except(names) => !names.contains(name),
        }
    }

    /// Whether the set contains `name_extracted`.
    pub(crate) fn contains_extracted(&self, name: &str) -> bool {
        match self {
            Self::Only(names) => names.iter().any(|n| n.strip_suffix(EXTRACTED) == Some(name)),
            Self::Except(names) => !names.iter().any(|n| n.strip_suffix(EXTRACTED) == Some(name)),
        }
    }

    /// Whether the set may contain a name that starts with `prefix_`.
    pub(crate) fn contains_below(&self, prefix: &str) -> bool {
        let below = |name: &String| name.strip_prefix(prefix).is_some_and(|rest| rest.starts_with('_'));
        match self {
            Self::Only(names) => names
                .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
                .take_while(|n| n.starts_with(prefix))
                .any(below),
            Self::Except(_) => true,
        }
    }

    pub(crate) fn insert(&mut self, name: &str) {
        match self {
            Self::Only(names) => _ = names.insert(name.to_owned()),
            Self::Except(names) => _ = names.remove(name),
        }
    }

    pub(crate) fn remove(&mut self, name: &str) {
        match self {
            Self::Only(names) => _ = names.remove(name),
            Self::Except(names) => _ = names.insert(name.to_owned()),
        }
    }

    /// Adds all names of another set.
    pub(crate) fn extend(&mut self, other: &Self) {
        match (&mut *self, other) {
            (Self::Only(names), Self::Only(more)) => names.extend(more.iter().cloned()),
            (Self::Except(names), other) => names.retain(|name| !other.contains(name)),
            (Self::Only(names), Self::Except(others)) => {
                *self = Self::Except(others.difference(names).cloned().collect());
            }
        }
    }

    /// Intersects the set with `kept`.
    pub(crate) fn retain(&mut self, kept: BTreeSet<String>) {
        *self = Self::Only(kept.into_iter().filter(|name| self.contains(name)).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_and_what_is_not_in_them() {
        let mut only = Needs::of(&LabelUse::Only(vec!["a_b_c".into(), "a-".into(), "z".into()]));
        assert!(only.contains("z") && !only.contains("a"));
        assert!(only.contains_below("a") && only.contains_below("a_b"));
        assert!(!only.contains_below("z") && !only.contains_below("a_b_c") && !only.contains_below("a_"));
        only.remove("z");
        only.insert("y");
        assert!(only.contains("y") && !only.contains("z"));
        let mut except = Needs::of(&LabelUse::Except(vec!["a".into()]));
        assert!(!except.contains("a") && except.contains("b") && except.contains_below("a"));
        except.remove("b");
        except.retain(["b".to_owned(), "c".to_owned()].into());
        assert_eq!(except, Needs::of(&LabelUse::Only(vec!["c".into()])));
        except.remove("c");
        assert!(except.is_empty() && Needs::all().is_all());

        let only = |names: &[&str]| Needs::Only(names.iter().map(|n| (*n).to_owned()).collect());
        let except = |names: &[&str]| Needs::Except(names.iter().map(|n| (*n).to_owned()).collect());
        for (a, b, both) in [
            (only(&["a"]), only(&["b"]), only(&["a", "b"])),
            (only(&["a"]), except(&["a", "b"]), except(&["b"])),
            (except(&["a", "b"]), only(&["a", "c"]), except(&["b"])),
            (except(&["a", "b"]), except(&["b", "c"]), except(&["b"])),
        ] {
            let mut all = a;
            all.extend(&b);
            assert_eq!(all, both);
        }
    }
}
