//! Encodes lists in parts: labels, strings, exemplars, metadata, outline pieces, statistics.

use std::sync::Arc;

use bytes::Bytes;
use sextant_model::{
    Exemplar, Labels, MetricMetadata, MetricType, TenantId,
    varint::{put as put_varint, put_zigzag},
};
use sextant_runtime::memory::Reservation;
use sextant_shard::{
    ExemplarSeries, Flushed, LogStreamStats, MetadataEntry, OutlinePiece, ShardStats,
    encoding::{Reader, put_bytes},
};

use super::{Malformed, answer, end, open_answer, put_text, take_tenant};

/// An element of a list.
pub(crate) trait Item: Sized + Send + 'static {
    /// The minimum encoded size of an item.
    const BYTES_MIN: usize;

    fn put(&self, out: &mut Vec<u8>);

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed>;

    /// Heap memory that the item does not share with a head.
    fn heap_bytes(&self) -> usize {
        0
    }

    /// Keeps the response's reservation for as long as the item lives, if the type can.
    fn holding(self, _memory: &Arc<Reservation>) -> Self {
        self
    }
}

impl Item for String {
    const BYTES_MIN: usize = 1;

    fn put(&self, out: &mut Vec<u8>) {
        put_text(out, self);
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        r.text().map(str::to_owned)
    }

    fn heap_bytes(&self) -> usize {
        self.len()
    }
}

impl Item for TenantId {
    const BYTES_MIN: usize = 2;

    fn put(&self, out: &mut Vec<u8>) {
        put_text(out, self.as_str());
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        take_tenant(r)
    }
}

impl Item for Flushed {
    const BYTES_MIN: usize = 5;

    fn put(&self, out: &mut Vec<u8>) {
        self.tenant.put(out);
        put_text(out, &self.signal);
        put_varint(out, self.position);
        out.push(self.is_settled.into());
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            tenant: take_tenant(r)?,
            signal: String::take(r)?,
            position: r.varint()?,
            is_settled: r.u8()? != 0,
        })
    }
}

impl Item for Labels {
    const BYTES_MIN: usize = 1;

    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.as_bytes());
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        Labels::from_canonical_bytes(r.bytes()?).map_err(|_| Malformed("labels are not canonical"))
    }
}

impl Item for Exemplar {
    const BYTES_MIN: usize = 10;

    fn put(&self, out: &mut Vec<u8>) {
        put_zigzag(out, self.t);
        out.extend_from_slice(&self.v.to_le_bytes());
        self.labels.put(out);
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        let t = r.zigzag()?;
        let v = f64::from_le_bytes(r.array()?);
        Ok(Self { t, v, labels: Labels::take(r)? })
    }
}

impl Item for ExemplarSeries {
    const BYTES_MIN: usize = 2;

    fn put(&self, out: &mut Vec<u8>) {
        self.labels.put(out);
        put_varint(out, self.exemplars.len() as u64);
        self.exemplars.iter().for_each(|e| e.put(out));
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        let labels = Labels::take(r)?;
        Ok(Self { labels, exemplars: take_items(r)? })
    }

    fn heap_bytes(&self) -> usize {
        size_of_val(&self.exemplars[..])
    }
}

impl Item for MetadataEntry {
    const BYTES_MIN: usize = 4;

    fn put(&self, out: &mut Vec<u8>) {
        put_text(out, &self.name);
        out.push(self.metadata.metric_type as u8);
        put_text(out, &self.metadata.help);
        put_text(out, &self.metadata.unit);
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        let name = r.text()?.to_owned();
        let metric_type = MetricType::from_number(i64::from(r.u8()?));
        let metadata = MetricMetadata { metric_type, help: r.text()?.to_owned(), unit: r.text()?.to_owned() };
        Ok(Self { name, metadata })
    }

    fn heap_bytes(&self) -> usize {
        self.name.len() + self.metadata.help.len() + self.metadata.unit.len()
    }
}

impl Item for OutlinePiece {
    const BYTES_MIN: usize = 3;

    fn put(&self, out: &mut Vec<u8>) {
        self.first.put(out);
        put_varint(out, self.series);
        put_varint(out, self.samples);
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self { first: Labels::take(r)?, series: r.varint()?, samples: r.varint()? })
    }
}

/// Log lines in transit, encoded as a separate batch.
pub(crate) struct LogPiece(pub Bytes);

impl Item for LogPiece {
    const BYTES_MIN: usize = 1;

    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.0);
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self(Bytes::copy_from_slice(r.bytes()?)))
    }

    fn holding(self, memory: &Arc<Reservation>) -> Self {
        Self(Bytes::from_owner(Reserved { bytes: self.0, _memory: memory.clone() }))
    }
}

struct Reserved {
    bytes: Bytes,
    _memory: Arc<Reservation>,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Item for LogStreamStats {
    const BYTES_MIN: usize = 3;

    fn put(&self, out: &mut Vec<u8>) {
        self.labels.put(out);
        put_varint(out, self.rows);
        put_varint(out, self.bytes);
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self { labels: Labels::take(r)?, rows: r.varint()?, bytes: r.varint()? })
    }
}

impl Item for ShardStats {
    const BYTES_MIN: usize = 18;

    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.series);
        put_varint(out, self.samples);
        out.extend_from_slice(&self.min_t.to_le_bytes());
        out.extend_from_slice(&self.max_t.to_le_bytes());
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (series, samples) = (r.varint()?, r.varint()?);
        let (min_t, max_t) = (i64::from_le_bytes(r.array()?), i64::from_le_bytes(r.array()?));
        Ok(Self { series, samples, min_t, max_t })
    }
}

fn take_items<T: Item>(r: &mut Reader<'_>) -> Result<Vec<T>, Malformed> {
    let n = r.count(T::BYTES_MIN)?;
    // An item can be several times larger in memory than encoded, so the vector grows only as items are decoded.
    let mut out = Vec::with_capacity(n.min(1024));
    for _ in 0..n {
        out.push(T::take(r)?);
    }
    Ok(out)
}

/// Encodes a list as messages of about `target` bytes.
pub(crate) struct ListParts<I> {
    items: I,
    target: usize,
}

impl<I: Iterator> ListParts<I> {
    pub(crate) fn new(items: impl IntoIterator<IntoIter = I>, target: usize) -> Self {
        Self { items: items.into_iter(), target }
    }
}

impl<I: Iterator<Item: Item>> Iterator for ListParts<I> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let (mut body, mut count) = (Vec::new(), 0);
        while body.len() < self.target {
            let Some(item) = self.items.next() else { break };
            item.put(&mut body);
            count += 1;
        }
        if count == 0 {
            return None;
        }
        let mut out = answer();
        out.reserve_exact(10 + body.len());
        put_varint(&mut out, count);
        out.append(&mut body);
        Some(out.into())
    }
}

/// Decodes the items of one message.
pub(crate) fn decode_list<T: Item>(message: &[u8]) -> Result<Vec<T>, Malformed> {
    let mut r = open_answer(message)?;
    let items = take_items(&mut r)?;
    end(&r)?;
    Ok(items)
}
