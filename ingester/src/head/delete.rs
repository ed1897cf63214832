//! Deletions of a tenant's series by matchers and time.
//!
//! A `Delete` entry at position P deletes rows from earlier entries only:
//! - P seals the tenant's active rows (in format 1, those of all tenants). The tenant's rows in any generation, and so
//!   in any block, are then all before P or all after it.
//! - Each sealed in-memory generation with rows of the tenant records the deleted series and time range. Reads and
//!   flushes filter those samples **before** generations and blocks are merged, so a deleted sample neither hides an
//!   older one nor removes a later one.
//! - Rows in blocks are deleted by a tombstone in the manifest, which the requester commits once every shard has
//!   applied the entry. A generation that is flushed later writes only the remaining rows, so the tombstone matches
//!   nothing in its block.
//!
//! Log lines and the rows of tables are deleted the same way, but eagerly (`logs::delete`, `table`).
//!
//! Deletions are not part of checkpoints. After a checkpoint before P, replay applies the entry again to the rebuilt
//! generations. A checkpoint at or after P is written only when all generations up to it are in blocks, where the
//! manifest's tombstones apply.
//!
//! Deletion ids of the last few minutes are remembered along with write ids, so a retry has no effect, even after
//! everything is flushed. A deletion resets deduplication of the tenant's earlier writes, because a resent batch must
//! be stored again. Deltas and log lines that the deletion did not match are still deduplicated by their own ids.
//!
//! Format of the entry (little-endian; `v` varint, `z` zigzag varint):
//! ```text
//! u128 id | z clock | z start | z end | v length, tenant | v selectors { v matchers { u8 op, v length, name, v length, value } }
//! u8 1 if it deletes log lines, otherwise absent
//! op: 0 =, 1 !=, 2 =~, 3 !~
//! ```

use foldhash::fast::RandomState;
use hashbrown::HashSet;
use roaring::RoaringBitmap;
use sextant_model::{Exemplar, Labels, MatchOp, Matcher, SeriesBuf, TenantId};
use sextant_shard::{DeleteOutcome, DeleteRequest, ShardError, ShardStats};
use sextant_tables::Signal;

use super::{
    Applied, Head,
    bits::{self, array, put_varint, put_zigzag, varint, zigzag},
    generation::Generation,
    series::SeriesRef,
    snapshot::{ReadBuf, Snapshot},
    tenant::{Rows, TenantHead, partition_key},
};

const ALL: (i64, i64) = (i64::MIN, i64::MAX);

const OPS: [MatchOp; 4] = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];

/// Encodes the body of a `Delete` entry.
pub fn encode_delete(request: &DeleteRequest) -> Vec<u8> {
    fn text(out: &mut Vec<u8>, text: &str) {
        put_varint(out, text.len() as u64);
        out.extend_from_slice(text.as_bytes());
    }
    let mut out = request.id.to_le_bytes().to_vec();
    put_zigzag(&mut out, request.now_ms);
    put_zigzag(&mut out, request.start);
    put_zigzag(&mut out, request.end);
    text(&mut out, request.tenant.as_str());
    put_varint(&mut out, request.selectors.len() as u64);
    for selector in &request.selectors {
        put_varint(&mut out, selector.len() as u64);
        for m in selector {
            out.push(OPS.iter().position(|op| *op == m.op).unwrap_or_default() as u8);
            text(&mut out, &m.name);
            text(&mut out, &m.value);
        }
    }
    if request.lines {
        out.push(1);
    }
    out
}

/// Decodes the body of a `Delete` entry, or returns `None` if it is invalid. Safe on any input.
pub fn decode_delete(bytes: &[u8]) -> Option<DeleteRequest> {
    fn text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
        std::str::from_utf8(bits::text(rest)?).ok()
    }
    let rest = &mut &bytes[..];
    let id = u128::from_le_bytes(array(rest)?);
    let (now_ms, start, end) = (zigzag(rest)?, zigzag(rest)?, zigzag(rest)?);
    let tenant = TenantId::new(text(rest)?).ok()?;
    let mut selectors = Vec::new();
    for _ in 0..varint(rest)? {
        let mut matchers = Vec::new();
        for _ in 0..varint(rest)? {
            let op = *OPS.get(usize::from(u8::from_le_bytes(array(rest)?)))?;
            let name = text(rest)?;
            matchers.push(Matcher::new(name, op, text(rest)?).ok()?);
        }
        // Empty selectors are invalid, so that a truncated or corrupt entry cannot delete everything.
        if matchers.is_empty() {
            return None;
        }
        selectors.push(matchers);
    }
    let lines = match rest {
        [] => false,
        [1] => true,
        _ => return None,
    };
    Some(DeleteRequest { tenant, id, now_ms, lines, selectors, start, end })
}

