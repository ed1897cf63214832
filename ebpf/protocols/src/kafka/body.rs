//! Finds the first topic and the first error code in a message, which may be cut off.

use std::collections::HashMap;

use smol_str::SmolStr;

use crate::{parser::name, reader::Reader};

pub(super) const PRODUCE: u16 = 0;
pub(super) const FETCH: u16 = 1;
pub(super) const METADATA: u16 = 3;
const OFFSET_COMMIT: u16 = 8;
pub(super) const API_VERSIONS: u16 = 18;

const TOPICS_MAX: usize = 4096;

/// The names of topics by their ids, from metadata responses.
#[derive(Debug, Default)]
pub(crate) struct TopicNames(HashMap<[u8; 16], SmolStr>);

pub(super) struct Body<'a> {
    reader: Reader<'a>,
    api: u16,
    version: u16,
    /// Lengths are varints, and each structure ends with tagged fields.
    is_flexible: bool,
    /// The first topic that was read.
    pub topic: SmolStr,
}

impl<'a> Body<'a> {
    /// `reader` is at the header's tagged fields. Returns `None` for an API whose body is not read.
    pub fn new(reader: Reader<'a>, api: u16, version: u16) -> Option<Self> {
        let first_flexible = match api {
            PRODUCE | METADATA => 9,
            FETCH => 12,
            OFFSET_COMMIT => 8,
            11 => 6,
            12..=14 => 4,
            10 | 26 => 3,
            22 | 36 => 2,
            68 => 0,
            // A client must be able to read the response to `ApiVersions` before it knows any version.
            17 | API_VERSIONS => u16::MAX,
            _ => return None,
        };
        let mut body =
            Self { reader, api, version, is_flexible: version >= first_flexible, topic: SmolStr::default() };
        body.tags().map(|()| body)
    }

    /// Reads a request up to its first topic. Returns whether the broker responds.
    pub fn request(&mut self, names: &TopicNames) -> Option<bool> {
        let mut has_response = true;
        match self.api {
            PRODUCE => {
                if self.version >= 3 {
                    self.string()?;
                }
                has_response = self.reader.u16()? != 0;
                self.reader.take(4)?;
            }
            FETCH => self.skip(&[(0, 12), (3, 4), (4, 1), (7, 8)], if self.version >= 15 { 4 } else { 0 })?,
            _ => return Some(true),
        }
        if self.count().is_some_and(|topics| topics > 0) {
            self.topic(names);
        }
        Some(has_response)
    }

    /// The first error code of a response, or 0. `None` if it is unknown.
    pub fn response(&mut self, names: &mut TopicNames) -> Option<u16> {
        // The version from which the throttle time comes first.
        let throttled = match self.api {
            PRODUCE | 17 | API_VERSIONS | 36 => u16::MAX,
            METADATA | OFFSET_COMMIT => 3,
            11 => 2,
            FETCH | 10 | 12..=14 => 1,
            _ => 0,
        };
        self.skip(&[(throttled, 4)], 0)?;
        match self.api {
            FETCH if self.version >= 7 => match (self.reader.u16()?, self.reader.u32()?) {
                (0, _) => self.partitions(names),
                (code, _) => Some(code),
            },
            PRODUCE | FETCH | OFFSET_COMMIT => self.partitions(names),
            METADATA => self.metadata(names),
            10 if self.version >= 4 => None,
            _ => self.reader.u16(),
        }
    }

    fn partitions(&mut self, names: &TopicNames) -> Option<u16> {
        for _ in 0..self.count()? {
            self.topic(names)?;
            for _ in 0..self.count()? {
                if let (_, code @ 1..) = (self.reader.u32()?, self.reader.u16()?) {
                    return Some(code);
                }
                // Records may be longer than what is read of a response.
                if self.rest_of_partition().is_none() {
                    return Some(0);
                }
            }
            if self.tags().is_none() {
                break;
            }
        }
        Some(0)
    }

    fn rest_of_partition(&mut self) -> Option<()> {
        if self.api == PRODUCE {
            self.skip(&[(0, 8), (2, 8), (5, 8)], 0)?;
            if self.version >= 8 {
                // Without an error, there are no errors of single records.
                self.count().filter(|&errors| errors == 0).and_then(|_| self.string())?;
            }
        } else if self.api == FETCH {
            self.skip(&[(0, 8), (4, 8), (5, 8)], 0)?;
            for _ in 0..if self.version >= 4 { self.count()? } else { 0 } {
                self.reader.take(16).and_then(|_| self.tags())?;
            }
            self.skip(&[(11, 4)], 0)?;
            self.items(1)?;
        }
        self.tags()
    }

    fn metadata(&mut self, names: &mut TopicNames) -> Option<u16> {
        for _ in 0..self.count()? {
            self.reader.take(4).and_then(|_| self.string()).and_then(|_| self.reader.take(4))?;
            if self.version >= 1 {
                self.string()?;
            }
            self.tags()?;
        }
        if self.version >= 2 {
            self.string()?;
        }
        self.skip(&[(1, 4)], 0)?;
        let mut first_error = 0;
        for _ in 0..self.count()? {
            let (code, topic) = (self.reader.u16()?, self.string()?);
            first_error = if first_error == 0 { code } else { first_error };
            if self.version >= 10 {
                if names.0.len() >= TOPICS_MAX {
                    names.0.clear();
                }
                names.0.insert(self.reader.array()?, name(topic));
            }
            self.skip(&[(1, 1)], 0)?;
            for _ in 0..self.count()? {
                self.skip(&[(0, 10), (7, 4)], 0)?;
                (0..if self.version >= 5 { 3 } else { 2 }).try_for_each(|_| self.items(4))?;
                self.tags()?;
            }
            self.skip(&[(8, 4)], 0).and_then(|()| self.tags())?;
        }
        Some(first_error)
    }

    fn topic(&mut self, names: &TopicNames) -> Option<()> {
        let has_id = self.version >= if self.api == OFFSET_COMMIT { 10 } else { 13 };
        let topic = if has_id {
            names.0.get(&self.reader.array()?).cloned().unwrap_or_default()
        } else {
            name(self.string()?)
        };
        if self.topic.is_empty() {
            self.topic = topic;
        }
        Some(())
    }

    /// Skips fields, each given by its first version and its size, less the bytes that this version has dropped.
    fn skip(&mut self, fields: &[(u16, usize)], dropped: usize) -> Option<()> {
        let length: usize = fields.iter().filter(|field| self.version >= field.0).map(|field| field.1).sum();
        self.reader.take(length - dropped).map(drop)
    }

    /// The length of an array. Null counts as empty.
    fn count(&mut self) -> Option<usize> {
        if self.is_flexible {
            return Some(self.reader.varint()?.saturating_sub(1));
        }
        Some(self.reader.u32()?.cast_signed().max(0) as usize)
    }

    fn items(&mut self, item_bytes: usize) -> Option<()> {
        let count = self.count()?;
        self.reader.take(count.checked_mul(item_bytes)?).map(drop)
    }

    fn string(&mut self) -> Option<&'a [u8]> {
        let length =
            if self.is_flexible { self.count()? } else { self.reader.u16()?.cast_signed().max(0) as usize };
        self.reader.take(length)
    }

    fn tags(&mut self) -> Option<()> {
        for _ in 0..if self.is_flexible { self.reader.varint()? } else { 0 } {
            let length = self.reader.varint().and_then(|_| self.reader.varint())?;
            self.reader.take(length)?;
        }
        Some(())
    }
}
