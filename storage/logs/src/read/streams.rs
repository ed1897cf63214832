//! The streams of a block that a selector matches, and their runs.
//!
//! An open block keeps its labels and runs encoded, whatever their number. A selection has the runs, and the labels of a batch of
//! streams are decoded when one of them is first needed.

use std::{
    collections::BTreeSet,
    hash::Hash,
    ops::Range,
    sync::{Arc, OnceLock},
};

use hashbrown::HashMap;
use sextant_model::{Labels, Matcher};
use sextant_storage::{CacheKey, Objects, Result, StorageError, matchers_number, names};
use xxhash_rust::xxh3::Xxh3Default;

use super::{
    LogBlockReader,
    opened::{OpenedLines, summary_or},
};
use crate::sidecar::GroupRuns;

/// The selected streams are numbered in the order of their IDs.
#[derive(Default)]
pub(crate) struct Streams {
    /// The hash of the matchers.
    pub selector: u128,
    ids: Vec<u32>,
    /// The batches of labels that have any, each with the numbers of its streams.
    batches: Vec<(usize, Range<usize>)>,
    /// All row groups with the runs of these streams. Without a stream, there are none.
    pub groups: Vec<GroupRuns>,
    /// The encoded counts of those runs, by row group.
    pub minutes: Vec<Vec<u8>>,
    /// Approximate sizes in bytes: its own, and that of its labels once they are decoded.
    memory: usize,
    label_memory: usize,
}

/// The labels that a reader has decoded, by [`Streams::batches`].
pub(crate) type DecodedLabels = Arc<[OnceLock<Arc<Vec<Labels>>>]>;

/// The streams of a reader with only some labels. Streams that agree in those are of one kind.
pub struct StreamKinds {
    kinds: Vec<Labels>,
    of_streams: Vec<u32>,
}

impl StreamKinds {
    /// A number for a stream's kind.
    #[inline]
    pub fn number(&self, stream: u32) -> u32 {
        self.of_streams[stream as usize]
    }

    /// The remaining labels of a stream. Streams of one kind share them.
    #[inline]
    pub fn labels(&self, stream: u32) -> &Labels {
        &self.kinds[self.number(stream) as usize]
    }

    /// Approximate size in bytes.
    pub fn memory(&self) -> usize {
        size_of_val(&self.of_streams[..]) + label_memory(&self.kinds)
    }
}

fn label_memory(all: &[Labels]) -> usize {
    size_of_val(all) + all.iter().map(|labels| labels.as_bytes().len()).sum::<usize>()
}

fn bad_labels(objects: &Objects) -> StorageError {
    objects.nonsense(summary_or(objects, names::STREAMS), "malformed labels of streams")
}

impl Streams {
    /// The streams that all matchers accept.
    pub fn select(opened: &OpenedLines, objects: &Objects, matchers: &[Matcher]) -> Result<Arc<Self>> {
        let selector = matchers_number(matchers);
        let key = CacheKey::Matching(objects.meta().id, selector);
        if let Some(known) = objects.cache().parsed(&key) {
            return Ok(known);
        }
        let mut all = Self { selector, ..Self::default() };
        for (number, batch) in opened.labels.batches.iter().enumerate() {
            let ids = batch.matching(matchers).ok_or_else(|| bad_labels(objects))?;
            if !ids.is_empty() {
                all.label_memory +=
                    ids.len() * (size_of::<Labels>() + batch.label_bytes / batch.streams.len());
                all.batches.push((number, all.ids.len()..all.ids.len() + ids.len()));
                all.ids.extend(ids);
            }
        }
        if !all.ids.is_empty() {
            let runs = opened.runs.of_streams(&all.ids, opened.labels.streams());
            let runs = runs.filter(|(groups, _)| opened.outline.fits(groups));
            (all.groups, all.minutes) = runs.ok_or_else(|| {
                objects.nonsense(summary_or(objects, names::INDEX), "malformed runs of streams")
            })?;
        }
        all.memory = all.ids.capacity() * size_of::<u32>()
            + all.groups.iter().map(|group| size_of_val(group) + size_of_val(&group.runs[..])).sum::<usize>()
            + all.minutes.iter().map(|counts| size_of_val(counts) + counts.len()).sum::<usize>();
        let all = Arc::new(all);
        objects.cache().put_parsed(key, all.clone(), all.memory);
        Ok(all)
    }

