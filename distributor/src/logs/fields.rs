//! Turns fields into metadata or labels with valid, unique names, without losing a value.

use std::borrow::Cow;

use sextant_shard::ROW_ID;

use super::{
    Pair,
    text::{is_queryable, queryable, without_nul},
};

struct Field<'a> {
    pair: Pair<'a>,
    /// The sanitised name, if it differs.
    renamed: Option<String>,
    is_default: bool,
}

impl Field<'_> {
    fn name(&self) -> &str {
        self.renamed.as_deref().unwrap_or(&self.pair.0)
    }

    fn order(&self) -> (&str, bool, &str) {
        (self.name(), self.renamed.is_some(), &self.pair.0)
    }
}

/// Drops empty values, sanitises names and sorts by name. When names collide, the field that was not renamed keeps the
/// name, and the others get `_2`, `_3` and so on.
///
/// Fields at or after position `defaults` are dropped if an earlier field has the same original name.
pub(crate) fn sanitise(pairs: &mut Vec<Pair<'_>>, defaults: usize) {
    for (_, value) in pairs.iter_mut() {
        if let Cow::Owned(clean) = without_nul(value) {
            *value = clean.into();
        }
    }
    if defaults == 0 && pairs.iter().all(|(name, _)| is_queryable(name) && name != ROW_ID) {
        pairs.retain(|(_, value)| !value.is_empty());
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
        pairs.dedup_by(|later, first| later.0 == first.0);
        return;
    }
    let mut fields = Vec::with_capacity(pairs.len());
    for (i, pair) in pairs.drain(..).enumerate().filter(|(_, (_, value))| !value.is_empty()) {
        let renamed = (!is_queryable(&pair.0)).then(|| queryable(&pair.0));
        fields.push(Field { pair, renamed, is_default: i >= defaults });
    }
    fields.sort_by(|a, b| a.order().cmp(&b.order()));
    fields.dedup_by(|later, first| {
        later.pair == first.pair || later.is_default && later.pair.0 == first.pair.0
    });
    let numbered = number_collisions(&fields);
    pairs.extend(fields.into_iter().map(|f| (f.renamed.map_or(f.pair.0, Cow::Owned), f.pair.1)));
    if !numbered.is_empty() {
        for (i, name) in numbered {
            pairs[i].0 = name.into();
        }
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
    }
}

/// Returns the position of each sorted field whose name is taken, with an unused name for it.
fn number_collisions(fields: &[Field<'_>]) -> Vec<(usize, String)> {
    let (mut out, mut number) = (Vec::new(), 1);
    for (i, field) in fields.iter().enumerate() {
        if i == 0 || fields[i - 1].name() != field.name() {
            number = 1;
            if field.name() != ROW_ID {
                continue;
            }
        }
        let name = loop {
            number += 1;
            let name = format!("{}_{number}", field.name());
            if fields.binary_search_by(|other| other.name().cmp(&name)).is_err() {
                break name;
            }
        };
        out.push((i, name));
    }
    out
}
