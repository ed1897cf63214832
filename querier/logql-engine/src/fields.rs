//! The values that a pipeline wants of fields: blocks look them up before any line is read.

use std::sync::Arc;

use sextant_logql::Stage;
use sextant_logql_pipeline::{LabelUse, Pipeline, PipelineOptions};
use sextant_model::{MatchOp, Matcher};
use sextant_storage::{FieldSearch, FieldSource};

/// Each further field costs a look at every block, and leaves few lines out that the others keep.
const FIELDS_MAX: usize = 4;

/// Those of filters `name="value"` on labels that come from the stream, the metadata, or the line as it was written.
pub(crate) fn required_fields(stages: &[Stage]) -> Vec<Arc<FieldSearch>> {
    let (mut out, mut parsers) = (Vec::new(), Vec::new());
    for stage in stages {
        match stage {
            Stage::Json(_) | Stage::Logfmt { .. } | Stage::Regexp(_) | Stage::Pattern(_) => {
                parsers.push(stage.clone())
            }
            Stage::LabelFilter(filter) => {
                for Matcher { name, value, .. } in
                    filter.required().into_iter().filter(|m| m.op == MatchOp::Equal)
                {
                    // Such labels are made by the query itself.
                    if out.len() < FIELDS_MAX && !name.starts_with("__") && !name.ends_with("_extracted") {
                        out.extend(FieldSearch::new(name, value, source(&parsers, name)).map(Arc::new));
                    }
                }
            }
            Stage::LineFilter(_) | Stage::Drop(_) | Stage::Keep(_) => {}
            Stage::LineFormat(_) | Stage::LabelFormat(_) | Stage::Unpack | Stage::Decolorize => break,
        }
    }
    out
}

/// Where some parsers find a label.
fn source(parsers: &[Stage], name: &str) -> FieldSource {
    let options = PipelineOptions { unwrap: None, labels: LabelUse::Only(vec![name.to_owned()]) };
    match Pipeline::without_text(parsers, options) {
        Ok(pipeline) if !pipeline.needs_text() => FieldSource::Metadata,
        Ok(pipeline) if pipeline.looks_at(&[]).is_some() => {
            FieldSource::Pairs(Arc::new(move |parts| pipeline.looks_at(parts).map(|looks| looks.parts)))
        }
        _ => FieldSource::Text,
    }
}
