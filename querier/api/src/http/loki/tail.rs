//! `/tail`: streams new lines over a WebSocket.
//!
//! The tail polls for the newest lines. It looks back up to an hour while polls are fast, so late lines are sent too.
//! Lines that were already seen are remembered for the same period.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
    time::{Duration, Instant},
};

use axum::{
    Extension,
    extract::{
        RawQuery, State, WebSocketUpgrade,
        ws::{CloseFrame, Message, WebSocket, close_code},
    },
    http::HeaderMap,
    response::{IntoResponse, Response},
};
use sextant_logql::{Expr, LogExpr, parse_log_expr};
use sextant_logql_engine::{Direction, FoundLine, FoundLines, LinesOptions};
use sextant_model::{ErrorClass, Gaps};
use sextant_promql_eval::MemoryCharge;
use sextant_querier_engine::{Holding, LogScope, Querier, QueryError, TeamId, TeamPool};
use sextant_runtime::memory::{MemoryUse, pool};
use sextant_security::Grant;

use super::{
    Ask, LokiError,
    answers::{CATEGORIZE, push_line},
    params::now,
};
use crate::http::{Params, Tenants, answers::push_notes, json::push_labels};

/// Time between polls.
const PAUSE: Duration = Duration::from_millis(500);
/// Send a ping after this many polls, because proxies close idle connections.
const LOOKS_PER_PING: u32 = 20;
/// How late a line may arrive and still be sent: while polls are fast, and at minimum.
const LATE_NS: (i64, i64) = (3_600_000_000_000, 10_000_000_000);
/// A poll that takes longer than this shortens the lookback of later polls.
const LOOK_TIME: Duration = Duration::from_millis(50);
/// Maximum lines per poll. Any more are reported as dropped.
const LOOK_MAX: usize = 5000;
/// Polls that fail with a temporary error are retried for this long.
const RETRY_TIME: Duration = Duration::from_secs(300);
/// A client that does not accept a message within this time is disconnected, which frees its lines.
const SEND_TIME: Duration = Duration::from_secs(60);
/// A message ends when it has this many bytes.
const MESSAGE_BYTES: usize = 256 << 10;
/// The largest message from a client, which has nothing to send but pings.
const INCOMING_BYTES: usize = 4 << 10;
/// Bytes of a remembered line.
const SEEN_BYTES: usize = 192;
/// The longest reason that fits into a close frame.
const REASON_BYTES: usize = 123;
/// Teams share one tail for this much of the query pool, within these bounds. That is less than half of the HTTP connections.
const POOL_BYTES_PER_TAIL: usize = 512 << 10;
const TEAM_TAILS: (usize, usize) = (64, 1000);

pub(super) async fn tail(
    State(querier): State<Querier>,
    Extension(Tenants(tenants)): Extension<Tenants>,
    grant: Option<Extension<Grant>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    socket: WebSocketUpgrade,
) -> Response {
    let ask = Ask {
        scope: querier.log_scope(&tenants),
        params: Params::parse(query.as_deref(), &[]),
        headers,
        name: String::new(),
    };
    let socket = socket
        .max_message_size(INCOMING_BYTES)
        .max_frame_size(INCOMING_BYTES)
        .read_buffer_size(INCOMING_BYTES);
    match Tail::new(querier, ask, TeamId::of(&tenants)) {
        Ok(tail) => socket.on_upgrade(|socket| tail.run(socket, grant.map(|grant| grant.0))),
        Err(e) => e.into_response(),
    }
}

struct Tail {
    querier: Querier,
    ask: Ask,
    expr: LogExpr,
    /// Lines before this time are not polled again.
    from: i64,
    late_ns: i64,
    delay_ns: i64,
    limit: usize,
    /// Maximum lines per poll.
    most: usize,
    categorize: bool,
    /// Hashes of the lines seen in earlier polls, by timestamp, with a count for equal lines.
    seen: BTreeMap<i64, HashMap<u64, usize>>,
    /// For `seen`.
    memory: MemoryCharge,
    _of_team: Holding,
}

/// A tail keeps its connection for good, so a team must leave some to the others.
fn admit(team: Option<TeamId>) -> Result<Holding, QueryError> {
    static OF_TEAMS: TeamPool = TeamPool::new();
    let all = (pool(MemoryUse::Query).capacity() / POOL_BYTES_PER_TAIL).clamp(TEAM_TAILS.0, TEAM_TAILS.1);
    OF_TEAMS.take(team, 1, all.saturating_sub(OF_TEAMS.total())).ok_or_else(|| {
        QueryError::Overloaded(format!(
            "your team has used its share of this querier's {all} tails; close some of them"
        ))
    })
}

