//! Responses in Loki's JSON envelope.

use std::{fmt::Write, sync::atomic::Ordering::Relaxed, time::Duration};

use sextant_logql_engine::{FoundLine, FoundLines, ScanStats};
use sextant_promql_eval::{EvalError, QueryResult, StepBlock, Steps};

use super::{Answer, Ask, body::JsonBody};
use crate::http::{
    caching::cache_stats,
    json::{push_labels, push_quoted_float, push_scalar, push_string, push_time},
};

/// The encoding flag that requests labels separated by origin.
pub(super) const CATEGORIZE: &str = "categorize-labels";

/// The response to a log query.
pub(super) fn streams(ask: &Ask, found: FoundLines, stats: &ScanStats, took: Duration) -> Answer {
    let (mut out, categorize) = (JsonBody::success(ask), ask.categorizes());
    out.push_str("{\"resultType\":\"streams\",");
    if categorize {
        let _ = write!(out, "\"encodingFlags\":[\"{CATEGORIZE}\"],");
    }
    out.push_str("\"result\":");
    out.array(found.streams, |out, (labels, lines)| {
        out.push_str("{\"stream\":");
        push_labels(out, &labels);
        out.push_str(",\"values\":");
        out.list(lines, |out, line| push_line(out, &line, categorize))?;
        out.push('}');
        Ok(())
    })?;
    push_stats(&mut out, ask, stats, took, found.count, "");
    out.finish("}}")
}

pub(super) fn push_line(out: &mut String, line: &FoundLine, categorize: bool) {
    let _ = write!(out, "[\"{}\",", line.timestamp_ns);
    push_string(out, &line.text);
    if categorize {
        out.push_str(",{");
        let mut first = true;
        for (name, pairs) in [("structuredMetadata", &line.metadata), ("parsed", &line.parsed)] {
            if pairs.is_empty() {
                continue;
            }
            let _ = write!(out, "{}\"{name}\":{{", if first { "" } else { "," });
            first = false;
            for (i, (name, value)) in pairs.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                push_string(out, name);
                out.push(':');
                push_string(out, value);
            }
            out.push('}');
        }
        out.push('}');
    }
    out.push(']');
}

/// The response to a metric query.
pub(super) fn samples(
    ask: &Ask,
    result: &QueryResult,
    stats: &ScanStats,
    took: Duration,
    cached_steps: usize,
) -> Answer {
    let mut out = JsonBody::success(ask);
    let _ = write!(out, "{{\"resultType\":\"{}\",\"result\":", result.type_name());
    push_result(&mut out, result)?;
    let more = match result {
        QueryResult::Matrix(block) if ask.params.get("stats") == Some("detailed") => {
            cache_stats(cached_steps, block.steps.count)
        }
        _ => String::new(),
    };
    push_stats(&mut out, ask, stats, took, 0, &more);
    out.finish("}}")
}

fn push_result(out: &mut JsonBody, result: &QueryResult) -> Result<(), EvalError> {
    match result {
        QueryResult::Scalar { t_ms, v } => {
            out.push('[');
            push_time(out, *t_ms);
            out.push(',');
            push_scalar(out, *v);
            out.push(']');
        }
        QueryResult::Vector(block) => push_block(out, block, false)?,
        QueryResult::Matrix(block) => push_block(out, block, true)?,
        QueryResult::String { .. } | QueryResult::Raw(_) => out.push_str("[]"),
    }
    Ok(())
}

/// The values of one series, each with its time.
pub(super) fn push_steps(out: &mut String, steps: Steps, value: impl Fn(usize) -> Option<f64>) {
    let mut first = true;
    for (step, value) in (0..steps.count).filter_map(|step| Some((step, value(step)?))) {
        if !std::mem::take(&mut first) {
            out.push(',');
        }
        out.push('[');
        push_time(out, steps.at(step));
        out.push(',');
        push_quoted_float(out, value);
        out.push(']');
    }
}

fn push_block(out: &mut JsonBody, block: &StepBlock, is_matrix: bool) -> Result<(), EvalError> {
    out.list(0..block.len(), |out, i| {
        out.push_str("{\"metric\":");
        push_labels(out, &block.labels[i]);
        out.push_str(if is_matrix { ",\"values\":[" } else { ",\"value\":" });
        let row = block.row(i);
        push_steps(out, block.steps, |step| row.get(step).map(|_| row.values[step]));
        out.push_str(if is_matrix { "]}" } else { "}" });
    })
}

/// Appends scan statistics under the names that clients expect, followed by the members in `more`.
fn push_stats(out: &mut String, ask: &Ask, stats: &ScanStats, took: Duration, entries: usize, more: &str) {
    let (lines, bytes) = (stats.lines.load(Relaxed), stats.bytes.load(Relaxed));
    let seconds = took.as_secs_f64().max(1e-9);
    // Indexes and pages are shared by all streams, so their sizes tell about those outside a scope.
    let is_scoped = ask.scope.tenants.iter().any(|tenant| tenant.scope().is_some());
    let storage = if is_scoped { Default::default() } else { stats.storage() };
    let summary = serde_json::json!({
        "summary": {
            "bytesProcessedPerSecond": (bytes as f64 / seconds) as u64,
            "linesProcessedPerSecond": (lines as f64 / seconds) as u64,
            "totalBytesProcessed": bytes,
            "totalLinesProcessed": lines,
            "execTime": seconds,
            "queueTime": 0.0,
            "subqueries": 0,
            "totalEntriesReturned": entries,
            "splits": 0,
            "shards": 0,
            "totalPostFilterLines": stats.kept.load(Relaxed),
            "totalStructuredMetadataBytesProcessed": 0,
        },
        "querier": { "store": {
            "totalChunksRef": 0, "totalChunksDownloaded": storage.requests, "chunksDownloadTime": 0,
            "chunk": {
                "headChunkBytes": 0, "headChunkLines": 0, "decompressedBytes": bytes, "decompressedLines": lines,
                "compressedBytes": storage.bytes_fetched, "totalDuplicates": 0,
            },
        }},
        "ingester": {
            "totalReached": 0, "totalChunksMatched": 0, "totalBatches": 0, "totalLinesSent": 0,
            "store": {
                "totalChunksRef": 0, "totalChunksDownloaded": 0, "chunksDownloadTime": 0,
                "chunk": {
                    "headChunkBytes": 0, "headChunkLines": 0, "decompressedBytes": 0, "decompressedLines": 0,
                    "compressedBytes": 0, "totalDuplicates": 0,
                },
            },
        },
        "cache": {},
        "index": {},
    });
    let _ = write!(out, ",\"stats\":{summary}");
    out.insert_str(out.len() - 1, more);
}
