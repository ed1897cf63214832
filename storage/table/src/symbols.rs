//! The object with the symbols of a block of version 1: a JSON array of texts, compressed with zstd.

use std::sync::Arc;

use arrow_array::{Array, StringArray};
use bytes::Bytes;
use sextant_storage::{CacheKey, Result, names::SYMBOLS};

use super::{TableBlock, invalid, stacks::SYMBOLS_ZSTD_LEVEL};

pub(super) fn encode(symbols: &[&str]) -> Result<Bytes> {
    let json = serde_json::to_vec(symbols).map_err(invalid)?;
    Ok(zstd::bulk::compress(&json, SYMBOLS_ZSTD_LEVEL).map_err(invalid)?.into())
}

fn decode(bytes: &[u8]) -> std::io::Result<StringArray> {
    let symbols: Vec<String> = serde_json::from_slice(&zstd::decode_all(bytes)?)?;
    Ok(symbols.into())
}

impl TableBlock {
    pub(super) async fn with_symbols(mut self) -> Result<Self> {
        let key = CacheKey::Symbols(self.meta().id);
        let symbols: Arc<StringArray> = match self.objects.cache().parsed(&key) {
            Some(symbols) => symbols,
            None => {
                let bytes = self.objects.whole(SYMBOLS, &self.stats).await?;
                let symbols = decode(&bytes).map_err(|e| self.objects.nonsense(SYMBOLS, e.to_string()))?;
                let symbols = Arc::new(symbols);
                self.objects.cache().put_parsed(key, symbols.clone(), symbols.get_array_memory_size());
                self.loaded_bytes += symbols.get_array_memory_size();
                symbols
            }
        };
        self.layout = Arc::new(self.layout.with_symbols(symbols));
        Ok(self)
    }
}
