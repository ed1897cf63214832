//! Reads the entries of one journal file in the order in which they were written.
//!
//! The format is described at <https://systemd.io/JOURNAL_FILE_FORMAT/>. The header counts the entries, and a chain of arrays lists
//! them. Both only grow, and journald completes an entry before it counts it.

use std::{
    collections::HashSet,
    fs::File,
    io::{self, ErrorKind, Read},
    os::unix::fs::FileExt,
};

/// A longer field is cut.
const FIELD_BYTES_MAX: u64 = 8 << 20;
const FIELDS_MAX: usize = 1024;
/// The largest of XZ's presets needs 64 MiB.
const XZ_MEMORY_KIB: u32 = 65 << 10;
const IGNORED_MAX: usize = 1024;

/// Flags of a file that a reader must know.
const KNOWN_FLAGS: u64 = 0x1f;
/// With this flag, offsets in entries and arrays have four bytes.
const COMPACT: u64 = 0x10;
/// Types of objects.
const DATA: u64 = 1;
const ENTRY: u64 = 3;
const ENTRY_ARRAY: u64 = 6;
/// Sizes before an object's items.
const ENTRY_BYTES: u64 = 64;
const ARRAY_BYTES: u64 = 24;

pub struct JournalFile {
    file: File,
    /// It stays when the file is renamed.
    pub id: u128,
    /// The files of one writer share their sequence numbers.
    pub sequence_id: u128,
    pub entries: u64,
    is_compact: bool,
    /// The offset of an array, and the index of its first entry.
    array: (u64, u64),
    /// The offsets of fields that are not wanted. Entries share most of theirs.
    ignored: HashSet<u64>,
}

#[derive(Clone, Copy)]
pub struct Entry {
    offset: u64,
    size: u64,
    pub sequence: u64,
    pub realtime_us: u64,
    pub monotonic_us: u64,
    pub boot: u128,
}

impl JournalFile {
    pub fn new(file: File) -> io::Result<Self> {
        let header = read::<184>(&file, 0)?;
        let flags = number(&header, 12, 4);
        if !header.starts_with(b"LPKSHHRH") || flags & !KNOWN_FLAGS != 0 {
            return Err(damaged("not a journal file of a known format"));
        }
        Ok(Self {
            file,
            id: id(&header, 24),
            sequence_id: id(&header, 72),
            entries: number(&header, 152, 8),
            is_compact: flags & COMPACT != 0,
            array: (number(&header, 176, 8), 0),
            ignored: HashSet::new(),
        })
    }

    /// The offset of an entry. Indices must not decrease. An error affects all later entries too.
    pub fn locate(&mut self, index: u64) -> io::Result<u64> {
        let width = if self.is_compact { 4 } else { 8 };
        loop {
            let (offset, first) = self.array;
            let (array, size) = self.object::<24>(offset, ENTRY_ARRAY, ARRAY_BYTES)?;
            let (count, item) = ((size - ARRAY_BYTES) / width, index.saturating_sub(first));
            if item < count {
                let bytes = self.bytes(offset + ARRAY_BYTES + item * width, width)?;
                let found = number(&bytes, 0, width as usize);
                return if found == 0 { Err(damaged("an entry is missing")) } else { Ok(found) };
            }
            match number(&array, 16, 8) {
                next if next > offset => self.array = (next, first + count),
                _ => return Err(damaged("the list of entries ends early")),
            }
        }
    }

    pub fn entry(&self, offset: u64) -> io::Result<Entry> {
        let (entry, size) = self.object::<64>(offset, ENTRY, ENTRY_BYTES)?;
        let [sequence, realtime_us, monotonic_us] = [16, 24, 32].map(|at| number(&entry, at, 8));
        Ok(Entry { offset, size, sequence, realtime_us, monotonic_us, boot: id(&entry, 40) })
    }