fn name_of(line: &FoundLine) -> u64 {
    let mut hasher = DefaultHasher::new();
    (line.labels.as_bytes(), &line.text, &line.metadata).hash(&mut hasher);
    hasher.finish()
}

/// The `delay_for` parameter.
fn delay_ns(ask: &Ask) -> Result<i64, LokiError> {
    let text = ask.params.get("delay_for").filter(|text| !text.is_empty()).unwrap_or("0");
    match text.parse::<i64>() {
        Ok(seconds @ 0..=5) => Ok(seconds * 1_000_000_000),
        Ok(6..) => Err(LokiError::bad("delay_for can't be greater than 5")),
        _ => Err(LokiError::bad(format!("delay_for must be an integer from 0 to 5 seconds, not {text:?}"))),
    }
}

impl Tail {
    fn new(querier: Querier, ask: Ask, team: Option<TeamId>) -> Result<Self, LokiError> {
        let expr = ask.parse(ask.query()?, parse_log_expr)?;
        let delay_ns = delay_ns(&ask)?;
        let from =
            ask.time_or("start", now().saturating_sub(ask.span("since")?.unwrap_or(3_600_000_000_000)))?;
        let limit = ask.limit(&querier)?;
        let categorize = ask.categorizes();
        let (seen, memory) = (BTreeMap::new(), ask.scope.results.memory().reserve(2 * INCOMING_BYTES)?);
        Ok(Self {
            _of_team: admit(team)?,
            querier,
            ask,
            expr,
            from,
            late_ns: LATE_NS.0,
            delay_ns,
            limit,
            most: LOOK_MAX.max(limit),
            categorize,
            seen,
            memory,
        })
    }

    async fn run(mut self, mut socket: WebSocket, grant: Option<Grant>) {
        let Some((code, mut reason)) = self.follow(&mut socket, grant).await else { return };
        tracing::debug!(reason, "closing a tail");
        while reason.len() > REASON_BYTES {
            reason.pop();
        }
        send(&mut socket, Message::Close(Some(CloseFrame { code, reason: reason.into() }))).await;
    }

    /// Sends new lines. Returns the code and reason to close with, or `None` when the client is gone.
    async fn follow(&mut self, socket: &mut WebSocket, grant: Option<Grant>) -> Option<(u16, String)> {
        let (mut is_first, mut looks, mut succeeded) = (true, 0, Instant::now());
        let mut reported = 0;
        loop {
            // Each poll has its own gaps, so that a shard that has recovered is read again.
            let tenants = &self.ask.scope.tenants;
            let tenants = Gaps::of(tenants).map_or_else(|| tenants.clone(), |_| Gaps::allow(tenants));
            let scope = LogScope::new(&tenants, self.memory.memory());
            let found = self.look(&scope, is_first).await;
            if let Some(Err(e)) = grant.as_ref().map(Grant::check) {
                return Some((close_code::POLICY, e.to_string()));
            }
            match found {
                Ok((lines, mut is_cut)) => {
                    let (mut rest, warnings) = (&lines[..], Gaps::warnings_of(&tenants));
                    while std::mem::replace(&mut reported, warnings.len()) < warnings.len()
                        || !rest.is_empty()
                    {
                        let text =
                            message(&mut rest, std::mem::take(&mut is_cut), self.categorize, &warnings);
                        // The socket copies a message into a buffer that never shrinks.
                        if let Err(e) = self.ask.scope.results.grow_to(2 * text.len()) {
                            return Some((close_code::ERROR, LokiError::from(e).text));
                        }
                        send(socket, Message::Text(text.into())).await?;
                    }
                    (is_first, succeeded) = (false, Instant::now());
                }
                Err(e) if is_temporary(e.class) && succeeded.elapsed() < RETRY_TIME => {}
                Err(e) => return Some((close_code::ERROR, e.text)),
            }
            drop(scope);
            looks = (looks + 1) % LOOKS_PER_PING;
            if looks == 0 {
                send(socket, Message::Ping(Default::default())).await?;
            }
            // The WebSocket library replies to pings.
            let closed = async {
                while !matches!(socket.recv().await, Some(Ok(Message::Close(_)) | Err(_)) | None) {}
            };
            tokio::time::timeout(PAUSE, closed).await.err()?;
        }
    }

