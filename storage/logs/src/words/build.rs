//! Builds the word index of a row group.

use bytes::Bytes;
use hashbrown::HashMap;
use sextant_storage::Result;

use super::{
    ANYWHERE, BUCKET_BITS_MAX, PART_ROWS, WordIndex,
    lists::{FRAME_BYTES_MAX, Frames, List},
    place_of,
    terms::{Class, Term, each_key, each_term},
};
use crate::{
    encode::ColumnEncoder,
    masks::Masks,
    tokens::{address_middles, of_word},
};

/// The vocabulary may take one part in this many of the text. With more, reading it would save little.
const VOCABULARY_SHARE: usize = 16;
/// Longer ids are encoded data, such as tokens or files.
const ID_MAX: usize = 64;
/// Their keys are half as large as they are, so only one part in this many of the text gets keys for them.
const DATA_SHARE: usize = 16;
/// Keys take eight bytes each while they are collected.
const KEYS_MAX: usize = 3 << 20;
/// Text that is mostly ids has a key for about this many bytes. Memory that is reserved for more is never touched.
const BYTES_PER_KEY: usize = 16;
/// A key in more parts than this is [`ANYWHERE`].
const PARTS_MAX: usize = 16;
const BUCKET_KEYS: usize = 4 << 10;

/// Indexes some lines, given with their ascending rows. Returns the directory and the frames.
pub(crate) fn build(lines: &[(u32, &str)], encoder: &mut ColumnEncoder) -> Result<(WordIndex, Bytes)> {
    let text_bytes: usize = lines.iter().map(|(_, line)| line.len()).sum();
    let mut vocabulary_room = (text_bytes / VOCABULARY_SHARE).min(FRAME_BYTES_MAX - 1);
    let mut data_room = text_bytes / DATA_SHARE;
    let (mut covered, mut unlisted, mut masks) = (List::default(), List::default(), Masks::default());
    let (mut words, mut classes) = (HashMap::<&[u8], List>::new(), HashMap::<Class, List>::new());
    // Each key with its part in the lower half.
    let mut keys: Vec<u64> = Vec::with_capacity((text_bytes / BYTES_PER_KEY).min(KEYS_MAX));
    let take = |room: &mut usize, bytes: usize| room.checked_sub(bytes).map(|left| *room = left).is_some();
    for &(row, line) in lines {
        let (line, has_room) = (line.as_bytes(), keys.len() < KEYS_MAX);
        let mut add_key = |key: u32| keys.push(u64::from(key) << 32 | u64::from(row / PART_ROWS));
        covered.push(row);
        for middle in address_middles(line) {
            match has_room {
                true => add_key(of_word(middle)),
                false => classes
                    .entry(Class { length: Class::WITHOUT_KEYS, ..Class::ADDRESS })
                    .or_default()
                    .push(row),
            }
        }
        each_term(line, &mut masks, |term| match term {
            Term::Word(at) => match words.get_mut(&line[at.clone()]) {
                Some(rows) => rows.push(row),
                None if take(&mut vocabulary_room, at.len() + 1) => {
                    words.entry(&line[at]).or_default().push(row)
                }
                None => unlisted.push(row),
            },
            Term::Id(at, mut class) => {
                match has_room && (at.len() <= ID_MAX || take(&mut data_room, at.len())) {
                    true => each_key(&line[at], &mut add_key),
                    false => class.length = Class::WITHOUT_KEYS,
                }
                classes.entry(class).or_default().push(row);
            }
            Term::Escape(class) => classes.entry(class).or_default().push(row),
        });
    }

    let (mut words, mut classes) = (Vec::from_iter(words), Vec::from_iter(classes));
    words.sort_unstable_by_key(|(word, _)| *word);
    classes.sort_unstable_by_key(|(class, _)| *class);
    let mut vocabulary = vec![b'\n'];
    for (word, _) in &words {
        vocabulary.extend_from_slice(word);
        vocabulary.push(b'\n');
    }
    let buckets = buckets(keys);
    let mut frames = Frames::new(vocabulary, encoder)?;
    frames.push_rows(&covered)?;
    frames.push_rows(&unlisted)?;
    frames.cut()?;
    classes.iter().try_for_each(|(_, rows)| frames.push_rows(rows))?;
    for bucket in &buckets {
        frames.cut()?;
        frames.push(bucket)?;
    }
    frames.cut()?;
    words.iter().try_for_each(|(_, rows)| frames.push_rows(rows))?;
    let (frames, bytes) = frames.finish()?;
    let index = WordIndex {
        rows: lines.len() as u32,
        has_unlisted: !unlisted.is_empty(),
        bucket_bits: buckets.len().ilog2(),
        classes: classes.into_iter().map(|(class, _)| class).collect(),
        frames,
        start: 0,
    };
    Ok((index, bytes))
}

/// Divides keys with their parts among a number of buckets that is a power of two.
fn buckets(mut keys: Vec<u64>) -> Vec<List> {
    let bits = (keys.len() / BUCKET_KEYS).max(1).ilog2().min(BUCKET_BITS_MAX);
    // Keys that agree in the stored bits are one key.
    let dropped = u64::from(!u32::MAX.unbounded_shl(BUCKET_BITS_MAX - bits)) << 32;
    keys.iter_mut().for_each(|key| *key &= !dropped);
    keys.sort_unstable();
    keys.dedup();
    let mut buckets = vec![List::default(); 1 << bits];
    for parts in keys.chunk_by(|a, b| a >> 32 == b >> 32) {
        let (bucket, first) = place_of((parts[0] >> 32) as u32, bits);
        let bucket = &mut buckets[bucket as usize];
        match parts.len() <= PARTS_MAX {
            true => parts.iter().for_each(|part| bucket.push(first + *part as u32)),
            false => bucket.push(first + ANYWHERE),
        }
    }
    buckets
}
