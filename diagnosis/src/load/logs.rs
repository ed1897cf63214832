//! Counts the lines that report trouble, by pod and pattern. Lines are folded as they are scanned, so a noisy pod cannot hide a quiet one.

mod totals;

use std::{
    collections::{BTreeMap, HashMap},
    sync::LazyLock,
};

use regex::bytes::{Regex, RegexBuilder};
use sextant_checks::{LogPattern, Name, Results, TROUBLE_LINES};
use sextant_model::{Labels, place::Part, quote::quote};

pub use self::totals::excerpt_of;
use super::{
    WINDOW,
    metrics::LOOKBACK,
    scope::{Scope, queried},
};
use crate::{MINUTE, Result, SECOND};

/// This much is always read. Its number of lines decides how much of the rest fits [`LINES_MAX`].
const RECENT: i64 = 5 * MINUTE;
const LINES_MAX: i64 = 1_000_000;
/// Fewer lines of trouble in a minute are not worth the search for their onset.
const TROUBLES_MIN: usize = 20;
const INTERVAL: i64 = 15 * SECOND;
/// Lines with further patterns count under [`VARIABLE`] alone. The first few patterns of a pod are exempt from the total.
const POD_PATTERNS: std::ops::Range<usize> = 10..500;
const PATTERNS_MAX: usize = 20_000;
const SAMPLE_BYTES_MAX: usize = 1000;
const PATTERN_BYTES_MAX: usize = 400;
const VARIABLE: &str = "<_>";

