//! Which objects a scraped kube-state-metrics reports, so that the agent does not repeat them.

use crate::rule::{Family, Kind};

/// kube-state-metrics has no such resource.
const OWN_RESOURCE: &str = "controllerrevisions";
/// Nor has it the families with this suffix.
const OWN_FAMILY: &str = "_objective";
const NODES: &str = "nodes";

/// The instances of kube-state-metrics that are scraped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// Whether there is one, ready or not. Its `up` and its metrics about itself then take the place of the agent's.
    has_exporter: bool,
    ready: Vec<Selection>,
    /// Whether an automatic shard with Nodes is not ready.
    lacks_automatic_shard: bool,
}

/// What the flags of one instance select. An empty list stands for the default.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Selection {
    resources: Vec<String>,
    namespaces: Vec<String>,
    denied_namespaces: Vec<String>,
    shard: Option<Shard>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shard {
    Fixed {
        index: u32,
        total: u32,
    },
    /// The numbers come from a StatefulSet or from variables.
    Automatic,
}

impl Shard {
    /// `None` for an instance that is not sharded.
    fn of(arguments: &[String]) -> Option<Self> {
        if ["--pod", "--pod-namespace"].iter().all(|flag| !list(arguments, flag).is_empty()) {
            return Some(Self::Automatic);
        }
        let number =
            |flag, default| list(arguments, flag).last().map_or(Some(default), |text| text.parse().ok());
        match (number("--shard", 0), number("--total-shards", 1)) {
            (_, Some(0 | 1)) => None,
            (Some(index), Some(total)) => Some(Self::Fixed { index, total }),
            _ => Some(Self::Automatic),
        }
    }
}

fn allows(list: &[String], name: &str) -> bool {
    list.is_empty() || list.iter().any(|one| one == name)
}

impl Exported {
    /// Adds an instance with this command line.
    pub fn add(&mut self, arguments: &[String], is_ready: bool) {
        let is_custom = |argument: &String| {
            matches!(argument.strip_prefix("--custom-resource-state-only"), Some("" | "=true"))
        };
        if arguments.iter().any(is_custom) {
            return;
        }
        self.has_exporter = true;
        let selection = Selection {
            resources: list(arguments, "--resources"),
            namespaces: list(arguments, "--namespaces"),
            denied_namespaces: list(arguments, "--namespaces-denylist"),
            shard: Shard::of(arguments),
        };
        self.lacks_automatic_shard |=
            !is_ready && selection.shard == Some(Shard::Automatic) && allows(&selection.resources, NODES);
        if is_ready && !self.ready.contains(&selection) {
            self.ready.push(selection);
        }
    }

    pub(crate) fn has_exporter(&self) -> bool {
        self.has_exporter
    }

    /// `namespace` is empty for a cluster-scoped object.
    pub(crate) fn has_object(&self, kind: &Kind, namespace: &str) -> bool {
        let is_selected = |selection: &Selection| {
            let is_denied = selection.denied_namespaces.iter().any(|denied| denied == namespace);
            allows(&selection.resources, kind.plural)
                && (namespace.is_empty() || (allows(&selection.namespaces, namespace) && !is_denied))
                && (kind.plural != NODES || self.has_all_nodes(selection.shard))
        };
        kind.plural != OWN_RESOURCE && self.ready.iter().any(is_selected)
    }

    /// Whether a ready instance and its fellow shards report every Node. A shard may have died with a Node that only it reported.
    ///
    /// The agent cannot tell which objects a shard had. It repeats the other shards' Nodes, but no further kinds, whose sums would double.
    fn has_all_nodes(&self, shard: Option<Shard>) -> bool {
        let is_ready =
            |shard| self.ready.iter().any(|one| one.shard == Some(shard) && allows(&one.resources, NODES));
        match shard {
            None => true,
            Some(Shard::Fixed { total, .. }) => {
                (0..total).all(|index| is_ready(Shard::Fixed { index, total }))
            }
            Some(Shard::Automatic) => !self.lacks_automatic_shard,
        }
    }
}

/// Whether only the agent has the family with this index.
pub(crate) fn is_own_family(kind: &Kind, family: u8) -> bool {
    matches!(kind.families.get(usize::from(family)), Some(Family(OWN_FAMILY, ..)))
}

/// The items of a flag that may be repeated. Its value follows an equals sign, or is the next argument.
fn list(arguments: &[String], flag: &str) -> Vec<String> {
    let values =
        arguments.iter().enumerate().filter_map(|(index, argument)| match argument.strip_prefix(flag)? {
            "" => arguments.get(index + 1).map(String::as_str),
            rest => rest.strip_prefix('='),
        });
    let items = values.flat_map(|value| value.split(',')).map(str::trim);
    items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds;

    #[test]
    fn flags_say_which_objects_an_exporter_has() {
        let objects = [("pods", "shop"), ("pods", "bank"), ("nodes", ""), ("controllerrevisions", "shop")];
        for (flags, expected) in [
            ("--port=8080", [true, true, true, false]),
            ("--resources=secrets,nodes", [false, false, true, false]),
            ("--resources pods --resources=nodes --namespaces=shop", [true, false, true, false]),
            ("--namespaces= --namespaces-denylist=shop", [false, true, true, false]),
            ("--custom-resource-state-only=true", [false; 4]),
            ("--custom-resource-state-only=false --resources", [true, true, true, false]),
        ] {
            let mut exported = Exported::default();
            exported.add(&Vec::from_iter(flags.split(' ').map(str::to_owned)), true);
            let has = |(plural, namespace)| exported.has_object(kinds::select(plural).unwrap()[0], namespace);
            assert_eq!(objects.map(has), expected, "{flags}");
        }
    }

    #[test]
    fn nodes_are_exported_only_while_all_shards_are_ready() {
        let (first, second) = ("--total-shards=2", "--shard 1 --total-shards 2");
        let automatic = "--pod=$(POD_NAME) --pod-namespace=$(POD_NAMESPACE)";
        let variable = "--shard=$(SHARD) --total-shards=2";
        let cases: [(&[&str], &[&str], bool); 10] = [
            (&[first, second], &[first], true),
            (&[first], &[second], false),
            (&[second], &[], false),
            (&[first, "--shard=1 --total-shards=2 --resources=pods"], &[], false),
            (&[automatic, automatic], &[], true),
            (&[automatic], &[automatic], false),
            (&[variable], &[variable], false),
            (&[first, "--port=8080"], &[second, automatic], true),
            (&["--total-shards=1"], &["--total-shards=1"], true),
            (&["--port=8080"], &["--port=8080"], true),
        ];
        for (ready, unready, has_nodes) in cases {
            let mut exported = Exported::default();
            for (instances, is_ready) in [(ready, true), (unready, false)] {
                for flags in instances {
                    exported.add(&Vec::from_iter(flags.split(' ').map(str::to_owned)), is_ready);
                }
            }
            let has = |(plural, namespace)| exported.has_object(kinds::select(plural).unwrap()[0], namespace);
            assert_eq!(
                [("nodes", ""), ("pods", "shop")].map(has),
                [has_nodes, true],
                "{ready:?} {unready:?}"
            );
        }
    }
}
