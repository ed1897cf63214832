//! Reads the names of code objects from a process's memory, which is untrusted.

use quick_cache::{Weighter, unsync::Cache};

use super::{
    Runtime,
    layout::{Layout, STRING_HASH, STRING_LENGTH, STRING_STATE},
};
use crate::{Symbol, contents::NAME_LEN_MAX};

const SIZE_MAX: u64 = 4 << 20;

/// The start of the program's stack, which forks share, and the address and fingerprint of a code object.
type Key = [u64; 3];

pub(crate) struct Names(Cache<Key, Symbol, BySize>);

#[derive(Clone)]
struct BySize;

impl Weighter<Key, Symbol> for BySize {
    fn weight(&self, _: &Key, symbol: &Symbol) -> u64 {
        (160 + symbol.function.len() + symbol.module.len()) as u64
    }
}

impl Names {
    pub fn new() -> Self {
        Self(Cache::with_weighter(SIZE_MAX, BySize))
    }

    /// `read` fills a buffer from an address. `None` if the code is gone, or is not the program's own.
    pub fn get(
        &mut self,
        runtime: Option<&Runtime>,
        key: Key,
        read: impl Fn(u64, &mut [u8]) -> Option<()>,
    ) -> Option<Symbol> {
        let symbol = self.0.get(&key).cloned().or_else(|| {
            let symbol = Memory { layout: &runtime?.layout, read }.code(key[1], key[2])?;
            self.0.insert(key, symbol.clone());
            Some(symbol)
        })?;
        // Python 3.13 calls constructors through a frame of its own.
        (&*symbol.module != "__init__").then_some(symbol)
    }
}

struct Memory<'a, R> {
    layout: &'a Layout,
    read: R,
}

impl<R: Fn(u64, &mut [u8]) -> Option<()>> Memory<'_, R> {
    fn word(&self, object: u64, offset: u64) -> Option<u64> {
        let mut word = [0; 8];
        (self.read)(object.checked_add(offset)?, &mut word).map(|()| u64::from_ne_bytes(word))
    }

    fn code(&self, code: u64, fingerprint: u64) -> Option<Symbol> {
        let name = self.word(code, self.layout.code_qualified_name)?;
        let file = self.word(code, self.layout.code_file)?;
        let symbol = Symbol {
            function: self.string(name)?.into(),
            module: self.string(file).unwrap_or_default().into(),
        };
        // Last, in case the object is replaced while it is read.
        let hash = self.word(self.word(code, self.layout.code_name)?, STRING_HASH)?;
        (hash ^ name ^ (file << 16) == fingerprint).then_some(symbol)
    }

    fn string(&self, object: u64) -> Option<String> {
        // The bits are `ascii`, `compact`, and three for the bytes of a character.
        let (data, width) = match (self.word(object, STRING_STATE)? >> 2) & 0b1_1111 {
            0b1_1001 => (self.layout.ascii_data, 1),
            bits @ (0b1001 | 0b1010 | 0b1100) => (self.layout.unicode_data, bits as usize & 0b111),
            _ => return None,
        };
        let mut bytes = vec![0; width * NAME_LEN_MAX.min(self.word(object, STRING_LENGTH)? as usize)];
        (self.read)(object.checked_add(data)?, &mut bytes)?;
        let points = bytes
            .chunks(width)
            .map(|unit| unit.iter().rfold(0, |point, byte| (point << 8) | u32::from(*byte)));
        let text: String =
            points.map(|point| char::from_u32(point).unwrap_or(char::REPLACEMENT_CHARACTER)).collect();
        Some(text[..text.floor_char_boundary(NAME_LEN_MAX)].to_owned())
    }
}
