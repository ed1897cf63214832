//! Which objects a scraped kube-state-metrics reports, so that the agent does not repeat them.

use crate::{
    rule::{Family, Kind},
    watcher::Objects,
};

/// kube-state-metrics has no such resource.
const OWN_RESOURCE: &str = "controllerrevisions";
/// Nor has it the families with these suffixes.
pub(crate) const OWN_FAMILIES: [&str; 3] = ["_objective", "_probe_path", "_team"];
const NODES: &str = "nodes";
const STATEFUL_SETS: &str = "statefulsets";
const DESIRED_PODS: &str = "_replicas";

/// The instances of kube-state-metrics that are scraped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// Whether there is one, ready or not. Its `up` and its metrics about itself then take the place of the agent's.
    has_exporter: bool,
    ready: Vec<Selection>,
    /// Whether an automatic shard with Nodes is not ready.
    lacks_automatic_shard: bool,
    /// The StatefulSet of the automatic shards with Nodes, as `NAMESPACE/NAME`.
    stateful_set: Option<String>,
    /// Its desired pods, if the agent watches StatefulSets.
    desired_replicas: Option<u32>,
    /// Its pods, judging by their highest ordinal. The last ones may be absent.
    replicas: u32,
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
    /// The numbers come from a StatefulSet, whose pods have an ordinal, or from variables.
    Automatic {
        ordinal: Option<u32>,
    },
}

impl Shard {
    /// `None` for an instance that is not sharded.
    fn of(pod: &str, arguments: &[String]) -> Option<Self> {
        if ["--pod", "--pod-namespace"].iter().all(|flag| !list(arguments, flag).is_empty()) {
            let ordinal = pod.rsplit_once('-').and_then(|(_, ordinal)| ordinal.parse().ok());
            return Some(Self::Automatic { ordinal });
        }
        let number =
            |flag, default| list(arguments, flag).last().map_or(Some(default), |text| text.parse().ok());
        match (number("--shard", 0), number("--total-shards", 1)) {
            (_, Some(0 | 1)) => None,
            (Some(index), Some(total)) => Some(Self::Fixed { index, total }),
            _ => Some(Self::Automatic { ordinal: None }),
        }
    }
}

/// The shard of an object, by the jump consistent hash of Lamping and Veach (arXiv:1406.2294), as in kube-state-metrics.
fn shard_of(mut key: u64, total: u32) -> u32 {
    let mut shard = 0_u32;
    loop {
        key = key.wrapping_mul(2_862_933_555_777_941_757).wrapping_add(1);
        let next = f64::from(shard + 1) * (f64::from(1_u32 << 31) / ((key >> 33) + 1) as f64);
        if next >= f64::from(total) {
            return shard;
        }
        shard = next as u32;
    }
}

fn allows(list: &[String], name: &str) -> bool {
    list.is_empty() || list.iter().any(|one| one == name)
}

impl Exported {
    /// Adds an instance with this pod, as `NAMESPACE/NAME`, and command line.
    pub fn add(&mut self, pod: &str, arguments: &[String], is_ready: bool) {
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
            shard: Shard::of(pod, arguments),
        };
        if let Some(Shard::Automatic { ordinal }) = selection.shard
            && allows(&selection.resources, NODES)
        {
            self.lacks_automatic_shard |= !is_ready;
            self.replicas = self.replicas.max(ordinal.map_or(0, |ordinal| ordinal.saturating_add(1)));
            if let Some((name, _)) = ordinal.and(pod.rsplit_once('-')) {
                self.stateful_set = Some(name.to_owned());
            }
        }
        if is_ready && !self.ready.contains(&selection) {
            self.ready.push(selection);
        }
    }

    /// Reads the number of automatic shards from their StatefulSet, if it is among `objects`.
    pub(crate) fn count_shards(&mut self, kind: &Kind, objects: &Objects) {
        if kind.plural == STATEFUL_SETS {
            let is_desired =
                |family: u8| matches!(kind.families.get(usize::from(family)), Some(Family(DESIRED_PODS, ..)));
            let object = self.stateful_set.as_deref().and_then(|key| objects.get(key));
            let series = object.and_then(|object| object.iter().find(|(family, ..)| is_desired(*family)));
            self.desired_replicas = series.map(|(_, _, pods)| pods as u32);
        }
    }

    pub(crate) fn has_exporter(&self) -> bool {
        self.has_exporter
    }

    /// `namespace` is empty for a cluster-scoped object.
    pub(crate) fn has_object(&self, kind: &Kind, namespace: &str, shard_key: u64) -> bool {
        let is_selected = |selection: &Selection| {
            let is_denied = selection.denied_namespaces.iter().any(|denied| denied == namespace);
            allows(&selection.resources, kind.plural)
                && (namespace.is_empty() || (allows(&selection.namespaces, namespace) && !is_denied))
                && (kind.plural != NODES || self.has_node(selection.shard, shard_key))
        };
        kind.plural != OWN_RESOURCE && self.ready.iter().any(is_selected)
    }

    /// Whether a ready instance, or a fellow shard, reports a Node. A shard may have died with a Node that only it reported.
    fn has_node(&self, shard: Option<Shard>, shard_key: u64) -> bool {
        match shard {
            None => true,
            Some(Shard::Fixed { index, total }) => shard_of(shard_key, total) == index,
            Some(Shard::Automatic { ordinal }) => match ordinal.zip(self.desired_replicas) {
                Some((ordinal, total)) => shard_of(shard_key, total) == ordinal,
                None => !self.lacks_automatic_shard || ordinal == Some(shard_of(shard_key, self.replicas)),
            },
        }
    }
}

