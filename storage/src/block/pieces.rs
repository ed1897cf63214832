//! Fetches and decodes each piece of an object once, although many reads of one query need it.
//!
//! A *piece* is a page or a row group. A query knows in advance which pieces each of its series needs, so it counts their uses,
//! holds a decoded piece until its last use, and depends on no cache. Pieces are fetched by *span*, an aligned range of the
//! object, so that small reads share large requests. What the query's memory cannot hold is read again.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use super::{
    cache::Keep,
    checksums::Checksums,
    fetch::{Objects, REQUESTS, SparseObject},
    memory::{Loan, ReadMemory},
    stats::ReadStats,
};
use crate::{CHUNK_BYTES, Result, StorageError};

/// The pieces that some series need, by their offset in the object.
#[derive(Default)]
pub struct Needs(BTreeMap<u64, Need>);

#[derive(Clone, Copy)]
struct Need {
    end: u64,
    uses: usize,
    rows: usize,
}

impl Needs {
    /// Records that one series needs `rows` rows of a piece.
    pub fn add(&mut self, piece: Range<u64>, rows: usize) {
        let need = self.0.entry(piece.start).or_insert(Need { end: piece.end, uses: 0, rows: 0 });
        need.uses += 1;
        need.rows += rows;
    }
}

struct Piece<T> {
    need: Need,
    uses_left: AtomicUsize,
    decoded: Mutex<Option<(Arc<T>, Loan)>>,
}

#[derive(Default)]
struct Span {
    /// The parts of pieces that lie in the span.
    ranges: Vec<Range<u64>>,
    pieces_left: AtomicUsize,
    /// Held during a fetch, so that concurrent reads wait for it.
    fetching: futures::lock::Mutex<()>,
    fetched: Mutex<Option<(SparseObject, Loan)>>,
}

/// All pieces of one object that a query needs.
pub struct Pieces<T> {
    pieces: BTreeMap<u64, Piece<T>>,
    spans: BTreeMap<u64, Span>,
    span_bytes: u64,
    memory: Arc<dyn ReadMemory>,
}

impl<T> Pieces<T> {
    pub fn new(needs: Needs, memory: Arc<dyn ReadMemory>) -> Self {
        let span_bytes = (memory.read_ahead() / CHUNK_BYTES).max(1) as u64 * CHUNK_BYTES as u64;
        let mut all = Self { pieces: BTreeMap::new(), spans: BTreeMap::new(), span_bytes, memory };
        for (start, need) in needs.0 {
            for (index, range) in all.split(start..need.end) {
                let span = all.spans.entry(index).or_default();
                span.ranges.push(range);
                *span.pieces_left.get_mut() += 1;
            }
            all.pieces.insert(start, Piece { need, uses_left: need.uses.into(), decoded: Mutex::new(None) });
        }
        all
    }

    /// The spans that a piece lies in, each with its part of the piece.
    fn split(&self, piece: Range<u64>) -> impl Iterator<Item = (u64, Range<u64>)> + use<T> {
        let size = self.span_bytes;
        (piece.start / size..piece.end.div_ceil(size))
            .map(move |i| (i, piece.start.max(i * size)..piece.end.min((i + 1).saturating_mul(size))))
    }

    fn release(&self, start: u64, uses: usize) {
        let Some(piece) = self.pieces.get(&start) else { return };
        // A caller may read a series twice.
        let before = piece.uses_left.fetch_update(Relaxed, Relaxed, |left| Some(left.saturating_sub(uses)));
        if !before.is_ok_and(|before| (1..=uses).contains(&before)) {
            return;
        }
        piece.decoded.lock().take();
        for span in self.split(start..piece.need.end).filter_map(|(index, _)| self.spans.get(&index)) {
            if span.pieces_left.fetch_sub(1, Relaxed) == 1 {
                span.fetched.lock().take();
            }
        }
    }
}

/// Where pieces are read from.
#[derive(Clone, Copy)]
pub struct Origin<'a> {
    pub objects: &'a Objects,
    pub name: &'static str,
    pub sums: &'a Checksums,
    pub keep: Keep,
    pub stats: &'a ReadStats,
}

impl Origin<'_> {
    async fn read(&self, ranges: &[Range<u64>]) -> Result<SparseObject> {
        self.objects.ranges(self.name, self.sums, ranges, self.keep, self.stats).await
    }
}

/// One read's use of pieces. Dropping it releases them.
pub struct Reading<'a, T> {
    /// `None` if this is the only read.
    shared: Option<&'a Pieces<T>>,
    needs: Needs,
    decoded: BTreeMap<u64, Arc<T>>,
    fetched: SparseObject,
}

