//! Reads a plain or gzipped file at any offset of its text.

use std::{
    fs::{File, Metadata},
    io::{self, Read, Seek},
    os::unix::fs::{FileExt, MetadataExt},
    path::Path,
};

use flate2::read::MultiGzDecoder;
use rustix::fs::{Mode, OFlags};

const INFLATE_BYTES: u64 = 16 << 10;

/// Device and inode.
pub type FileId = (u64, u64);

pub fn id_of(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

pub struct Content {
    pub file: File,
    pub id: FileId,
    pub is_gzip: bool,
    inflater: Option<Box<Inflater>>,
}

struct Inflater {
    decoder: MultiGzDecoder<File>,
    /// The text from `start` on.
    window: Vec<u8>,
    start: u64,
    has_ended: bool,
    is_damaged: bool,
}

impl Content {
    pub fn open(path: &Path) -> io::Result<Self> {
        // Opening a pipe would otherwise block.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"));
        }
        let mut magic = [0; 3];
        let is_gzip = match path.extension().and_then(|extension| extension.to_str()) {
            Some("gz") => true,
            // A compressor is still writing the latter.
            Some("log" | "tmp") => false,
            _ => file.read_exact_at(&mut magic, 0).is_ok() && magic == [0x1f, 0x8b, 8],
        };
        Ok(Self { file, id: id_of(&metadata), is_gzip, inflater: None })
    }

    /// Fills `buffer` unless the text ends. A gzipped text ends at its first damage, and going back in it starts over.
    pub fn read_at<'b>(&mut self, offset: u64, buffer: &'b mut [u8]) -> io::Result<&'b [u8]> {
        let mut len = 0;
        if self.is_gzip {
            let text = self.inflate(offset, buffer.len())?;
            len = text.len().min(buffer.len());
            buffer[..len].copy_from_slice(&text[..len]);
        }
        while !self.is_gzip && len < buffer.len() {
            match self.file.read_at(&mut buffer[len..], offset + len as u64)? {
                0 => break,
                read => len += read,
            }
        }
        Ok(&buffer[..len])
    }

    fn inflate(&mut self, offset: u64, wanted: usize) -> io::Result<&[u8]> {
        let inflater = match self.inflater.take().filter(|inflater| inflater.start <= offset) {
            Some(inflater) => inflater,
            None => {
                self.file.rewind()?;
                let decoder = MultiGzDecoder::new(self.file.try_clone()?);
                Box::new(Inflater {
                    decoder,
                    window: Vec::new(),
                    start: 0,
                    has_ended: false,
                    is_damaged: false,
                })
            }
        };
        let Inflater { decoder, window, start, has_ended, is_damaged } =
            &mut **self.inflater.insert(inflater);
        loop {
            let passed = (offset - *start).min(window.len() as u64);
            window.drain(..passed as usize);
            *start += passed;
            if window.len() >= wanted || *has_ended {
                return Ok(window);
            }
            match decoder.take(INFLATE_BYTES).read_to_end(window) {
                Ok(read) => *has_ended = read == 0,
                Err(e) if e.raw_os_error().is_some() => return Err(e),
                Err(_) => (*has_ended, *is_damaged) = (true, true),
            }
        }
    }

    /// The length of the text.
    pub fn text_len(&mut self) -> io::Result<u64> {
        if !self.is_gzip {
            return Ok(self.file.metadata()?.len());
        }
        self.inflate(u64::MAX, 1)?;
        Ok(self.inflater.as_ref().map_or(0, |inflater| inflater.start))
    }

    /// Whether the gzip trailer states this length.
    pub fn states_len(&self, len: u64) -> io::Result<bool> {
        let mut stated = [0; 4];
        self.file.read_at(&mut stated, self.file.metadata()?.len().saturating_sub(4))?;
        Ok(u64::from(u32::from_le_bytes(stated)) == len)
    }

    pub fn is_damaged(&self) -> bool {
        self.inflater.as_ref().is_some_and(|inflater| inflater.is_damaged)
    }

    /// Frees the memory of decompression.
    pub fn rest(&mut self) {
        self.inflater = None;
    }
}
