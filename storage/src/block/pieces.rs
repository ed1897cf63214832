//! Decodes each piece of an object once, although many reads of one query need it.
//!
//! A *piece* is a page or a row group. A query knows in advance which pieces each of its series needs, so it counts their uses,
//! holds a decoded piece until its last use, and depends on no cache. What the query's memory cannot hold is read again.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

use super::{
    cache::Keep,
    checksums::Checksums,
    fetch::{Objects, SparseObject},
    memory::{Loan, ReadMemory},
    stats::ReadStats,
};
use crate::Result;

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
    #[inline]
    pub fn add(&mut self, piece: Range<u64>, rows: usize) {
        let need = self.0.entry(piece.start).or_insert(Need { end: piece.end, uses: 0, rows: 0 });
        need.uses += 1;
        need.rows += rows;
    }

    pub fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().map(|(start, need)| *start..need.end)
    }
}

struct Piece<T> {
    need: Need,
    uses_left: AtomicUsize,
    decoded: Mutex<Option<(Arc<T>, Loan)>>,
}

/// All pieces of one object that a query needs.
pub struct Pieces<T> {
    pieces: BTreeMap<u64, Piece<T>>,
    memory: Arc<dyn ReadMemory>,
}

impl<T> Pieces<T> {
    pub fn new(needs: Needs, memory: Arc<dyn ReadMemory>) -> Self {
        let piece = |need: Need| Piece { need, uses_left: need.uses.into(), decoded: Mutex::new(None) };
        Self { pieces: needs.0.into_iter().map(|(start, need)| (start, piece(need))).collect(), memory }
    }

    fn release(&self, start: u64, uses: usize) {
        let Some(piece) = self.pieces.get(&start) else { return };
        // A caller may read a series twice.
        let before = piece.uses_left.try_update(Relaxed, Relaxed, |left| Some(left.saturating_sub(uses)));
        if before.is_ok_and(|before| (1..=uses).contains(&before)) {
            piece.decoded.lock().take();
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
        self.fetched = SparseObject::default();
        let mut missing = Vec::new();
        for range in wanted {
            let piece = self.piece(range.start);
            let held = piece.and_then(|(_, piece)| Some(piece.decoded.lock().as_ref()?.0.clone()));
            match held.or_else(|| cached(range.start)) {
                Some(decoded) => drop(self.decoded.insert(range.start, decoded)),
                None => missing.push(range),
            }
        }
        if !missing.is_empty() {
            let Origin { objects, name, sums, keep, stats } = origin;
            self.fetched = objects.ranges(name, sums, &missing, keep, stats).await?;
        }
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