    pub fn no_labels(&self) -> DecodedLabels {
        self.batches.iter().map(|_| OnceLock::new()).collect()
    }

    /// Approximate size in bytes, with all labels.
    pub fn memory(&self) -> usize {
        self.memory + self.label_memory
    }
}

impl LogBlockReader {
    /// The number of selected streams.
    pub fn stream_count(&self) -> usize {
        self.streams.ids.len()
    }

    /// The labels of all selected streams, by their numbers.
    pub fn streams(&self) -> Result<Vec<&Labels>> {
        let mut all = Vec::with_capacity(self.stream_count());
        for batch in 0..self.labels.len() {
            all.extend(self.batch_labels(batch)?);
        }
        Ok(all)
    }

    /// The labels of a [run's stream](crate::Run::stream).
    #[inline]
    pub fn labels(&self, stream: u32) -> Result<&Labels> {
        let (batches, stream) = (&self.streams.batches, stream as usize);
        let batch = batches.partition_point(|(_, numbers)| numbers.end <= stream);
        Ok(&self.batch_labels(batch)?[stream - batches[batch].1.start])
    }

    #[inline]
    fn batch_labels(&self, at: usize) -> Result<&[Labels]> {
        match self.labels[at].get() {
            Some(known) => Ok(known),
            None => self.load_labels(at).map(|labels| &self.labels[at].get_or_init(|| labels)[..]),
        }
    }

    fn load_labels(&self, at: usize) -> Result<Arc<Vec<Labels>>> {
        let (number, streams) = self.streams.batches[at].clone();
        let (batch, ids) = (&self.opened.labels.batches[number], &self.streams.ids[streams]);
        // Broad selectors share the batches that they have whole.
        let selector = if ids.len() == batch.streams.len() { 0 } else { self.streams.selector };
        let key = CacheKey::Labels(self.meta().id, selector, number as u32);
        if let Some(known) = self.objects.cache().parsed(&key) {
            return Ok(known);
        }
        let sets = batch.labels(ids, |_| true).ok_or_else(|| bad_labels(&self.objects))?;
        let mut all = Vec::with_capacity(ids.len());
        all.extend(sets.into_iter().flat_map(|(labels, count)| std::iter::repeat_n(labels, count)));
        let all = Arc::new(all);
        self.objects.cache().put_parsed(key, all.clone(), label_memory(&all));
        Ok(all)
    }

    /// The label names of all of the block's streams, selected or not.
    pub fn label_names(&self) -> BTreeSet<&str> {
        self.opened.labels.names().collect()
    }

    /// Whether any of the block's streams has a label of this name.
    pub fn has_label(&self, name: &str) -> bool {
        self.opened.labels.names().any(|own| own == name)
    }

    /// Its streams with only the labels in `names`.
    pub fn stream_kinds(&self, names: &[String]) -> Result<Arc<StreamKinds>> {
        let mut key = Xxh3Default::new();
        (self.streams.selector, names).hash(&mut key);
        let (cache, key) = (self.objects.cache(), CacheKey::Partial(self.meta().id, key.digest128()));
        if let Some(known) = cache.parsed(&key) {
            return Ok(known);
        }
        let (mut numbers, mut of_streams) = (HashMap::new(), Vec::with_capacity(self.stream_count()));
        for (batch, streams) in &self.streams.batches {
            let (batch, ids) = (&self.opened.labels.batches[*batch], &self.streams.ids[streams.clone()]);
            let sets = batch.labels(ids, |name| names.iter().any(|own| own == name));
            for (labels, count) in sets.ok_or_else(|| bad_labels(&self.objects))? {
                let next = numbers.len() as u32;
                of_streams.extend(std::iter::repeat_n(*numbers.entry(labels).or_insert(next), count));
            }
        }
        let mut kinds = vec![Labels::empty(); numbers.len()];
        numbers.into_iter().for_each(|(labels, number)| kinds[number as usize] = labels);
        let kinds = Arc::new(StreamKinds { kinds, of_streams });
        cache.put_parsed(key, kinds.clone(), kinds.memory());
        Ok(kinds)
    }
}