/// The labels of a stream's cluster, namespace and pod.
type Naming = [&'static str; 3];

/// The memory of a pattern with its query, and that of one of its intervals.
const PATTERN_BYTES: usize = SAMPLE_BYTES_MAX + 4 * PATTERN_BYTES_MAX;
const INTERVAL_BYTES: usize = 48;

static TROUBLE: LazyLock<Regex> = LazyLock::new(|| {
    RegexBuilder::new(TROUBLE_LINES).unicode(false).build().expect("it is a valid constant")
});

/// Folds log lines, in any order, into counts by pod and pattern.
#[derive(Clone, Default)]
pub struct LogPatterns {
    /// By pod and workload, then by pattern.
    pods: BTreeMap<(Name, String, Naming), HashMap<String, Occurrences>>,
    lines: usize,
    patterns: usize,
    troubles: usize,
    intervals: usize,
    has_overflowed: bool,
    oldest: Option<i64>,
    key: Option<fn(&str) -> Option<String>>,
}

#[derive(Clone, Default)]
struct Occurrences {
    sample: String,
    first: Option<i64>,
    /// By the number of the interval: the time of its last line, and its lines.
    counts: BTreeMap<i64, (i64, f64)>,
}

#[derive(Default)]
pub struct Logs {
    pub patterns: Results<LogPattern>,
    /// Of the range that was read.
    pub start: i64,
    pub gaps: Vec<(i64, i64)>,
    /// Including those that report no trouble.
    pub lines: usize,
}

impl LogPatterns {
    pub fn add(&mut self, stream: &Labels, time: i64, line: &str) {
        self.lines += 1;
        self.oldest = Some(self.oldest.map_or(time, |oldest| oldest.min(time)));
        let Some(trouble) = TROUBLE.find(line.as_bytes()) else { return };
        self.troubles += 1;
        let (whole, line) = (line, excerpt(line, trouble.start()));
        let Some(mut pattern) = self.key.map_or_else(|| Some(pattern(line)), |key| key(whole)) else {
            return;
        };
        let label = |name| stream.get(name).unwrap_or("").to_owned();
        let workload = ["workload", "k8s_deployment_name", "service_name"]
            .iter()
            .find_map(|name| stream.get(name))
            .unwrap_or("");
        let naming @ [_, namespace, pod] =
            [Part::Cluster, Part::Namespace, Part::Pod].map(|part| part.label_in(stream));
        let pod = Name { namespace: label(namespace), name: label(pod) };
        let known = self.pods.entry((pod, workload.to_owned(), naming)).or_default();
        let room = if self.patterns < PATTERNS_MAX { POD_PATTERNS.end } else { POD_PATTERNS.start };
        if known.len() >= room && !known.contains_key(&pattern) {
            (pattern, self.has_overflowed) = (VARIABLE.to_owned(), true);
        }
        let seen = known.entry(pattern).or_default();
        seen.first = Some(seen.first.map_or(time, |first| first.min(time)));
        self.patterns += usize::from(seen.counts.is_empty());
        if seen.counts.last_key_value().is_none_or(|(_, (last, _))| *last <= time) {
            line.clone_into(&mut seen.sample);
        }
        let (last, count) = seen.counts.entry(time.div_euclid(INTERVAL)).or_insert((time, 0.0));
        self.intervals += usize::from(*count == 0.0);
        (*last, *count) = (time.max(*last), *count + 1.0);
    }

    /// About how many bytes it takes.
    pub fn memory(&self) -> usize {
        self.patterns * PATTERN_BYTES + self.intervals * INTERVAL_BYTES
    }
}

pub async fn read(scope: &Scope<'_>, problems: &mut Vec<String>) -> Result<Logs> {
    let selectors = selectors(scope);
    let mut found = scope.reader.lines(&selectors, scope.last(RECENT), LogPatterns::default()).await?;
    let window = (RECENT * LINES_MAX / found.lines.max(1) as i64).clamp(RECENT, WINDOW);
    let mut ranges = scope.ranges_before(window, RECENT);
    if window < WINDOW {
        let shortened = scope.at - window..=scope.at - RECENT - 1;
        ranges = vec![shortened];
    }
    for range in ranges.iter().filter(|range| !range.is_empty()) {
        found = scope.reader.lines(&selectors, range.clone(), found).await?;
    }
    scope.reader.reserve(found.memory())?;
    if window < WINDOW {
        let minutes = window / MINUTE;
        problems.push(format!("only {minutes} minutes of logs were checked, to stay near {LINES_MAX} lines"));
    }
    if found.has_overflowed {
        problems.push("some pods have too many log patterns; their further ones count as one".to_owned());
    }
    let mut patterns = Vec::new();
    for ((pod, workload, [cluster, namespace, name]), known) in found.pods {
        let selector = format!(
            "{{{namespace}={}, {name}={}, {}}}",
            quote(&pod.namespace),
            quote(&pod.name),
            common_matchers(scope, cluster)
        );
        for (pattern, Occurrences { sample, counts, .. }) in BTreeMap::from_iter(known) {
            let query = format!("{selector}{}", filters(&pattern));
            let (pod, workload, counts) = (pod.clone(), workload.clone(), counts.into_values().collect());
            patterns.push(queried(
                "logql",
                query,
                vec![LogPattern { pod, workload, pattern, sample, counts }],
            ));
        }
    }
    let gaps = ranges.windows(2).map(|pair| (*pair[0].end(), *pair[1].start())).collect();
    Ok(Logs { patterns, start: *ranges[0].start(), gaps, lines: found.lines })
}

/// When the share of lines that report trouble rose fivefold, if that was too long ago for the window to have a baseline.
/// It bisects the past, and reads at most 16 single minutes.
pub async fn onset(scope: &Scope<'_>) -> Result<Option<i64>> {
    let selectors = selectors(scope);
    let minute = |age: i64| {
        scope.reader.lines(&selectors, scope.at - age - MINUTE..=scope.at - age, LogPatterns::default())
    };
    let now = minute(0).await?;
    if now.troubles < TROUBLES_MIN || now.lines as i64 > LINES_MAX / (WINDOW / MINUTE) {
        return Ok(None);
    }
    // The ages of the oldest troubled minute and the latest calm one.
    let (mut troubled, mut calm, mut age) = (0_i64, None::<i64>, WINDOW - RECENT);
    while troubled < LOOKBACK && calm.is_none_or(|calm| troubled > 0 && calm - troubled > 2 * MINUTE) {
        let then = minute(age).await?;
        if 5 * then.troubles * now.lines <= now.troubles * then.lines {
            calm = Some(age);
        } else {
            troubled = age;
        }
        age = calm.map_or((2 * age).min(LOOKBACK), |calm| troubled.midpoint(calm));
    }
    // Without any earlier line, it may be the traffic or its collection that began.
    let Some(calm) = calm.filter(|_| troubled > 0) else { return Ok(None) };
    Ok((minute(calm + RECENT).await?.lines > 0).then_some(scope.at - troubled))
}

fn selectors(scope: &Scope<'_>) -> [String; 2] {
    let namespaces = Part::Namespace.cases(&format!("=~{}", scope.namespace_pattern(&[])));
    // A sender spells the cluster as it does the namespace.
    let clusters = Part::Cluster.labels();
    std::array::from_fn(|at| format!("{{{}, {}}}", namespaces[at], common_matchers(scope, clusters[at])))
}

/// Events are log lines too, but a signal of their own.
fn common_matchers(scope: &Scope<'_>, cluster_label: &str) -> String {
    format!(r#"{cluster_label}=~{}, job!="kubernetes-events""#, scope.cluster_pattern())
}

/// The part of a line that says what went wrong. `trouble` is the position of the first word that does.
fn excerpt(line: &str, trouble: usize) -> &str {
    let start = if let Some(start) = python_exception(line) {
        start
    } else if line.len() <= SAMPLE_BYTES_MAX {
        0
    } else if trouble > SAMPLE_BYTES_MAX / 2 {
        let word = line.as_bytes()[..trouble].iter().rev().take(100).position(u8::is_ascii_whitespace);
        line.floor_char_boundary(trouble - word.unwrap_or(0))
    } else {
        0
    };
    &line[start..line.floor_char_boundary(start + SAMPLE_BYTES_MAX)]
}

/// Where the exception of the last traceback begins. Python names it after the frames, where a summary would cut it off.
fn python_exception(line: &str) -> Option<usize> {
    const HEADER: &str = "Traceback (most recent call last):";
    let frames = line.contains(HEADER).then(|| line.rfind(HEADER))?? + HEADER.len();
    // In a line of JSON, the line breaks are escaped.
    let separator = if line[frames..].starts_with("\\n") { "\\n" } else { "\n" };
    let mut starts = line[frames..].match_indices(separator).map(|(end, _)| frames + end + separator.len());
    starts.find(|start| line[*start..].starts_with(|c: char| c.is_alphabetic() || c == '_'))
}

/// Replaces each word that has a digit, such as a time, an address or an id. Unlike the templates of storage, this keeps the
/// message of a structured line, and does not depend on the lines before.
pub fn pattern(line: &str) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '.' | '_');
    let trouble = TROUBLE.find(line.as_bytes()).map_or(0..0, |found| found.range());
    let (mut pattern, mut offset) = (String::new(), 0);
    for piece in line.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        let is_status_code = word.len() == 3 && trouble.contains(&offset);
        offset += piece.len();
        pattern +=
            if !is_status_code && word.bytes().any(|byte| byte.is_ascii_digit()) { VARIABLE } else { word };
        pattern += &piece[word.len()..];
    }
    // Where a long line was cut depends on its variables, so its end cannot be part of the pattern.
    if line.len() + 4 > SAMPLE_BYTES_MAX {
        pattern.truncate(pattern.floor_char_boundary(PATTERN_BYTES_MAX));
        pattern.truncate(pattern.trim_end_matches(['<', '_']).len());
    }
    pattern
}

/// LogQL line filters that keep the lines of a pattern: its longest constant parts, starting with one that reports trouble.
fn filters(pattern: &str) -> String {
    let mut parts: Vec<_> = pattern.split(VARIABLE).map(str::trim).filter(|part| part.len() > 3).collect();
    parts.sort_by_cached_key(|part| std::cmp::Reverse((TROUBLE.is_match(part.as_bytes()), part.len())));
    if parts.is_empty() {
        return format!(" |~ {}", quote(TROUBLE_LINES));
    }
    parts.iter().take(2).flat_map(|part| [" |= ".to_owned(), quote(part)]).collect()
}
