//! The source `profiling`.

use sextant_agent_source::{Scope, SourceSpec};
use sextant_config::{Key, Kind};

use crate::selection;

const KEYS: &[Key] = &[
    Key::new("agent.ebpf.profiling", Kind::Bool, "false", "Profile the CPU of processes with eBPF."),
    selection::PIDS,
    selection::CGROUPS,
    selection::NAMESPACES,
];

pub(crate) const SOURCE: SourceSpec = SourceSpec {
    name: "profiling",
    scope: Scope::Node,
    keys: KEYS,
    open: |_| Ok(None),
    describe_metrics: |_| {},
};
