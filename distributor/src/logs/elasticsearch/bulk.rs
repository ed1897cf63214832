//! Decodes the documents of a request and reports a status for each.

use std::{borrow::Cow, fmt::Write, sync::Arc};

use hashbrown::HashMap;
use serde_json::{Value, json};
use sextant_limits::TenantLimits;
use sextant_model::ErrorClass;
use sextant_proto::WriteError;

use super::{action::Action, error_type};
use crate::logs::{
    Intake, Pair, Row, fault::Fault, gather::Gather, identity::hash_all, options::Options, send::Sent,
    shape::Shape,
};

/// Limits the response size, because each item gets its own status.
const ITEMS_MAX: usize = 1 << 21;

/// The number of rejected items that get a reason. The rest get only the error type.
const REASONS_MAX: usize = 1000;

/// The size of a response item excluding index and id, and the extra memory for a rejection, in bytes.
const ITEM_BYTES: usize = 84;
const REJECTION_BYTES: usize = 256;

/// Why a document was rejected before it was sent.
#[derive(Debug)]
enum Rejection {
    Document(String),
    Limit(Fault),
}

/// The actions of a request.
#[derive(Debug, Default)]
pub(super) struct Items {
    pub actions: Vec<Arc<Action>>,
    rejected: HashMap<u32, Rejection>,
    /// Generated ids count up from here.
    first_id: u64,
    response_bytes: usize,
}

impl Items {
    fn error(&self, item: u32, sent: &Sent, limits: &TenantLimits) -> Option<WriteError> {
        let action = &self.actions[item as usize];
        let fault = match (&action.error, self.rejected.get(&item)) {
            (Some(reason), _) | (_, Some(Rejection::Document(reason))) => {
                return Some(WriteError::new(ErrorClass::BadRequest, reason));
            }
            (_, Some(Rejection::Limit(fault))) => fault,
            (None, None) => sent.rejected_items.get(&item)?,
        };
        Some(WriteError::new(fault.class(), fault.reason(&action.index, limits)))
    }

    pub(super) fn single_response(&self, sent: &Sent, limits: &TenantLimits) -> Result<String, WriteError> {
        let created = json!({
            "_index": self.actions[0].index,
            "_id": self.actions[0].id,
            "_version": 1,
            "result": "created",
            "_shards": {"total": 1, "successful": 1, "failed": 0},
        });
        self.error(0, sent, limits).map_or(Ok(created.to_string()), Err)
    }

