//! Fuzzer entry points. Each accepts arbitrary bytes and must not panic or allocate more than a small multiple of the
//! input size. Each returns `true` if the input was accepted.

use bytes::Bytes;
use sextant_model::Matcher;

use crate::{
    labels::LabelColumns,
    minutes,
    opening::Opening,
    read::{BlockTemplates, unpack_footer},
    sidecar::{Sections, v3},
    split::check_lines,
    summary::Summary,
    words::walk_frame,
};

/// More streams or templates than this are not decoded, because a few bytes can state that many.
const ITEMS_MAX: usize = 1 << 16;

/// A block's `index`, `summary`, `outline` or `opening`.
pub fn sidecar(bytes: &[u8]) -> bool {
    let (copy, own) = (Opening::decode(bytes, [1 << 20; 2]), Bytes::copy_from_slice(bytes));
    // Random bytes are no zstd frames, so each part gets them too.
    drop(unpack_footer(copy.as_ref().map_or(bytes, |copy| &copy.footer)));
    let _ = (walk_frame(bytes), walk_labels(&own), walk_templates(&own));
    let walk_summary = |summary: Summary| {
        drop(unpack_footer(&summary.footer));
        walk_labels(&summary.labels)
            .and(walk_templates(&summary.templates))
            .and(walk_sections(summary.sidecar))
    };
    let index = v3::decode("fuzz", copy.as_ref().map_or(bytes, |copy| &copy.index));
    index.ok().and_then(walk_sections).or(Summary::decode(bytes).and_then(walk_summary)).is_some()
}

fn walk_labels(bytes: &Bytes) -> Option<()> {
    let labels = LabelColumns::decode(bytes).filter(|labels| labels.streams() <= ITEMS_MAX)?;
    let matchers = Vec::from_iter(labels.names().take(1).map(|name| Matcher::equal(name, "")));
    labels.batches.iter().try_for_each(|batch| {
        batch.labels(&batch.matching(&matchers)?, |_| true)?;
        batch.labels(&batch.matching(&[])?, |_| true).map(drop)
    })
}

fn walk_templates(bytes: &Bytes) -> Option<()> {
    let templates = BlockTemplates::decode(bytes, 8).filter(|templates| templates.len() <= ITEMS_MAX)?;
    templates.iter().all(|template| template.line.is_valid()).then_some(())
}

fn walk_sections(sections: Sections) -> Option<()> {
    let (outline, runs) = sections.decode()?;
    outline.words.get();
    outline.tokens.groups(u32::MAX, &[0; 16]);
    outline.tokens.bucket(u32::MAX);
    let (groups, counts) = runs.of_streams(&[0, 2, 4], 128).filter(|(groups, _)| outline.fits(groups))?;
    let mut counted = counts.iter().zip(&groups).filter(|(counts, _)| !counts.is_empty());
    counted.try_for_each(|(counts, group)| minutes::decode(counts, &group.runs).map(drop))
}

/// Log lines separated by carriage returns, encoded as for a block and then reconstructed.
pub fn log_lines(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).map(|text| check_lines(text.split('\r'))).is_ok()
}

#[cfg(test)]
mod tests {
    use sextant_model::Labels;
    use sextant_storage::names;

    use super::*;
    use crate::{LogBlockOptions, LogFormat, LogRow, LogSource, write_log_block};

    struct Lines(Vec<Labels>);

    impl LogSource for Lines {
        fn streams(&self) -> &[Labels] {
            &self.0
        }

        fn rows(&self) -> Vec<LogRow> {
            (0..64)
                .map(|row| LogRow {
                    timestamp_ns: 1 + i64::from(row) * 1_500_000_000,
                    stream: row % 2,
                    batch: 0,
                    row,
                })
                .collect()
        }

        fn line(&self, _: &LogRow) -> &str {
            "request failed user=ann-17"
        }

        fn metadata(&self, _: &LogRow) -> impl Iterator<Item = (&str, &str)> {
            [("detected_level", "error")].into_iter()
        }
    }

    #[test]
    fn any_bytes_are_a_sidecar_or_an_error() {
        let lines =
            Lines(["a", "b"].map(|pod| Labels::from_pairs([("app", "web"), ("pod", pod)]).unwrap()).to_vec());
        for (format, name) in [(LogFormat::V3, names::INDEX), (LogFormat::V4, names::SUMMARY)] {
            let files = write_log_block(&lines, &LogBlockOptions { format, ..LogBlockOptions::default() })
                .unwrap()
                .unwrap();
            let (_, bytes) = files.objects.iter().find(|(own, _)| own == name).unwrap();
            assert!(sidecar(bytes) && !sidecar(&bytes[..bytes.len() / 2]));
            for i in 0..bytes.len() {
                sidecar(&bytes[..i]);
                for bit in 0..8 {
                    let mut changed = bytes.to_vec();
                    changed[i] ^= 1 << bit;
                    sidecar(&changed);
                }
            }
        }
    }
}
