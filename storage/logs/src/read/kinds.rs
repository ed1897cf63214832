//! Reduces a block's streams to the labels that a query reads. It then handles the few that differ, however many streams there are.

use std::{hash::Hash, sync::Arc};

use hashbrown::HashMap;
use sextant_model::Labels;
use sextant_storage::CacheKey;
use smallvec::SmallVec;
use xxhash_rust::xxh3::Xxh3Default;

use super::LogBlockReader;

/// The streams of a reader with only some labels. Streams that agree in those share one allocation.
pub struct StreamKinds {
    kinds: Vec<Labels>,
    of_streams: Vec<u32>,
}

impl StreamKinds {
    /// The remaining labels of a stream, by its ID.
    #[inline]
    pub fn labels(&self, stream: u32) -> &Labels {
        &self.kinds[self.of_streams[stream as usize] as usize]
    }

    /// Approximate size in bytes.
    pub fn memory(&self) -> usize {
        let labels = self.kinds.iter().map(|labels| size_of::<Labels>() + labels.as_bytes().len());
        size_of_val(&self.of_streams[..]) + labels.sum::<usize>()
    }
}

impl LogBlockReader {
    /// Whether the matchers of [`Self::open_matching`] accept all of its streams.
    pub fn is_selected(&self) -> bool {
        self.streams.selector.is_some()
    }

    /// Its streams with only the labels in `names`.
    pub fn stream_kinds(&self, names: &[String]) -> Arc<StreamKinds> {
        let mut key = Xxh3Default::new();
        (self.streams.selector, names).hash(&mut key);
        let (cache, key) = (self.objects.cache(), CacheKey::Partial(self.meta().id, key.digest128()));
        if let Some(known) = cache.parsed(&key) {
            return known;
        }
        let (mut kinds, mut numbers) = (Vec::new(), HashMap::<SmallVec<Option<&str>, 4>, u32>::new());
        let of_streams = self.streams().iter().map(|stream| {
            let values = names.iter().map(|name| stream.labels.get(name)).collect();
            *numbers.entry(values).or_insert_with(|| {
                kinds.push(stream.labels.filter(|name| names.iter().any(|own| own == name)));
                kinds.len() as u32 - 1
            })
        });
        let of_streams = of_streams.collect();
        let kinds = Arc::new(StreamKinds { kinds, of_streams });
        cache.put_parsed(key, kinds.clone(), kinds.memory());
        kinds
    }
}