impl<'a, T: Send + Sync> Reading<'a, T> {
    /// `needs` must be what the read's series contributed to `shared`.
    pub fn new(shared: Option<&'a Pieces<T>>, needs: Needs) -> Self {
        Self { shared, needs, decoded: BTreeMap::new(), fetched: SparseObject::default() }
    }

    fn piece(&self, start: u64) -> Option<(&'a Pieces<T>, &'a Piece<T>)> {
        self.shared.and_then(|shared| Some((shared, shared.pieces.get(&start)?)))
    }

    /// Fetches those of the `wanted` pieces that are neither held nor `cached`, and lets go of an earlier fetch.
    pub async fn fetch(
        &mut self,
        origin: Origin<'_>,
        wanted: impl IntoIterator<Item = Range<u64>> + Send,
        cached: impl Fn(u64) -> Option<Arc<T>> + Send,
    ) -> Result<()> {
        self.decoded.clear();
        let (mut spans, mut direct) = (BTreeMap::<u64, Vec<Range<u64>>>::new(), Vec::new());
        for range in wanted {
            let piece = self.piece(range.start);
            let held = piece.and_then(|(_, piece)| Some(piece.decoded.lock().as_ref()?.0.clone()));
            match (held.or_else(|| cached(range.start)), piece) {
                (Some(decoded), _) => drop(self.decoded.insert(range.start, decoded)),
                (None, Some((shared, _))) => {
                    shared.split(range).for_each(|(index, part)| spans.entry(index).or_default().push(part));
                }
                (None, None) => direct.push(range),
            }
        }
        let mut fetched = Vec::new();
        if let Some(shared) = self.shared.filter(|_| !spans.is_empty()) {
            let fetches: Vec<_> = spans.keys().map(|index| fetch_span(shared, *index, origin)).collect();
            let found: Vec<_> = stream::iter(fetches).buffered(REQUESTS).try_collect().await?;
            for (span, ranges) in found.into_iter().zip(spans.into_values()) {
                match span {
                    Some(span) => fetched.push(span),
                    None => direct.extend(ranges),
                }
            }
        }
        if !direct.is_empty() {
            fetched.push(origin.read(&direct).await?);
        }
        self.fetched = SparseObject::join(fetched);
        Ok(())
    }

    /// Returns a piece that [`Self::fetch`] was asked for. `decode` returns it with its size in memory.
    pub fn get<E>(
        &self,
        start: u64,
        decode: impl FnOnce(SparseObject) -> Result<(Arc<T>, usize), E>,
    ) -> Result<Arc<T>, E> {
        if let Some(decoded) = self.decoded.get(&start) {
            return Ok(decoded.clone());
        }
        let Some((shared, piece)) = self.piece(start) else { return Ok(decode(self.fetched.clone())?.0) };
        let mut held = piece.decoded.lock();
        if let Some((decoded, _)) = &*held {
            return Ok(decoded.clone());
        }
        let (decoded, bytes) = decode(self.fetched.clone())?;
        if piece.uses_left.load(Relaxed) > self.needs.0.get(&start).map_or(0, |need| need.uses) {
            *held = Loan::new(&shared.memory, bytes).map(|loan| (decoded.clone(), loan));
        }
        Ok(decoded)
    }

    /// How many rows of a piece the whole query needs.
    pub fn rows_needed(&self, start: u64) -> usize {
        let need = self.piece(start).map(|(_, piece)| &piece.need).or(self.needs.0.get(&start));
        need.map_or(0, |need| need.rows)
    }
}

impl<T> Drop for Reading<'_, T> {
    fn drop(&mut self) {
        if let Some(shared) = self.shared {
            self.needs.0.iter().for_each(|(start, need)| shared.release(*start, need.uses));
        }
    }
}

/// Returns all that the query needs of a span, or `None` if there is no memory or reason to hold it.
async fn fetch_span<T>(
    shared: &Pieces<T>,
    index: u64,
    origin: Origin<'_>,
) -> Result<Option<SparseObject>, StorageError> {
    let Some(span) = shared.spans.get(&index) else { return Ok(None) };
    let _fetching = span.fetching.lock().await;
    if let Some((fetched, _)) = &*span.fetched.lock() {
        return Ok(Some(fetched.clone()));
    }
    let (Some(first), Some(last)) = (span.ranges.first(), span.ranges.last()) else { return Ok(None) };
    let bytes = (last.end - first.start) as usize;
    let loan = (span.pieces_left.load(Relaxed) > 0).then(|| Loan::new(&shared.memory, bytes)).flatten();
    let Some(loan) = loan else { return Ok(None) };
    let fetched = origin.read(&span.ranges).await?;
    *span.fetched.lock() = Some((fetched.clone(), loan));
    Ok(Some(fetched))
}
