//! Describes the traces that a search finds.

use sextant_tables::ArrowError;
use sextant_traceql::{Field, Intrinsic, Pipeline, Query};

use crate::{
    Inputs, Trace, TracePipeline,
    expr::Expr,
    reader::{FoundSpan, FoundTrace, Spanset},
    scalar::Scalar,
};

/// A compiled search.
pub struct Search {
    pipeline: TracePipeline,
    name: Option<Expr>,
    /// The other fields that the query names and that a result does not have anyway.
    shown: Vec<(String, Expr)>,
    spans_per_spanset: usize,
}

impl Search {
    /// `pipeline` is that of `query`, and `inputs` must have begun as [`Inputs::of_traces`].
    pub fn compile(
        query: &Query,
        pipeline: &Pipeline,
        spans_per_spanset: usize,
        inputs: &mut Inputs,
    ) -> Self {
        use Intrinsic::*;
        let (mut name, mut shown) = (None, Vec::new());
        for field in query.fields() {
            match field {
                Field::Intrinsic(Name) => name = Some(Expr::field(field, inputs)),
                Field::Intrinsic(SpanId | TraceId | Duration | TraceDuration | RootName | RootService) => {}
                Field::Intrinsic(_) => shown.push((field.to_string(), Expr::field(field, inputs))),
                Field::Attribute(attribute) => {
                    shown.push((attribute.name.clone(), Expr::field(field, inputs)))
                }
            }
        }
        Self { pipeline: TracePipeline::compile(pipeline, inputs), name, shown, spans_per_spanset }
    }

    /// Returns `None` if the trace does not match.
    pub fn evaluate<'a>(&'a self, trace: &'a Trace<'a>) -> Result<Option<FoundTrace>, ArrowError> {
        let mut spansets = Vec::new();
        for set in self.pipeline.spansets(trace)? {
            let spans = set
                .spans
                .iter()
                .take(self.spans_per_spanset)
                .map(|&span| self.describe(trace, span as usize));
            spansets.push(Spanset {
                spans: spans.collect::<Result<_, _>>()?,
                matched: set.spans.len(),
                attributes: set
                    .attributes
                    .iter()
                    .map(|(name, value)| ((*name).to_owned(), value.to_otlp()))
                    .collect(),
            });
        }
        if spansets.is_empty() {
            return Ok(None);
        }
        let (start_ns, end_ns) = trace.time().into_inner();
        Ok(Some(FoundTrace {
            id: trace.id(),
            root: trace.root().map(|(service, name)| (service.to_owned(), name.to_owned())),
            start_ns,
            duration_ns: end_ns.saturating_sub(start_ns),
            services: trace.services(),
            spansets,
        }))
    }

    fn describe<'a>(&'a self, trace: &'a Trace<'a>, span: usize) -> Result<FoundSpan, ArrowError> {
        let at = self.pipeline.choose_items(trace.at(span))?;
        let mut attributes = Vec::new();
        for (name, field) in &self.shown {
            let attribute = Some(field.value(at))
                .filter(|value| *value != Scalar::Nil)
                .map(|value| (name.clone(), value.to_otlp()));
            // `.x` and `span.x` are often the same attribute.
            attributes.extend(attribute.filter(|attribute| !attributes.contains(attribute)));
        }
        let name = self.name.as_ref().and_then(|name| match name.value(at) {
            Scalar::String(name) => Some(name.to_owned()),
            _ => None,
        });
        Ok(FoundSpan {
            id: trace.span_id(span),
            name,
            start_ns: trace.start_of(span),
            duration_ns: trace.duration_of(span),
            attributes,
        })
    }
}
