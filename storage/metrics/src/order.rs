//! Compares label sets by their canonical encoding.

use std::cmp::Ordering;

pub(crate) use sextant_model::compare_labels as compare;

/// The order of series in a block: metric name, then labels.
pub fn block_order(a: &[u8], b: &[u8]) -> Ordering {
    metric_name(a).cmp(metric_name(b)).then_with(|| compare(a, b))
}

/// Returns the value of `__name__` from canonical bytes, or an empty slice if it is absent.
pub fn metric_name(mut bytes: &[u8]) -> &[u8] {
    while !bytes.is_empty() {
        let name = take(&mut bytes);
        let value = take(&mut bytes);
        if name == sextant_model::METRIC_NAME.as_bytes() {
            return value;
        }
    }
    &[]
}

/// Consumes one length-prefixed string, or all remaining bytes if the input is not canonical.
fn take<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let bytes: &'a [u8] = rest;
    let text = sextant_model::varint::string_at(bytes, 0);
    *rest = &bytes[text.end..];
    &bytes[text]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use sextant_model::Labels;

    proptest! {
        #[test]
        fn the_order_is_that_of_labels(
            a in proptest::collection::btree_map("[A-Za-z_]{1,2}", "[a-cé]{1,3}", 0..4),
            b in proptest::collection::btree_map("[A-Za-z_]{1,2}", "[a-cé]{1,3}", 0..4),
        ) {
            for common in [vec![], vec![("0".to_owned(), "x".repeat(200))]] {
                let [a, b] = [&a, &b].map(|own| Labels::from_pairs(own.clone().into_iter().chain(common.clone())).unwrap());
                prop_assert_eq!(super::compare(a.as_bytes(), b.as_bytes()), a.iter().cmp(b.iter()));
            }
        }
    }
}
