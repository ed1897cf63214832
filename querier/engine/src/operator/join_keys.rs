//! Collects the distinct strings of a join key, unless they are too many to prune anything.

use std::sync::Arc;

use arrow_array::{RecordBatch, cast::AsArray};
use arrow_schema::{DataType, Schema};
use datafusion::{common::Result, physical_expr::PhysicalExpr};
use hashbrown::HashSet;
use parking_lot::Mutex;
use sextant_model::{MatchOp, Matcher};
use sextant_promql_eval::{MemoryCharge, QueryMemory};

use super::{Target, hints::is_text};

const KEYS_MAX: usize = 1 << 15;
const KEY_BYTES_MAX: usize = 256;
/// The memory of a key besides its text, with the copies that scans make.
const KEY_OVERHEAD_BYTES: usize = 192;
/// The keys take at most one part in this many of the query's memory.
const MEMORY_SHARE: usize = 16;
/// Shards receive a matcher as the text of a regular expression.
const MATCHER_BYTES_MAX: usize = 8 << 10;

pub(crate) type KeySet = HashSet<String>;

/// A matcher for these values of a label, if they are few.
pub(crate) fn matcher(label: &str, keys: &KeySet) -> Option<Matcher> {
    if keys.iter().map(|key| key.len() + 1).sum::<usize>() > MATCHER_BYTES_MAX {
        return None;
    }
    let mut values = Vec::from_iter(keys.iter().map(|key| regex_syntax::escape(key)));
    values.sort_unstable();
    Matcher::new(label, MatchOp::Regex, values.join("|")).ok()
}

#[derive(Debug)]
pub(crate) struct JoinKeys {
    expr: Arc<dyn PhysicalExpr>,
    /// `None` once they are too many.
    found: Mutex<Option<Arc<KeySet>>>,
    /// The partitions that have not ended.
    open: Mutex<HashSet<usize>>,
    memory: MemoryCharge,
}

impl JoinKeys {
    pub fn new(
        expr: &Arc<dyn PhysicalExpr>,
        schema: &Schema,
        partitions: usize,
        memory: &QueryMemory,
    ) -> Option<Arc<Self>> {
        // Any other expression would be evaluated without a guard.
        (Target::of(expr).is_some() && is_text(&expr.data_type(schema).ok()?)).then(|| {
            let (found, open) = (Mutex::new(Some(Arc::default())), Mutex::new((0..partitions).collect()));
            Arc::new(Self { expr: expr.clone(), found, open, memory: memory.charge() })
        })
    }

    pub fn add(&self, batch: &RecordBatch) -> Result<()> {
        let mut found = self.found.lock();
        let Some(keys) = found.as_mut().map(Arc::make_mut) else { return Ok(()) };
        let values = self.expr.evaluate(batch)?.into_array(batch.num_rows())?;
        let values = arrow_cast::cast(&values, &DataType::Utf8View)?;
        for key in values.as_string_view().iter().flatten() {
            if keys.contains(key) {
                continue;
            }
            let fits = keys.len() < KEYS_MAX
                && key.len() <= KEY_BYTES_MAX
                && self.memory.bytes() < self.memory.memory().limit() / MEMORY_SHARE;
            if !fits || self.memory.grow(key.len() + KEY_OVERHEAD_BYTES).is_err() {
                self.memory.shrink(self.memory.bytes());
                *found = None;
                break;
            }
            keys.insert(key.to_owned());
        }
        Ok(())
    }

    pub fn end(&self, partition: usize) {
        self.open.lock().remove(&partition);
    }

    pub fn complete(&self) -> Option<Arc<KeySet>> {
        let has_ended = self.open.lock().is_empty();
        self.found.lock().clone().filter(|_| has_ended)
    }
}
