//! Shorter forms of long query results, because an assistant pays for each token. A note says how to read them.

mod lines;
mod series;

use serde_json::{Map, Value};

pub use self::{lines::lines, series::series};
use super::{Arguments, Detail, Output};

/// Shorter results are left as they are.
const PLAIN_BYTES_MAX: usize = 2 << 10;

fn applies(given: &Arguments, output: &Output) -> bool {
    let bytes = output.results.iter().take(given.limit).map(|result| result.to_string().len());
    given.detail == Detail::Compact && bytes.sum::<usize>() > PLAIN_BYTES_MAX
}

/// The fields that are the same in the object `name` of all items.
pub fn common(items: &[Value], name: &str) -> Map<String, Value> {
    let mut common = items.first().and_then(|first| first[name].as_object().cloned()).unwrap_or_default();
    common.retain(|field, value| items.iter().all(|item| item[name][field] == *value));
    common
}
