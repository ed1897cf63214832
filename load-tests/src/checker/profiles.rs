//! Profiles as the checker's rows. A stack is the one frame `WRITER/SERIES`, and its count is the value.

use super::{ledger::Shape, spans::service};
use crate::client::percent_encoded;

/// Returns the path of a request. Counts of objects are stored as they are, whereas samples would become nanoseconds.
pub fn path(shape: &Shape, sequence: u64) -> String {
    format!("/ingest?name={}&format=folded&units=objects&from={}", service(shape), shape.time(sequence))
}

/// Returns the body of a request, as folded stacks.
pub fn body(shape: &Shape, writer: usize, sequence: u64) -> Vec<u8> {
    let stack = |series| format!("{writer}/{series} {}\n", Shape::value(writer, series, sequence));
    String::from_iter((0..shape.series).map(stack)).into_bytes()
}

/// Returns the query path for requests `from..=to`. The response has the columns of [`super::spans::rows`].
pub fn rows(shape: &Shape, from: u64, to: u64) -> String {
    let (service, start, end) = (service(shape), shape.time(from), shape.time(to));
    let sql = format!(
        "SELECT stack[1] AS name, time::bigint / 1000000 AS ms, value FROM profiles WHERE service_name = '{service}' \
         AND time >= to_timestamp_millis({start}) AND time <= to_timestamp_millis({end})"
    );
    format!("/api/v1/sql?q={}", percent_encoded(&sql))
}
