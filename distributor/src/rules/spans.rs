//! Drops and redacts spans. Selectors and `drop` see a span as it was sent.

mod mask;
mod select;

use std::collections::BTreeMap;

use arrow_array::{BooleanArray, RecordBatch};
use arrow_select::filter::filter_record_batch;
use sextant_limits::IngestRule;
use sextant_proto::WriteError;
use sextant_tables::{
    ArrowError, attribute_sets, attributes, batch_bytes, compacted,
    spans::{column, from_otlp, otlp_bytes, to_otlp},
    texts,
};

pub(super) use self::{mask::redact, select::has_value};
use crate::{
    table::{TableWrite, unencodable},
    usage::Reason,
};

/// For each span, the indexes of the rules that may redact it, or `None` if it is dropped.
pub(super) fn verdicts(
    rules: &[IngestRule],
    batch: &RecordBatch,
) -> Result<Vec<Option<Vec<usize>>>, ArrowError> {
    let masks = Vec::from_iter(rules.iter().map(|rule| &rule.text).filter(|text| text.redacts()));
    let has_match = mask::finds_any(&masks, batch);
    let mut verdicts = vec![Some(Vec::new()); batch.num_rows()];
    for (index, rule) in rules.iter().enumerate().filter(|(_, rule)| has_match || !rule.text.redacts()) {
        let selected = select::selected(rule, batch)?;
        let (names, set) =
            (texts(batch.column(column::NAME))?, attribute_sets(batch.column(column::ATTRIBUTES))?);
        let has_field =
            |row| attributes::iter(set(row)).any(|(key, value)| rule.text.drops_field(key, &value.text()));
        for (row, verdict) in verdicts.iter_mut().enumerate().filter(|(row, _)| selected[*row]) {
            let Some(redacting) = verdict else { continue };
            if rule.text.redacts() {
                redacting.push(index);
            } else if rule.text.drops(names.value(row)) || rule.text.names_field() && has_field(row) {
                *verdict = None;
            }
        }
    }
    Ok(verdicts)
}

impl TableWrite {
    /// Encodes the spans that the rules leave.
    pub(crate) fn add_by_rules(
        &mut self,
        rules: &[IngestRule],
        batch: &RecordBatch,
    ) -> Result<(), WriteError> {
        let verdicts = verdicts(rules, batch).map_err(unencodable)?;
        if verdicts.iter().all(|verdict| verdict.as_ref().is_some_and(Vec::is_empty)) {
            return self.add_in_scope(batch);
        }
        self.lost.add_rows(batch, Reason::Dropped, |row| verdicts[*row].is_none());
        let mut by_rules = BTreeMap::<_, Vec<usize>>::new();
        for (row, verdict) in verdicts.iter().enumerate() {
            verdict.iter().for_each(|redacting| by_rules.entry(redacting).or_default().push(row));
        }
        let redacts = by_rules.keys().any(|redacting| !redacting.is_empty());
        let copy_bytes = 2 * batch_bytes(batch) + if redacts { otlp_bytes(batch) } else { 0 };
        self.budget.charge(copy_bytes)?;
        let (mut all, mut has_changed) = (Vec::new(), false);
        for (redacting, rows) in by_rules.into_iter().filter(|_| redacts) {
            let mut groups = to_otlp(rows.into_iter().map(|row| (batch, row)));
            for index in redacting {
                redact(&rules[*index].text, &mut groups, &mut |_, _, _| has_changed = true);
            }
            all.append(&mut groups);
        }
        let kept = if has_changed {
            from_otlp(&all).map(|rows| rows.batch)
        } else if !verdicts.contains(&None) {
            Ok(batch.clone())
        } else {
            // Dictionaries would still hold the names of dropped spans.
            let is_kept: BooleanArray = verdicts.iter().map(Option::is_some).collect();
            filter_record_batch(batch, &is_kept).and_then(|kept| compacted(&kept))
        };
        drop(all);
        let kept = kept.map_err(unencodable)?;
        if kept.num_rows() > 0 {
            self.add_in_scope(&kept)?;
        }
        self.budget.release(copy_bytes);
        Ok(())
    }
}
