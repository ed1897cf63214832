//! Relabelling: Prometheus' rules that change, keep and drop label sets.

pub use sextant_relabel::{Action, NameScheme, RelabelConfig, RelabelError, RelabelRule, relabel};
