//! Order-independent checksums of lines and points. `harness/compare/answers.py` computes the same from responses.

use anyhow::{Context, Result};
use serde_json::Value;

/// A digest of the rows in a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    /// The number of lines, or of points across all series.
    pub rows: usize,
    /// A checksum of the rows.
    pub checksum: u32,
}

impl Digest {
    /// Computes a digest from row hashes.
    pub fn of(hashes: impl IntoIterator<Item = u64>) -> Self {
        let (mut rows, mut sum) = (0, 0u64);
        for hash in hashes {
            rows += 1;
            sum = sum.wrapping_add(hash);
        }
        Self { rows, checksum: (sum >> 32) as u32 }
    }
}

/// FNV-1a with a final mix, so that sums of hashes are well distributed too.
fn hash<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u64 {
    let bytes = parts.into_iter().flat_map(|part| part.iter().chain(&[0xff]));
    let h = bytes.fold(0xcbf2_9ce4_8422_2325, |h: u64, b| (h ^ u64::from(*b)).wrapping_mul(0x100_0000_01b3));
    let h = (h ^ h >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93);
    h ^ h >> 32
}

/// Hashes a line and its timestamp.
pub fn line_hash(at_ns: i64, line: &[u8]) -> u64 {
    hash([at_ns.to_le_bytes().as_slice(), line])
}

/// Hashes a point and its series' labels, sorted by name. Only six digits of the value are used, because servers may
/// sum in any order.
pub fn point_hash(labels: &[(&str, &str)], at_ms: i64, value: f64) -> u64 {
    let (at, value) = (at_ms.to_le_bytes(), format!("{value:.5e}"));
    let labels = labels.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
    hash(labels.chain([at.as_slice(), value.as_bytes()]))
}

/// Returns the timestamp and hash of each line in a response.
pub fn read_lines(body: &[u8]) -> Result<Vec<(i64, u64)>> {
    let answer: Value = serde_json::from_slice(body)?;
    let result = answer["data"]["result"].as_array().context("data.result")?;
    lines(result).context("response is not a log result")
}

fn lines(streams: &[Value]) -> Option<Vec<(i64, u64)>> {
    let values = streams.iter().map(|s| s["values"].as_array()).collect::<Option<Vec<_>>>()?;
    let line = |v: &Value| {
        let at_ns = v[0].as_str()?.parse().ok()?;
        Some((at_ns, line_hash(at_ns, v[1].as_str()?.as_bytes())))
    };
    values.into_iter().flatten().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_the_same_in_any_order_and_form_of_numbers() {
        let lines = br#"{"data":{"resultType":"streams","result":[
            {"stream":{"a":"b"},"values":[["3","x"],["2","y"]]},{"stream":{},"values":[["1","z"]]}],
            "stats":{"summary":{"totalBytesProcessed":77}}}}"#;
        let expected = Digest::of([line_hash(1, b"z"), line_hash(2, b"y"), line_hash(3, b"x")]);
        assert_eq!(Digest::of(read_lines(lines).unwrap().into_iter().map(|(_, hash)| hash)), expected);
        assert_eq!(read_lines(lines).unwrap()[2], (1, line_hash(1, b"z")));
        assert_ne!(expected, Digest::of([line_hash(1, b"z"), line_hash(2, b"x"), line_hash(3, b"y")]));
        assert_eq!(point_hash(&[], 1, 0.1 + 0.2), point_hash(&[], 1, 0.3));
    }

    #[test]
    fn other_texts_have_no_lines() {
        let of =
            |kind: &str, result: &str| format!(r#"{{"data":{{"resultType":"{kind}","result":{result}}}}}"#);
        for bad in [
            String::new(),
            "{}".to_owned(),
            r#"{"data":{"result":[]}}"#.to_owned(),
            of("streams", "{}"),
            of("streams", "[1]"),
            of("streams", r#"[{"values":[["one","x"]]}]"#),
            of("streams", r#"[{"values":[[1,"x"]]}]"#),
            of("matrix", r#"[{"metric":{"a":1},"values":[]}]"#),
            of("matrix", r#"[{"metric":{},"values":[[1,2]]}]"#),
            of("vector", r#"[{"metric":{}}]"#),
        ] {
            assert!(read_lines(bad.as_bytes()).map_or(true, |lines| lines.is_empty()), "{bad}");
        }
    }
}
