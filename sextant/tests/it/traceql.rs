//! TraceQL and SQL over spans, through the binary's listeners.

mod cases;
mod sql;

use sextant_testkit_fixtures::traceql::data;
