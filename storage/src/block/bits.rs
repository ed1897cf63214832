//! Parquet's numeric encodings, applied to a whole page at a time (`Encodings.md` in parquet-format).

use sextant_model::varint;

/// Minimum number of equal bytes for which a run is smaller than bit-packing.
const RUN_BYTES_MIN: usize = 4;

/// Bit-packs numbers at `width` bits, LSB first, zero-padded to `count` values. `count` is a multiple of 8.
pub fn pack(numbers: &[u32], count: usize, width: u32, out: &mut Vec<u8>) {
    let end = out.len() + count / 8 * width as usize;
    if width == 8 {
        out.extend(numbers.iter().map(|&n| n as u8));
    } else {
        let (mut word, mut bits) = (0u64, 0);
        for &n in numbers {
            word |= u64::from(n) << bits;
            bits += width;
            if bits >= 32 {
                out.extend_from_slice(&(word as u32).to_le_bytes());
                (word, bits) = (word >> 32, bits - 32);
            }
        }
        out.extend_from_slice(&(word as u32).to_le_bytes());
    }
    out.resize(end, 0);
}

fn bits_of(n: u32) -> u32 {
    u32::BITS - n.leading_zeros()
}

/// `RLE_DICTIONARY`: codes for a dictionary of `distinct` values, written as a single run so that readers have random
/// access.
pub fn put_codes(codes: &[u32], distinct: usize, out: &mut Vec<u8>) {
    let needed = bits_of(distinct.saturating_sub(1) as u32);
    // zstd's entropy coder compresses codes better if they do not cross byte boundaries.
    let width = if needed < 8 { needed.next_power_of_two() } else { needed };
    out.push(width as u8);
    match codes {
        [] => {}
        [first, ..] if codes.iter().all(|code| code == first) => {
            varint::put(out, (codes.len() as u64) << 1);
            out.extend_from_slice(&first.to_le_bytes()[..width.div_ceil(8) as usize]);
        }
        _ => {
            varint::put(out, (codes.len().div_ceil(8) as u64) << 1 | 1);
            pack(codes, codes.len().next_multiple_of(8), width, out);
        }
    }
}

/// `RLE`: definition levels for `count` rows starting at `first`. `rows` lists the non-null ones.
pub fn put_levels(rows: &[u32], first: usize, count: usize, out: &mut Vec<u8>) {
    if rows.is_empty() || rows.len() == count {
        varint::put(out, (count as u64) << 1);
        return out.push(u8::from(!rows.is_empty()));
    }
    let mut bits = vec![0u8; count.div_ceil(8)];
    rows.iter().map(|&row| row as usize - first).for_each(|at| bits[at / 8] |= 1 << (at % 8));
    let put_bits = |bits: &[u8], out: &mut Vec<u8>| {
        if !bits.is_empty() {
            varint::put(out, (bits.len() as u64) << 1 | 1);
            out.extend_from_slice(bits);
        }
    };
    let (mut written, mut at) = (0, 0);
    for equal in bits.chunk_by(|a, b| a == b) {
        if equal.len() >= RUN_BYTES_MIN && matches!(equal[0], 0 | u8::MAX) {
            put_bits(&bits[written..at], out);
            written = at + equal.len();
            varint::put(out, ((count.min(written * 8) - at * 8) as u64) << 1);
            out.push(equal[0] & 1);
        }
        at += equal.len();
    }
    put_bits(&bits[written..], out);
}

/// `BYTE_STREAM_SPLIT`: the first bytes of all numbers, then the second ones, and so on.
pub fn put_split<N: Copy + Into<i64>>(numbers: &[N], out: &mut Vec<u8>) {
    let used = numbers.iter().fold(0, |all, &n| all | n.into());
    for shift in (0..size_of::<N>() * 8).step_by(8) {
        match used >> shift {
            0 => out.resize(out.len() + numbers.len(), 0),
            _ => out.extend(numbers.iter().map(|&n| (n.into() as u64 >> shift) as u8)),
        }
    }
}

/// The numbers in a block and in a miniblock of `DELTA_BINARY_PACKED`.
const BLOCK: usize = 128;
const MINIBLOCK: usize = 32;

fn put_delta_header<N: Copy + Into<i64>>(numbers: &[N], out: &mut Vec<u8>) {
    [BLOCK, BLOCK / MINIBLOCK, numbers.len()].into_iter().for_each(|n| varint::put(out, n as u64));
    varint::put_zigzag(out, numbers.first().map_or(0, |&n| n.into()));
}

/// `DELTA_BINARY_PACKED`, for times that mostly ascend. Each delta takes whole bytes, so that zstd finds those that repeat.
pub fn put_times(times: &[i64], out: &mut Vec<u8>) {
    put_delta_header(times, out);
    let deltas = Vec::from_iter(times.array_windows().map(|[first, next]| next.wrapping_sub(*first)));
    for block in deltas.chunks(BLOCK) {
        // A step back wraps around, which widens only its own miniblock.
        varint::put_zigzag(out, 0);
        let widths = out.len();
        out.resize(widths + BLOCK / MINIBLOCK, 0);
        for (i, miniblock) in block.chunks(MINIBLOCK).enumerate() {
            let bytes = 8 - miniblock.iter().fold(0, |all, n| all | n).leading_zeros() as usize / 8;
            out[widths + i] = 8 * bytes as u8;
            let end = out.len() + MINIBLOCK * bytes;
            miniblock.iter().for_each(|delta| out.extend_from_slice(&delta.to_le_bytes()[..bytes]));
            out.resize(end, 0);
        }
    }
}

/// `DELTA_BINARY_PACKED`, for string lengths.
pub fn put_lengths(lengths: &[i32], out: &mut Vec<u8>) {
    put_delta_header(lengths, out);
    let deltas: Vec<i32> = lengths.windows(2).map(|pair| pair[1] - pair[0]).collect();
    for block in deltas.chunks(BLOCK) {
        let least = block.iter().copied().min().unwrap_or(0);
        varint::put_zigzag(out, least.into());
        let above: Vec<u32> = block.iter().map(|delta| delta.abs_diff(least)).collect();
        let widths = out.len();
        out.resize(widths + BLOCK / MINIBLOCK, 0);
        for (i, miniblock) in above.chunks(MINIBLOCK).enumerate() {
            let width = bits_of(miniblock.iter().fold(0, |all, n| all | n));
            out[widths + i] = width as u8;
            pack(miniblock, MINIBLOCK, width, out);
        }
    }
}