/// The effect of a deletion on one tenant's rows in one generation.
pub(crate) struct Deletion {
    id: u128,
    position: u64,
    range: (i64, i64),
    series: RoaringBitmap,
}

impl Rows {
    /// Whether a deletion matches the series.
    pub(crate) fn is_cut(&self, series: SeriesRef) -> bool {
        self.deletions.iter().any(|d| d.series.contains(series))
    }

    /// Whether a deletion matches any series.
    pub(crate) fn has_cuts(&self) -> bool {
        self.deletions.iter().any(|d| !d.series.is_empty())
    }

    /// The deleted time ranges of a series.
    pub(crate) fn deleted(&self, series: SeriesRef) -> Vec<(i64, i64)> {
        self.deletions.iter().filter(|d| d.series.contains(series)).map(|d| d.range).collect()
    }
}

impl Rows {
    /// The exemplars of a series within the range.
    pub(crate) fn exemplars_of(&self, series: SeriesRef, range: (i64, i64)) -> Vec<Exemplar> {
        let mut exemplars = self.exemplars.get(&series).map(|e| e.read(range)).unwrap_or_default();
        if self.is_cut(series) {
            let deleted = self.deleted(series);
            exemplars.retain(|e| !deleted.iter().any(|d| d.0 <= e.t && e.t <= d.1));
        }
        exemplars
    }
}

impl TenantHead {
    /// Counts what remains after deletions: adds series ids to `ids` and the counts to `stats`.
    pub(crate) fn count_left(
        &self,
        among: &RoaringBitmap,
        stats: &mut ShardStats,
        ids: &mut HashSet<u128, RandomState>,
    ) {
        let (mut buf, mut samples) = (ReadBuf::default(), SeriesBuf::default());
        for series in among {
            let (snapshot, id) = {
                let rows = self.rows.read();
                (Snapshot::take(&rows, series, Labels::empty(), ALL), rows.table.id(series))
            };
            snapshot.read(ALL, &mut buf, &mut samples);
            if samples.is_empty() {
                continue;
            }
            let times = samples.t.iter().copied().chain(samples.h.iter().map(|h| h.t));
            (stats.min_t, stats.max_t) =
                times.fold((stats.min_t, stats.max_t), |(min, max), t| (min.min(t), max.max(t)));
            stats.samples += samples.len() as u64;
            stats.series += 1;
            ids.insert(id);
        }
    }

    /// The ids of the deletions that were applied to these rows.
    pub fn deletions(&self) -> Vec<u128> {
        self.rows.read().deletions.iter().map(|d| d.id).collect()
    }

    /// Records a deletion and returns its memory use in bytes. The rows must be sealed.
    fn delete(&self, request: &DeleteRequest, position: u64) -> Result<usize, ShardError> {
        let mut series = RoaringBitmap::new();
        match self.signal {
            Signal::Metrics => {
                request.selectors.iter().for_each(|selector| series |= self.matching(selector, None))
            }
            Signal::Logs => self.logs.write().delete(request),
            Signal::Table(table) => {
                self.table.write().delete(table, request).map_err(|e| ShardError::Malformed(e.to_string()))?
            }
        }
        let memory = size_of::<Deletion>() + series.serialized_size();
        let range = (request.start, request.end);
        self.rows.write().deletions.push(Deletion { id: request.id, position, range, series });
        Ok(memory)
    }

    /// The position at which a deletion was applied.
    fn deleted_at(&self, id: u128) -> Option<u64> {
        self.rows.read().deletions.iter().find(|d| d.id == id).map(|d| d.position)
    }
}