    /// The first value of each of `names`, which must be the same in every call. A field that cannot be read goes to `skip`.
    pub fn fields<const N: usize>(
        &mut self,
        entry: &Entry,
        names: [&str; N],
        mut skip: impl FnMut(io::Error),
    ) -> io::Result<[Vec<u8>; N]> {
        let (step, width) = if self.is_compact { (4, 4) } else { (16, 8) };
        let len = (entry.size - ENTRY_BYTES).min((FIELDS_MAX * step) as u64);
        let mut values = [const { None }; N];
        for item in self.bytes(entry.offset + ENTRY_BYTES, len)?.chunks_exact(step) {
            let offset = number(item, 0, width);
            if self.ignored.contains(&offset) {
                continue;
            }
            let field = match self.field(offset) {
                Ok(field) => field,
                Err(error) if is_passing(&error) => return Err(error),
                Err(error) => {
                    skip(error);
                    continue;
                }
            };
            let value_of = |name: &str| field.strip_prefix(name.as_bytes())?.strip_prefix(b"=");
            match names.iter().zip(&mut values).find_map(|(name, slot)| Some((value_of(name)?, slot))) {
                Some((value, slot)) => _ = slot.get_or_insert_with(|| value.to_vec()),
                None if self.ignored.len() == IGNORED_MAX => self.ignored.clear(),
                None => _ = self.ignored.insert(offset),
            }
        }
        Ok(values.map(Option::unwrap_or_default))
    }

    /// `NAME=value`.
    fn field(&self, offset: u64) -> io::Result<Vec<u8>> {
        let start = if self.is_compact { 72 } else { 64 };
        let (object, size) = self.object::<16>(offset, DATA, start)?;
        let stored = self.bytes(offset + start, (size - start).min(FIELD_BYTES_MAX))?;
        let decoder: Box<dyn Read> = match number(&object, 1, 1) {
            0 => return Ok(stored),
            1 => Box::new(lzma_rust2::XzReader::new_mem_limit(&*stored, false, XZ_MEMORY_KIB)),
            2 => match (number(&stored, 0, 8), stored.get(8..)) {
                (len @ ..=FIELD_BYTES_MAX, Some(block)) => {
                    return lz4_flex::block::decompress(block, len as usize).map_err(io::Error::other);
                }
                _ => return Err(damaged("a field compressed with LZ4 exceeds 8 MiB")),
            },
            4 => Box::new(zstd::Decoder::with_buffer(&*stored)?.single_frame()),
            _ => return Err(damaged("a field has an unknown compression")),
        };
        let mut field = Vec::new();
        decoder.take(FIELD_BYTES_MAX).read_to_end(&mut field)?;
        Ok(field)
    }

    /// The start of an object, and its size.
    fn object<const N: usize>(&self, offset: u64, kind: u64, size_min: u64) -> io::Result<([u8; N], u64)> {
        // No file is this large, and sums of such numbers cannot overflow.
        const OFFSET_MAX: u64 = 1 << 40;
        let object = read(&self.file, offset.min(OFFSET_MAX))?;
        let size = number(&object, 8, 8);
        match number(&object, 0, 1) == kind && (size_min..OFFSET_MAX).contains(&size) {
            true => Ok((object, size)),
            false => Err(damaged("an object is damaged")),
        }
    }

    fn bytes(&self, offset: u64, len: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len as usize];
        self.file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }
}

/// Whether an error comes from the system and not from the file's content, so that another attempt may succeed.
pub fn is_passing(error: &io::Error) -> bool {
    error.raw_os_error().is_some()
}

fn read<const N: usize>(file: &File, offset: u64) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact_at(&mut bytes, offset).map(|()| bytes)
}

/// A little-endian number of up to eight bytes.
fn number(bytes: &[u8], at: usize, len: usize) -> u64 {
    bytes.get(at..at + len).unwrap_or_default().iter().rfold(0, |n, byte| n << 8 | u64::from(*byte))
}

fn id(bytes: &[u8], at: usize) -> u128 {
    u128::from(number(bytes, at, 8)) << 64 | u128::from(number(bytes, at + 8, 8))
}

fn damaged(reason: &'static str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason)
}