    pub(super) fn bulk_response(&self, sent: &Sent, limits: &TenantLimits, took_ms: i64) -> String {
        let mut out = String::with_capacity(self.response_bytes + 64);
        let _ = write!(out, r#"{{"took":{took_ms},"errors":{},"items":["#, sent.summary.refused_lines > 0);
        let (mut errors, mut last_index, mut index) = (0, None, String::new());
        for (item, action) in (0u32..).zip(&self.actions) {
            if last_index != Some(&action.index) {
                (last_index, index) = (Some(&action.index), Value::from(&*action.index).to_string());
            }
            let comma = if item > 0 { "," } else { "" };
            let _ = write!(out, r#"{comma}{{"{}":{{"_index":{index},"status":"#, action.name);
            match self.error(item, sent, limits) {
                None => out.push_str(r#"201,"result":"created""#),
                Some(e) => {
                    errors += 1;
                    let reason = if errors > REASONS_MAX { "see the first errors" } else { &e.reason };
                    // Shippers treat 400 as the status of an item that must not be retried.
                    let status = if e.class == ErrorClass::TooLarge { 400 } else { e.class.http() };
                    let error = json!({"type": error_type(e.class), "reason": reason});
                    let _ = write!(out, r#"{status},"error":{error}"#);
                }
            }
            let _ = match &*action.id {
                "" => write!(out, r#","_id":"{:016x}"}}}}"#, self.first_id.wrapping_add(item.into())),
                id => write!(out, r#","_id":{}}}}}"#, Value::from(id)),
            };
        }
        out + "]}"
    }
}

/// Decodes a request into its batches.
pub(super) struct Reader<'a> {
    intake: &'a mut Intake,
    shape: Shape<'a>,
    items: Items,
    gather: Gather<'a>,
    metadata: Vec<Pair<'a>>,
    labels: Vec<Pair<'a>>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(intake: &'a mut Intake, options: &'a Options) -> Self {
        let shape = Shape {
            options,
            time_fields: &["_time", "@timestamp"],
            now_ns: intake.now_ns,
            is_scoped: intake.header.tenant.scope().is_some(),
        };
        let (items, gather, metadata, labels) = Default::default();
        Self { intake, shape, items, gather, metadata, labels }
    }

    /// Decodes pairs of action and document. `index` is the one in the path.
    pub(super) fn bulk(
        mut self,
        text: &'a str,
        index: &str,
        ignores_pipelines: bool,
    ) -> Result<Items, WriteError> {
        let mut lines = (1usize..).zip(text.split('\n')).filter(|(_, line)| !line.trim().is_empty());
        let mut last_line = "";
        while let Some((number, line)) =
            lines.next().filter(|(_, line)| self.intake.reserve_record(line.len()))
        {
            let malformed = |reason: &str| {
                WriteError::new(
                    ErrorClass::BadRequest,
                    format!("malformed action/metadata line [{number}]: {reason}"),
                )
            };
            // Most requests repeat one action.
            let action = match self.items.actions.last() {
                Some(last) if line == last_line => last.clone(),
                _ => {
                    self.intake.reserve(size_of::<Action>() + line.len() + index.len())?;
                    Arc::new(Action::parse(line, index, ignores_pipelines).map_err(|e| malformed(&e))?)
                }
            };
            last_line = line;
            let document = match action.name {
                "delete" => "",
                _ => lines.next().ok_or_else(|| malformed("no document follows it"))?.1,
            };
            self.add(document, action)?;
        }
        self.finish()
    }

    /// Decodes a request that is one document.
    pub(super) fn single(mut self, json: &'a str, action: Action) -> Result<Items, WriteError> {
        self.add(json, Arc::new(action))?;
        self.finish()
    }

    fn add(&mut self, json: &'a str, action: Arc<Action>) -> Result<(), WriteError> {
        let Self { intake, items, metadata, labels, .. } = self;
        if items.actions.len() == ITEMS_MAX {
            let reason =
                format!("a bulk request may have at most {ITEMS_MAX} actions; send smaller requests");
            return Err(WriteError::new(ErrorClass::TooLarge, reason));
        }
        // Control characters take six bytes in JSON.
        let names = action.index.bytes().chain(action.id.bytes());
        let bytes = ITEM_BYTES + names.map(|b| if b < b' ' { 6 } else { 1 }).sum::<usize>();
        items.response_bytes += bytes;
        intake.reserve_record(json.len());
        intake.reserve(bytes + 2 * size_of::<Arc<Action>>())?;
        let item = items.actions.len() as u32;
        items.actions.push(action.clone());
        let shaped = action.error.is_none().then(|| self.shape.apply(json, &intake.limits, metadata, labels));
        let Some(Ok(shaped)) = shaped else {
            intake.summary.refused_lines += 1;
            if let Some(Err(e)) = shaped {
                let is_told = items.rejected.len() < REASONS_MAX;
                let reason =
                    if is_told { format!("failed to parse document: it {e}") } else { String::new() };
                items.rejected.insert(item, Rejection::Document(reason));
            }
            return intake.reserve(REJECTION_BYTES);
        };
        labels.push(("index".into(), Cow::Owned(without_date(&action.index).into())));
        let id = (!action.id.is_empty()).then(|| hash_all(0, [&action.index, &action.id]));
        let (timestamp_ns, key) = intake.identity.next(shaped.timestamp_ns, id);
        self.gather.set_place(&shaped.place);
        self.gather.add(Row { timestamp_ns, key, item: Some(item) }, shaped.line, labels, metadata);
        if self.gather.is_full() { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), WriteError> {
        let rejected = &mut self.items.rejected;
        let before = rejected.len();
        self.gather.flush(self.intake, |row, fault| {
            rejected.extend(row.item.map(|item| (item, Rejection::Limit(fault))));
        });
        self.intake.reserve((rejected.len() - before) * REJECTION_BYTES)
    }

    fn finish(mut self) -> Result<Items, WriteError> {
        self.flush()?;
        let identity = &mut self.intake.identity;
        self.items.first_id = if identity.has_times() { identity.request } else { identity.arrival_id() };
        Ok(self.items)
    }
}

/// Strips a trailing date or number (`logstash-2024.06.03`, `logs-000001`) or Beats version (`filebeat-8.19.0`) from an
/// index name, so that each day does not create a new stream. Digits that are part of the name are kept.
fn without_date(index: &str) -> &str {
    let is_version = |v: &str| v.contains('.') && v.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    // `name` has any trailing digit groups removed, `kept` only complete dates and numbers.
    let (mut kept, mut name, mut digits) = (index, index, 0);
    loop {
        let rest = name.trim_end_matches(|c: char| c.is_ascii_digit());
        let before = rest.trim_end_matches(['.', '-', '_']);
        if rest.len() == name.len() || before.len() == rest.len() || before.is_empty() {
            let versioned = kept.rsplit_once('-').filter(|(name, v)| !name.is_empty() && is_version(v));
            return versioned.map_or(kept, |(name, _)| name);
        }
        digits += name.len() - rest.len();
        name = before;
        if digits >= 6 {
            (kept, digits) = (name, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_no_part_of_an_index() {
        for (index, expected) in [
            ("logstash-2024.06.03", "logstash"),
            ("logs-000001", "logs"),
            ("app-v2", "app-v2"),
            ("x-2024-06-03", "x"),
            ("2024.06.03", "2024.06.03"),
            ("node1-2026.12.24", "node1"),
            ("app-v2-2026.12.24-000001", "app-v2"),
            ("ip-10-2026.12.24", "ip-10"),
            ("filebeat-8.19.0-2026.12.24", "filebeat"),
            ("", ""),
        ] {
            assert_eq!(without_date(index), expected);
        }
        let long = format!("x{}", "-123456".repeat(1 << 20));
        assert_eq!(without_date(&long), "x");
    }
}
