//! Turns a request to delete rows into the plain selectors that a WAL entry holds.

use sextant_model::Matcher;
use sextant_tables::Signal;

use super::{ResolvedMatcher, absent, check_deletable, present};

/// The five names of a place give 200 selectors. Each attribute without a scope doubles them.
const SELECTORS_MAX: usize = 256;

impl ResolvedMatcher {
    /// Disjoint selectors of stored names, for the rows that a request with this selector deletes. An edge must match at both ends.
    /// Fails if a name cannot be resolved.
    pub fn deleted_by(signal: Signal, selector: &[Matcher]) -> Result<Vec<Vec<Matcher>>, String> {
        let (mut resolved, mut mistyped) = (Vec::new(), Vec::new());
        for matcher in selector {
            if let Signal::Table(table) = signal {
                check_deletable(table, matcher)?;
            }
            match Self::new(signal, matcher) {
                Ok(matcher) => resolved.push(matcher),
                // Rows that really have a mistyped label must stay deletable.
                Err(_) if !matches!(signal, Signal::Table(_)) && !matcher.matches_empty() => {
                    mistyped.push(matcher.clone());
                }
                Err(error) => return Err(error),
            }
        }
        resolved.sort_by(|a, b| a.names.cmp(&b.names));
        let mut all = vec![mistyped];
        for same_names in resolved.chunk_by(|a, b| a.names == b.names) {
            let own = by_first_name(same_names);
            if all.len() * own.len() > SELECTORS_MAX {
                return Err(
                    "the selector has too many matchers, or attributes without `span.` or `resource.`"
                        .to_owned(),
                );
            }
            all = all
                .iter()
                .flat_map(|known| own.iter().map(move |more| [&known[..], &more[..]].concat()))
                .collect();
        }
        Ok(all)
    }
}

/// Selectors for matchers of the same names: one for each name that can be a row's first. A row without any goes by the last.
fn by_first_name(matchers: &[ResolvedMatcher]) -> Vec<Vec<Matcher>> {
    let ResolvedMatcher { names, has_ends, .. } = &matchers[0];
    let on = |name: &str| Vec::from_iter(matchers.iter().map(|matcher| matcher.on(name)));
    let on_present = |name: &str| {
        let mut selector = on(name);
        if selector.iter().all(Matcher::matches_empty) {
            selector.push(present(name));
        }
        selector
    };
    let mut all = Vec::new();
    for (at, name) in names.iter().enumerate() {
        let earlier = Vec::from_iter(names[..at].iter().map(|name| absent(name)));
        match &names[at + 1..] {
            [] => all.push([earlier, on(name)].concat()),
            [other_end] if *has_ends => {
                all.push([earlier.clone(), on_present(name), on_present(other_end)].concat());
                all.push([earlier, on_present(name), vec![absent(other_end)]].concat());
            }
            _ => all.push([earlier, on_present(name)].concat()),
        }
    }
    all
}
