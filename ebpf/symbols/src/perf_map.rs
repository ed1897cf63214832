//! Names of JIT code, from a file with lines of `START SIZE NAME`. The runtime appends to it, and a later line replaces those it overlaps.

use std::collections::BTreeMap;

use crate::contents::Contents;

/// Of a longer backlog, only the end is read.
const BACKLOG_LEN_MAX: u64 = 32 << 20;
/// Also the limit for a line.
const READ_LEN: usize = 256 << 10;
const ENTRIES_MAX: usize = 200_000;
/// This many bytes are compared to notice that the file was rewritten.
const TAIL_LEN: usize = 64;

#[derive(Default)]
pub struct PerfMap {
    contents: Option<Contents>,
    /// By start address. They do not overlap.
    entries: BTreeMap<u64, Entry>,
    /// The end of the last complete line, and the bytes before it.
    position: u64,
    tail: Vec<u8>,
}

struct Entry {
    end: u64,
    /// Of its line.
    offset: u64,
}

/// The start and the end of the code, and where its name starts in the line.
fn parse(line: &[u8]) -> Option<(u64, u64, usize)> {
    let mut rest = line;
    let mut number = || {
        let (text, after) = rest.split_at(rest.iter().position(u8::is_ascii_whitespace)?);
        rest = after.trim_ascii_start();
        u64::from_str_radix(str::from_utf8(text).ok()?.trim_start_matches("0x"), 16).ok()
    };
    let start = number()?;
    let end = start.checked_add(number()?).filter(|&end| end > start && !rest.is_empty())?;
    Some((start, end, line.len() - rest.len()))
}

impl PerfMap {
    /// Reads what is new in the file.
    pub fn update(&mut self, contents: Contents) {
        let tail = contents.read(self.position - self.tail.len() as u64, self.tail.len());
        if tail.as_ref() != Some(&self.tail) {
            *self = Self::default();
        }
        let mut offset = self.position.max(contents.len().saturating_sub(BACKLOG_LEN_MAX));
        let mut is_in_line = offset > self.position;
        while let Some(bytes) = contents.read_up_to(offset, READ_LEN) {
            let len = match bytes.iter().rposition(|&byte| byte == b'\n') {
                Some(last) => last + 1,
                None if bytes.len() == READ_LEN => READ_LEN,
                None => break,
            };
            for line in bytes[..len].split_inclusive(|&byte| byte == b'\n') {
                if !is_in_line {
                    self.insert(line, offset);
                }
                is_in_line = !line.ends_with(b"\n");
                offset += line.len() as u64;
            }
            (self.position, self.tail) = (offset, bytes[len.saturating_sub(TAIL_LEN)..len].to_vec());
            if self.entries.len() > ENTRIES_MAX {
                self.drop_older_half();
            }
        }
        self.contents = Some(contents);
    }

    fn insert(&mut self, line: &[u8], offset: u64) -> Option<()> {
        let (start, end, _) = parse(line)?;
        while let Some((&old, _)) = self.entries.range(..end).next_back().filter(|(_, old)| old.end > start) {
            self.entries.remove(&old);
        }
        self.entries.insert(start, Entry { end, offset });
        Some(())
    }

    pub fn name(&self, address: u64) -> Option<String> {
        let (&start, entry) =
            self.entries.range(..=address).next_back().filter(|(_, entry)| address < entry.end)?;
        let mut line = self.contents.as_ref()?.name_at(entry.offset)?;
        // The JVM rewrites its file in place, so another line may be there now.
        let (.., name_start) =
            parse(line.as_bytes()).filter(|found| (found.0, found.1) == (start, entry.end))?;
        Some(line.split_off(name_start))
    }

    pub fn drop_older_half(&mut self) {
        let mut offsets: Vec<u64> = self.entries.values().map(|entry| entry.offset).collect();
        if let Some(middle) = offsets.len().checked_sub(1).map(|last| last / 2) {
            let median = *offsets.select_nth_unstable(middle).1;
            self.entries.retain(|_, entry| entry.offset > median);
        }
    }

    /// An estimate of its memory.
    pub fn size(&self) -> usize {
        self.entries.len() * 48
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(map: &mut PerfMap, text: &str) -> [Option<String>; 3] {
        map.update(Contents::Memory(text.into()));
        [0x100, 0x118, 0x200].map(|address| map.name(address))
    }

    fn names(names: [&str; 3]) -> [Option<String>; 3] {
        names.map(|name| (!name.is_empty()).then(|| name.to_owned()))
    }

    #[test]
    fn follows_a_file_that_grows_and_is_rewritten() {
        let map = &mut PerfMap::default();
        let mut text = String::from("100 20 JS:*a x.js:1\r\nnot a line\n\n0x200 0x8 ha");
        assert_eq!(update(map, &text), names(["JS:*a x.js:1", "JS:*a x.js:1", ""]));
        text += "lf\n110 10 later\n";
        assert_eq!(update(map, &text), names(["", "later", "half"]));
        assert_eq!(update(map, &format!("100 1 new\n{}", "\n".repeat(100))), names(["new", "", ""]));
        map.contents = Some(Contents::Memory("300 1 other\n".into()));
        assert_eq!(map.name(0x100), None);
    }

    #[test]
    fn keeps_the_newest_entries_and_skips_long_lines() {
        let map = &mut PerfMap::default();
        let long = format!("{}200 1 inside\n", "x".repeat(READ_LEN));
        assert_eq!(update(map, &format!("118 1 old\n{long}100 1 new\n")), names(["new", "old", ""]));
        map.drop_older_half();
        assert_eq!([map.name(0x100), map.name(0x118)], [Some("new".to_owned()), None]);
    }
}
