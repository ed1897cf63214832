//! The executable mappings in `/proc/PID/maps`.

use std::{
    ffi::OsStr,
    io::{BufRead, BufReader, Read},
    os::unix::ffi::OsStrExt,
    path::Path,
};

const TEXT_LEN_MAX: u64 = 16 << 20;
const MAPPINGS_MAX: usize = 4096;
pub const VDSO: &str = "[vdso]";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping {
    pub start: u64,
    pub end: u64,
    pub offset: u64,
    /// 0 unless a file is mapped.
    pub inode: u64,
    pub path: Box<Path>,
}

/// The mappings in ascending order, and the number of lines read.
pub fn parse(text: impl Read) -> (Vec<Mapping>, u32) {
    let (mut mappings, mut lines) = (Vec::<Mapping>::new(), 0);
    for line in BufReader::new(text.take(TEXT_LEN_MAX)).split(b'\n').map_while(Result::ok) {
        lines += 1;
        let Some(mapping) = parse_line(&line) else { continue };
        let is_full = mappings.len() == MAPPINGS_MAX;
        match mappings.last_mut() {
            // The process changed its mappings between two reads.
            Some(last) if mapping.start < last.end => {}
            // A JIT compiler has many regions, and changes their permissions all the time.
            Some(last) if last.is_anonymous() && mapping.is_anonymous() => last.end = mapping.end,
            _ if is_full => break,
            _ => mappings.push(mapping),
        }
    }
    (mappings, lines)
}

fn parse_line(line: &[u8]) -> Option<Mapping> {
    let mut fields = line.splitn(6, |&byte| byte == b' ');
    let mut field = || str::from_utf8(fields.next()?).ok();
    let hex = |text| u64::from_str_radix(text, 16).ok();
    let (start, end) = field()?.split_once('-')?;
    field().filter(|permissions| permissions.contains('x'))?;
    let (offset, _device, inode) = (hex(field()?)?, field()?, field()?.parse().ok()?);
    let path = fields.next().unwrap_or_default().trim_ascii_start();
    let path = Path::new(OsStr::from_bytes(path.strip_suffix(b" (deleted)").unwrap_or(path))).into();
    Some(Mapping { start: hex(start)?, end: hex(end)?, offset, inode, path }).filter(|m| m.start < m.end)
}

impl Mapping {
    pub fn is_anonymous(&self) -> bool {
        self.inode == 0 && !self.is_vdso()
    }

    pub fn is_vdso(&self) -> bool {
        self.inode == 0 && *self.path == *Path::new(VDSO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_executable_mappings_and_joins_anonymous_ones() {
        let text = "1000-2000 r--p 00000000 fe:00 7      /bin/my shop (deleted)\n\
            2000-3000 r-xp 00001000 fe:00 7      /bin/my shop (deleted)\n\
            4000-5000 rwxp 00000000 00:00 0 \n\
            6000-7000 r-xp 00000000 00:00 0      [anon:v8]\n\
            8000-9000 r-xp 00000000 00:00 0      [vdso]\n";
        let (mappings, lines) = parse(text.as_bytes());
        let found: Vec<_> =
            mappings.iter().map(|m| (m.start, m.end, m.offset, m.path.to_str().unwrap())).collect();
        assert_eq!(
            found,
            [(0x2000, 0x3000, 0x1000, "/bin/my shop"), (0x4000, 0x7000, 0, ""), (0x8000, 0x9000, 0, VDSO)]
        );
        assert_eq!(lines, 5);
    }
}