/// Whether only the agent has the family with this index.
pub(crate) fn is_own_family(kind: &Kind, family: u8) -> bool {
    kind.families.get(usize::from(family)).is_some_and(|Family(name, ..)| OWN_FAMILIES.contains(name))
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
    use sextant_model::Labels;

    use super::*;
    use crate::{
        kinds,
        series::{ObjectSeries, shard_key},
    };

    #[test]
    fn the_nodes_of_an_absent_last_shard_are_not_exported() {
        let [sets, nodes] = [STATEFUL_SETS, NODES].map(|plural| kinds::select(plural).unwrap()[0]);
        let family = sets.families.iter().position(|family| family.0 == DESIRED_PODS).unwrap() as u8;
        let labels = Labels::from_pairs([("statefulset", "x")]).unwrap();
        for (pods, expected) in [(2.0, [true, false]), (1.0, [true, true])] {
            let mut exported = Exported::default();
            exported.add("kube-system/x-0", &["--pod=a", "--pod-namespace=b"].map(str::to_owned), true);
            let set = ObjectSeries::new(0, &labels, std::iter::once((family, &labels, pods)));
            exported.count_shards(sets, &Objects::from([("kube-system/x".into(), set)]));
            let has = |uid| exported.has_object(nodes, "", shard_key(uid));
            assert_eq!(["test_uid", "a"].map(has), expected, "{pods}");
        }
    }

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
            exported.add("", &Vec::from_iter(flags.split(' ').map(str::to_owned)), true);
            let has =
                |(plural, namespace)| exported.has_object(kinds::select(plural).unwrap()[0], namespace, 0);
            assert_eq!(objects.map(has), expected, "{flags}");
        }
    }

    #[test]
    fn only_the_nodes_of_ready_shards_are_exported() {
        let (first, second) = (("x", "--total-shards=2"), ("x", "--shard 1 --total-shards 2"));
        let automatic = ["x-0", "x-1"].map(|pod| (pod, "--pod=$(POD_NAME) --pod-namespace=$(POD_NAMESPACE)"));
        let variable = ("x-0", "--shard=$(SHARD) --total-shards=2");
        let (whole, only) = (("x", "--port=8080"), ("x", "--total-shards=1"));
        // kube-state-metrics' own test has the first UID in the first of two shards.
        let nodes = ["test_uid", "a"].map(shard_key);
        for (ready, unready, expected) in [
            (vec![first, second], vec![first], [true, true]),
            (vec![first], vec![second], [true, false]),
            (vec![second], vec![], [false, true]),
            (vec![first, ("x", "--shard=1 --total-shards=2 --resources=pods")], vec![], [true, false]),
            (automatic.to_vec(), vec![], [true, true]),
            (vec![automatic[0]], vec![automatic[1]], [true, false]),
            (vec![automatic[1]], vec![automatic[0]], [false, true]),
            (vec![variable], vec![variable], [false, false]),
            (vec![first, whole], vec![second, automatic[0]], [true, true]),
            (vec![only], vec![only], [true, true]),
            (vec![whole], vec![whole], [true, true]),
        ] {
            let mut exported = Exported::default();
            for (instances, is_ready) in [(&ready, true), (&unready, false)] {
                for (pod, flags) in instances {
                    exported.add(pod, &Vec::from_iter(flags.split(' ').map(str::to_owned)), is_ready);
                }
            }
            let has = |plural, key| exported.has_object(kinds::select(plural).unwrap()[0], "", key);
            assert_eq!(nodes.map(|key| has("nodes", key)), expected, "{ready:?} {unready:?}");
            assert_eq!(nodes.map(|key| has("pods", key)), [true, true], "{ready:?} {unready:?}");
        }
    }
}
