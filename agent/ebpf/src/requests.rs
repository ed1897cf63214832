//! The source `tracing`.

use sextant_agent_source::{Scope, SourceSpec};
use sextant_config::{Key, Kind};

use crate::selection;

const KEYS: &[Key] = &[
    Key::new("agent.ebpf.tracing", Kind::Bool, "false", "Trace the requests of processes with eBPF."),
    selection::PIDS,
    selection::CGROUPS,
    selection::NAMESPACES,
];

pub(crate) const SOURCE: SourceSpec = SourceSpec {
    name: "tracing",
    scope: Scope::Node,
    keys: KEYS,
    open: |_| Ok(None),
    describe_metrics: |_| {},
};