impl Head {
    /// Applies a deletion's entry.
    pub(super) fn delete(
        &self,
        position: u64,
        index: u64,
        signal: Signal,
        request: &DeleteRequest,
    ) -> Applied {
        let tenant = &*partition_key(request.tenant.as_str(), signal);
        {
            // Recorded before the seal, so that the seal's checkpoint includes it.
            let mut writer = self.writer.lock();
            let carry = &mut writer.carry;
            if carry.recent.contains(request.id) {
                return Applied::Deleted(self.repeated(tenant, request));
            }
            carry.recent.insert(request.id, request.now_ms);
            if let Signal::Table(_) = signal {
                carry.rows.forget(tenant, request.id);
            }
            if let Some(t) = carry.tenants.get_mut(tenant) {
                t.salt = request.id;
                t.delete_series(request, self.format());
            }
        }
        self.journal.lock().record(tenant, position, (request.start, request.end));
        if self.active().tenant(tenant).is_some() {
            let only = (!super::old_formats::deletion_seals_all_tenants(self.format())).then_some(tenant);
            self.seal(position, index, only, Some(request));
        } else if request.lines {
            self.writer.lock().carry.lines.delete(request);
        }
        for g in self.sealed() {
            if let Some(rows) = g.tenant(tenant) {
                match rows.delete(request, position) {
                    Ok(memory) => g.count(&rows, memory, 0, 0, request.now_ms),
                    Err(error) => return Applied::Deleted(Err(error)),
                }
            }
        }
        Applied::Deleted(Ok(self.outcome(tenant, position)))
    }

    fn outcome(&self, tenant: &str, position: u64) -> DeleteOutcome {
        let concerned = |g: &Generation| g.end().filter(|&end| end <= position && g.tenant(tenant).is_some());
        let pending = self.sealed().iter().filter_map(|g| concerned(g)).max().unwrap_or(0);
        DeleteOutcome { position, pending }
    }

    fn repeated(&self, tenant: &str, request: &DeleteRequest) -> Result<DeleteOutcome, ShardError> {
        let rows = self.sealed().into_iter().filter_map(|g| g.tenant(tenant));
        let position = rows.into_iter().find_map(|rows| rows.deleted_at(request.id)).ok_or_else(|| {
            ShardError::Unavailable(
                "the deletion was already applied, but its position is no longer known: request a new deletion".to_owned(),
            )
        })?;
        Ok(self.outcome(tenant, position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> DeleteRequest {
        let m = |n: &str, op, v: &str| Matcher::new(n, op, v).unwrap();
        DeleteRequest {
            tenant: TenantId::new("a").unwrap(),
            id: u128::MAX - 5,
            now_ms: 7,
            lines: false,
            selectors: vec![
                vec![m("__name__", MatchOp::Equal, "up"), m("a", MatchOp::NotEqual, "")],
                vec![m("b", MatchOp::Regex, "x.*"), m("c", MatchOp::NotRegex, "y")],
            ],
            start: i64::MIN,
            end: i64::MAX,
        }
    }

    #[test]
    fn entries_come_back_and_bad_ones_are_none() {
        let bytes = encode_delete(&request());
        assert_eq!(decode_delete(&bytes), Some(request()));
        let of_lines = DeleteRequest { lines: true, ..request() };
        assert_eq!(decode_delete(&encode_delete(&of_lines)), Some(of_lines));
        for n in 0..bytes.len() {
            assert_eq!(decode_delete(&bytes[..n]), None, "cut at {n}");
        }
        for i in 0..bytes.len() {
            for flip in [1, 0x80, 0xff] {
                let mut bad = bytes.clone();
                bad[i] ^= flip;
                let _ = decode_delete(&bad);
            }
        }
        let with = |change: fn(&mut DeleteRequest)| {
            let mut r = request();
            change(&mut r);
            encode_delete(&r)
        };
        let mut long = bytes.clone();
        long.push(0);
        let mut op = with(|r| r.selectors = vec![vec![Matcher::equal("a", "b")]]);
        let at = op.len() - 5;
        assert_eq!(op[at], 0);
        op[at] = 4;
        let mut regex = with(|r| r.selectors = vec![vec![Matcher::equal("a", "(")]]);
        let at = regex.len() - 5;
        regex[at] = 2;
        let mut utf8 = with(|r| r.selectors = vec![vec![Matcher::equal("a", "b")]]);
        *utf8.last_mut().unwrap() = 0xff;
        let mut many = with(|r| r.selectors = vec![]);
        many.pop();
        many.extend([0xff; 9]);
        many.push(1);
        let cases = [
            ("a byte too many", long),
            ("an unknown comparison", op),
            ("an expression that does not compile", regex),
            ("a value that is not text", utf8),
            ("a count beyond the end", many),
            ("a selector of everything", with(|r| r.selectors = vec![vec![]])),
        ];
        for (what, bad) in cases {
            assert_eq!(decode_delete(&bad), None, "{what}");
        }
    }
}
