//! The place of a line whose stream lacks the label, as it may below level 0.5. Only masks go by it.

use sextant_model::{
    LabelIter, Matcher,
    place::{Meaning, Part, Sent},
};

use crate::field::each_field;

/// Whether the matcher names a part of the place that these canonical labels lack.
pub(crate) fn lacks_part(matcher: &Matcher, labels: &[u8]) -> bool {
    Part::named(&matcher.name)
        .is_some_and(|part| !LabelIter::over(labels).any(|(name, _)| part.labels().contains(&name)))
}

/// Whether a label, metadata or a member of the line's JSON gives that part a value that the matcher accepts.
pub(crate) fn is_described<'a>(
    matcher: &Matcher,
    labels: &'a [u8],
    metadata: impl Iterator<Item = (&'a str, &'a str)>,
    text: &str,
) -> bool {
    let Some(part) = Part::named(&matcher.name) else { return false };
    let accepts = |name: &str, value: &str| {
        Meaning::of_field(name).is_some_and(|(meaning, _)| meaning == Meaning::Part(part))
            && matcher.matches(value)
    };
    let pairs = Vec::from_iter(LabelIter::over(labels).chain(metadata));
    let mut is_found = pairs.iter().any(|(name, value)| accepts(name, value))
        || matcher.matches(Sent::of_stream(pairs.iter().copied()).get(part))
        // A document's `kubernetes.host` becomes this label.
        || part == Part::Node && LabelIter::over(labels).any(|(name, value)| name == "host" && matcher.matches(value));
    if !is_found {
        each_field(text, &mut |name, value| is_found |= accepts(name, value));
    }
    is_found
}
