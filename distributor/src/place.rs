//! Adds the plain labels of its place to a series that has only OpenTelemetry's (ADR 50). `otlp::place` adds those of a resource,
//! and `logs::intake::place` those of a stream. A label that the sender has set is never changed.

use std::borrow::Cow;

use sextant_limits::TenantLimits;
use sextant_model::{
    Labels,
    place::{NAME_BYTES_MAX, Part, Sent},
};

use crate::{
    canonical::{LabelRefusal, Pairs, put_text},
    relabel::Relabeler,
};

/// The longest value that is added as a label. A longer one is left out, so that its row is still accepted.
pub(crate) fn value_bytes_max(limits: &TenantLimits) -> usize {
    match limits.max_label_value_length {
        0 => NAME_BYTES_MAX,
        limit => limit.min(NAME_BYTES_MAX),
    }
}

/// Adds the missing plain labels to a series, and returns their number.
pub(crate) fn complete(pairs: &mut Pairs<'_>) -> usize {
    if !pairs.iter().any(|(name, _)| Sent::is_other_label(name)) {
        return 0;
    }
    let mut sent = Sent::of_series(pairs.iter().copied());
    let mut added = 0;
    for part in Part::ALL {
        let Cow::Borrowed(value) = sent.take(part) else { continue };
        let label = (part.label().as_bytes(), value.as_bytes());
        match pairs.iter().position(|(name, _)| *name == label.0) {
            _ if value.is_empty() => continue,
            Some(at) if pairs[at].1.is_empty() => pairs[at] = label,
            Some(_) => continue,
            None => pairs.insert(pairs.partition_point(|(name, _)| *name < label.0), label),
        }
        added += 1;
    }
    added
}

/// For each part, whether these labels lack its plain one.
pub(crate) fn missing<'a>(labels: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> [bool; Part::ALL.len()] {
    let mut is_missing = [true; Part::ALL.len()];
    for (name, _) in labels.filter(|(_, value)| !value.is_empty()) {
        if let Some(at) = Part::ALL.iter().position(|part| part.label().as_bytes() == name) {
            is_missing[at] = false;
        }
    }
    is_missing
}

impl Relabeler {
    /// Like [`Self::apply`], but if the rules change or drop a label, its added copy follows it.
    pub(crate) fn apply_with_copies(
        &self,
        pairs: &mut Pairs<'_>,
        is_added: [bool; Part::ALL.len()],
        limits: &TenantLimits,
    ) -> Result<Option<Labels>, LabelRefusal> {
        let Some(labels) = self.apply(pairs, limits)? else { return Ok(None) };
        let is_changed = |name: &str| {
            let sent = pairs.iter().find(|(known, _)| *known == name.as_bytes());
            sent.is_some_and(|(_, value)| *value != labels.get(name).unwrap_or("").as_bytes())
        };
        let stale = Vec::from_iter(Part::ALL.into_iter().filter(|part| {
            let [plain, other] = part.labels();
            is_added[*part as usize]
                && (is_changed(other) || is_changed(part.attribute()))
                && !is_changed(plain)
        }));
        if stale.is_empty() {
            return Ok(Some(labels));
        }
        // Only a run without the copies shows whether the rules set these labels themselves, as a rename does.
        let mut sent = pairs.clone();
        sent.retain(|(name, _)| stale.iter().all(|part| part.label().as_bytes() != *name));
        let Some(without) = self.apply(&mut sent, limits)? else { return Ok(Some(labels)) };
        let (place, mut labels) = (Sent::of_series(without.iter_bytes()), labels.to_builder());
        for part in stale {
            labels.set(part.label(), place.get(part));
        }
        Ok(Some(labels.build()))
    }
}

/// Appends the canonical encoding of `labels` with those of `more` that they lack, and returns how many that were. Both are sorted.
pub(crate) fn put_merged<'a, 'b>(
    labels: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    more: impl IntoIterator<Item = (&'b str, &'b str)>,
    out: &mut Vec<u8>,
) -> usize {
    let mut put = |(name, value): (&[u8], &[u8])| {
        put_text(out, name);
        put_text(out, value);
    };
    let mut labels = labels.peekable();
    let mut added = 0;
    for (name, value) in more.into_iter().filter(|(_, value)| !value.is_empty()) {
        while let Some(earlier) = labels.next_if(|(known, _)| *known < name.as_bytes()) {
            put(earlier);
        }
        if labels.peek().is_none_or(|(known, _)| *known != name.as_bytes()) {
            put((name.as_bytes(), value.as_bytes()));
            added += 1;
        }
    }
    labels.for_each(put);
    added
}
