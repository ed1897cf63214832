//! Final verification: reads the data from each querier, and directly from the blocks with an independent engine.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};

use super::{
    clients::Run,
    ledger::{Findings, HEAVY_WRITER, METRIC, Samples, compare},
};
use crate::cluster::{Cluster, flush};

/// Compares a querier's results with all written data.
pub fn by_query(run: &Run, querier: &str) -> Result<Findings> {
    let mut found = Findings::default();
    for (writer, ledger) in run.ledgers.iter().enumerate() {
        let latest = ledger.latest();
        let mut from = 1;
        while from <= latest {
            let to = (from + run.window_max(writer) - 1).min(latest);
            let samples = run
                .stored(querier, writer, from, to)
                .with_context(|| format!("{querier}: writer {writer}, requests {from} to {to}"))?;
            found.add(compare(&run.shape, writer, &ledger.window(from, to), &samples));
            from = to + 1;
        }
    }
    Ok(found)
}

/// Flushes everything, retrying the processes in turn until one succeeds or the timeout expires.
pub fn flush_all(run: &Run, compact: bool, timeout: Duration) -> Result<()> {
    let until = Instant::now() + timeout;
    for address in run.flushers.iter().cycle() {
        match flush(address, compact, timeout) {
            Ok(()) => return Ok(()),
            Err(e) if Instant::now() > until => {
                return Err(e).with_context(|| format!("flush via {address}"));
            }
            Err(_) => std::thread::sleep(Duration::from_millis(500)),
        }
    }
    bail!("no process accepts flush requests")
}

/// The contents of the blocks.
#[derive(Debug, Default)]
pub struct Blocks {
    /// The number of blocks.
    pub count: u64,
    /// For each tenant that was read, the manifest versions of its samples and of its lines.
    pub versions: Vec<u64>,
    /// Every sample, once per block that contains it.
    pub samples: Samples,
}

/// Reads the run's samples from the tenant's live blocks with DuckDB.
pub fn read_blocks(
    cluster: &Cluster,
    run: &str,
    tenant: &str,
    python: &Path,
    blocks: &mut Blocks,
) -> Result<()> {
    let store = match (&cluster.object_store.direct, &cluster.object_store.endpoint) {
        (Some(endpoint), _) | (None, Some(endpoint)) => {
            let path = cluster.object_store.url.strip_prefix("s3://").context("not an S3 store")?;
            format!("{endpoint}/{path}")
        }
        (None, None) => cluster
            .object_store
            .url
            .strip_prefix("file://")
            .context("unsupported object store URL")?
            .to_owned(),
    };
    let keys = [
        ("AWS_ACCESS_KEY_ID", &cluster.object_store.access_key_id),
        ("AWS_SECRET_ACCESS_KEY", &cluster.object_store.secret_access_key),
    ];
    let credentials = keys.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
    let folder = tempfile::tempdir()?;
    let (script, document) = (folder.path().join("read_blocks.py"), folder.path().join("block-format.md"));
    std::fs::write(&script, include_str!("read_blocks.py"))?;
    std::fs::write(&document, include_str!("../../../docs/internals/block-format.md"))?;
    let mut child = Command::new(python)
        .args([&script, &document])
        .args([&store, tenant, METRIC, run])
        .envs(credentials)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("start {}", python.display()))?;
    let lines = BufReader::new(child.stdout.take().context("no output")?).lines();
    for line in lines {
        read_line(&line?, blocks)?;
    }
    let status = child.wait()?;
    if !status.success() {
        bail!("reading blocks with DuckDB: {status}; see above (pip install duckdb)");
    }
    Ok(())
}

fn read_line(line: &str, blocks: &mut Blocks) -> Result<()> {
    #[derive(serde::Deserialize)]
    #[serde(untagged)]
    enum Line {
        Series { writer: usize, series: usize, samples: Vec<(i64, f64)> },
        End { versions: Vec<u64>, blocks: u64 },
    }
    match serde_json::from_str(line).with_context(|| line.chars().take(100).collect::<String>())? {
        Line::Series { writer, series, samples } => {
            blocks.samples.entry((writer, series)).or_default().extend(samples);
        }
        Line::End { versions, blocks: count } => {
            blocks.versions.extend(versions);
            blocks.count += count;
        }
    }
    Ok(())
}

/// Compares the contents of the blocks with all written data.
pub fn by_blocks(run: &Run, blocks: &Blocks) -> Findings {
    let mut found = Findings::default();
    for (writer, ledger) in run.ledgers.iter().enumerate() {
        if run.shape.profile_writer != Some(writer) {
            found.add(compare(&run.shape, writer, &ledger.window(1, ledger.latest()), &blocks.samples));
        }
    }
    for (&(writer, series), rows) in blocks.samples.range((run.ledgers.len(), 0)..) {
        let foreign = rows.len() as u64;
        let examples = vec![format!("unexpected: writer {writer}, series {series}: no such writer")];
        found.add(Findings { foreign, examples, ..Findings::default() });
    }
    found
}

/// Reports a quiet writer whose rows were flushed more than a third as often as the heavy one's. It compares manifest versions,
/// one per writer, because compaction would hide small blocks.
pub fn dependent_flushes(versions: &[u64]) -> Option<String> {
    let heavy = *versions.get(HEAVY_WRITER)?;
    let (writer, quiet) =
        versions.iter().enumerate().find(|(w, quiet)| *w != HEAVY_WRITER && 3 * **quiet > heavy)?;
    Some(format!(
        "quiet writer {writer} has {quiet} manifest commits and the heavy one {heavy}: flushes are not independent, \
         or --ingester.flush-log-size is too large for this run"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quiet_writers_must_be_flushed_rarely() {
        assert_eq!(dependent_flushes(&[1, 30, 3, 2]), None);
        assert!(dependent_flushes(&[1, 30, 1, 25]).unwrap().contains("writer 3"));
        assert!(dependent_flushes(&[1, 1, 1, 1]).is_some(), "nothing was tested");
    }

    #[test]
    fn lines_of_the_same_series_add_up() {
        let mut blocks = Blocks::default();
        for line in [
            r#"{"writer": 1, "series": 2, "samples": [[5, 7.0]]}"#,
            r#"{"writer": 1, "series": 2, "samples": [[5, 7.0], [6, 8.0]]}"#,
            r#"{"versions": [1, 0], "blocks": 2}"#,
        ] {
            read_line(line, &mut blocks).unwrap();
        }
        assert_eq!(blocks.samples[&(1, 2)], [(5, 7.0), (5, 7.0), (6, 8.0)]);
        assert_eq!((blocks.count, &blocks.versions[..]), (2, &[1, 0][..]));
        assert!(read_line("Traceback", &mut blocks).is_err());
    }
}
