//! Connects the diagnosis to the engine, which knows nothing of it: the reader of its signals, and the SQL function `diagnosis`.

mod findings;
mod signals;

use std::sync::Arc;

use sextant_diagnosis::{ReaderOf, Sources};
use sextant_querier_engine::Querier;

use self::{findings::DiagnosisFunction, signals::Signals};

/// Creates the reader for each diagnosis. Each read is admitted on its own, and counts as a SQL query.
pub fn signal_readers(querier: Querier, sources: Sources) -> ReaderOf {
    Arc::new(move |tenants| {
        Arc::new(Signals { reader: querier.request_reader(tenants), sources: sources.clone() })
    })
}

/// Adds the table function `diagnosis`.
pub(crate) fn with_sql_function(querier: Querier, sources: Sources) -> Querier {
    querier.with_table_function("diagnosis", Arc::new(DiagnosisFunction { sources }))
}