    /// The new lines, and whether older ones were dropped. The first poll returns the newest ones up to the limit. A poll that fails
    /// changes nothing.
    async fn look(&mut self, scope: &LogScope, is_first: bool) -> Result<(Vec<FoundLine>, bool), LokiError> {
        let (begun, end) = (Instant::now(), now() - self.delay_ns);
        let mut options = LinesOptions {
            start_ns: self.from,
            end_ns: end.max(self.from),
            limit: self.most,
            direction: Direction::Backward,
            interval_ns: 0,
            categorize: self.categorize,
        };
        let found = loop {
            match self.querier.log_lines(scope, Expr::Log(self.expr.clone()), options).await {
                // With long lines, fewer may fit into memory.
                Err(QueryError::Limit(_)) if options.limit > self.limit => {
                    options.limit = self.limit.max(options.limit / 4)
                }
                found => break found?.value,
            }
        };
        self.most = options.limit;
        self.memory
            .grow_to((self.seen.values().map(HashMap::len).sum::<usize>() + found.count) * SEEN_BYTES)?;
        // A poll that waited for a silent shard was not slow for its range, and that shard's lines will come late.
        if begun.elapsed() > LOOK_TIME && Gaps::of(&scope.tenants).is_none_or(|gaps| gaps.count() == 0) {
            self.late_ns = (self.late_ns / 2).max(LATE_NS.1);
        }
        self.from = self.from.max(end - self.late_ns);
        if found.count == self.most {
            // Lines before the oldest one found were not seen, and must not count as new later.
            let oldest = found.streams.iter().filter_map(|(_, lines)| lines.last());
            self.from = oldest.map(|l| l.timestamp_ns).min().unwrap_or(self.from).max(self.from);
        }
        let mut now: HashMap<(i64, u64), usize> = HashMap::new();
        // Oldest first: of equal lines, the last ones are the new ones.
        let mut new = in_order(found);
        new.retain(|l| {
            let name = name_of(l);
            let count = now.entry((l.timestamp_ns, name)).or_default();
            *count += 1;
            let seen = self.seen.entry(l.timestamp_ns).or_default().entry(name).or_default();
            let is_new = *count > *seen;
            *seen = *count.max(seen);
            is_new
        });
        self.seen = self.seen.split_off(&self.from);
        if is_first {
            new.drain(..new.len().saturating_sub(self.limit));
        }
        // If any of the lines was seen before, there is no gap.
        let is_cut = !is_first && new.len() == self.most;
        Ok((new, is_cut))
    }
}

fn is_temporary(class: ErrorClass) -> bool {
    matches!(class, ErrorClass::Unavailable | ErrorClass::TooManyRequests | ErrorClass::Timeout)
}

/// Returns `None` if the client is gone or stalled.
async fn send(socket: &mut WebSocket, message: Message) -> Option<()> {
    tokio::time::timeout(SEND_TIME, socket.send(message)).await.ok()?.ok()
}

/// The lines of all streams, oldest first: clients print them as they come.
fn in_order(found: FoundLines) -> Vec<FoundLine> {
    let mut lines: Vec<_> = found.streams.into_iter().flat_map(|(_, lines)| lines).collect();
    lines.sort_unstable_by_key(|line| (line.timestamp_ns, line.written));
    lines
}

/// Takes the first lines for a message. A stream is repeated if others come between its lines.
fn message(lines: &mut &[FoundLine], is_cut: bool, categorize: bool, warnings: &[String]) -> String {
    let (first, mut stream, mut out) = (lines.first(), None, String::from("{\"streams\":["));
    while out.len() < MESSAGE_BYTES
        && let Some(line) = lines.split_off_first()
    {
        match stream.replace(&line.labels) {
            Some(previous) if *previous == line.labels => out.push(','),
            previous => {
                out.push_str(if previous.is_some() { "]},{\"stream\":" } else { "{\"stream\":" });
                push_labels(&mut out, &line.labels);
                out.push_str(",\"values\":[");
            }
        }
        push_line(&mut out, line, categorize);
    }
    out.push_str(if first.is_some() { "]}" } else { "" });
    out.push_str("],\"dropped_entries\":[");
    if is_cut && let Some(first) = first {
        out.push_str("{\"labels\":");
        push_labels(&mut out, &first.labels);
        out.push_str(&format!(",\"timestamp\":\"{}\"}}", first.timestamp_ns));
    }
    out.push(']');
    if categorize {
        out.push_str(&format!(",\"encodingFlags\":[\"{CATEGORIZE}\"]"));
    }
    push_notes(&mut out, warnings, &[]);
    out.push('}');
    out
}
