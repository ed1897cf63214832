//! Extracts the field values that a pipeline requires, so blocks can look them up before reading any line.

use std::{cmp::Reverse, sync::Arc};

use sextant_logql::Stage;
use sextant_logql_pipeline::{LabelUse, Pipeline, PipelineOptions, SearchTerm, is_json_label};
use sextant_model::{MatchOp, Matcher};
use sextant_storage_logs::{FieldSearch, FieldSource};

/// Each extra field costs a lookup in every block and prunes few additional lines.
const FIELDS_MAX: usize = 4;
/// Each letter doubles the strings that shards search for.
const SPELLED_LETTERS_MAX: usize = 2;
/// This keeps the choice of a part linear in the length of the text.
const SPELLED_STARTS_MAX: usize = 64;

/// Returns searches for the `name="value"` filters on labels that come from the stream, the metadata or the unmodified
/// line, and for search terms.
pub(crate) fn required_fields(stages: &[Stage]) -> Vec<Arc<FieldSearch>> {
    let (mut out, mut parsers) = (required_terms(stages), Vec::new());
    for stage in stages {
        match stage {
            Stage::Json(_) | Stage::Logfmt { .. } | Stage::Regexp(_) | Stage::Pattern(_) => {
                parsers.push(stage.clone())
            }
            Stage::LabelFilter(filter) => {
                for Matcher { name, value, .. } in
                    filter.required().into_iter().filter(|m| m.op == MatchOp::Equal)
                {
                    // The query itself generates these labels.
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

fn required_terms(stages: &[Stage]) -> Vec<Arc<FieldSearch>> {
    let mut terms = Vec::new();
    for stage in stages {
        if let Stage::LabelFilter(filter) = stage {
            terms.extend(
                filter.required().into_iter().filter(|m| m.op == MatchOp::Equal).filter_map(SearchTerm::of),
            );
        }
    }
    // A value with many digits is likely an id.
    terms.sort_by_key(|term| Reverse(term.value().bytes().filter(u8::is_ascii_digit).count()));
    let search = |term: &SearchTerm| {
        let own = term.clone();
        let accepts = Arc::new(move |name: &str, value: &str| own.matches_label(name, value));
        FieldSearch::mentioning(term.value(), accepts, term.line_parts(), spellings(term.value_part()))
    };
    terms.iter().filter_map(search).take(FIELDS_MAX).map(Arc::new).collect()
}

/// Every spelling of the longest part of a lowercase text that has few letters. Shards search only for exact strings.
pub(crate) fn spellings(text: &str) -> Vec<String> {
    let part_at = |(start, _): (usize, char)| {
        let mut letters = 0;
        let end = text[start..].find(|c: char| {
            letters += usize::from(c.is_ascii_alphabetic());
            // `s` and `k` have a third case.
            letters > SPELLED_LETTERS_MAX || matches!(c, 's' | 'k')
        });
        &text[start..end.map_or(text.len(), |end| start + end)]
    };
    let part = text
        .char_indices()
        .take(SPELLED_STARTS_MAX)
        .map(part_at)
        .max_by_key(|part| part.len())
        .unwrap_or_default();
    let mut all = vec![part.to_owned()];
    for (at, _) in part.match_indices(|c: char| c.is_ascii_alphabetic()) {
        for mut other in all.clone() {
            other[at..=at].make_ascii_uppercase();
            all.push(other);
        }
    }
    all
}

/// Returns where `parsers` get the label `name` from.
fn source(parsers: &[Stage], name: &str) -> FieldSource {
    let labels = match is_json_label(name) {
        true => LabelUse::Apart { stream: Vec::new(), metadata: vec![name.to_owned()] },
        false => LabelUse::Only(vec![name.to_owned()]),
    };
    let options = PipelineOptions { unwrap: None, labels };
    match Pipeline::without_text(parsers, options) {
        Ok(pipeline) if !pipeline.needs_text() => FieldSource::Metadata,
        Ok(pipeline) if pipeline.looks_at(&[]).is_some() => {
            FieldSource::Pairs(Arc::new(move |parts| pipeline.looks_at(parts).map(|looks| looks.parts)))
        }
        _ => FieldSource::Text,
    }
}
