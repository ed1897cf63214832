//! Names of kernel functions, from `/proc/kallsyms`.

use std::{
    fs::File,
    io::{BufRead, BufReader, Read},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use crate::Symbol;

const MODULE: &str = "[kernel]";
const TEXT_LEN_MAX: u64 = 64 << 20;
/// The list has no sizes. An address further from a symbol belongs to code that was loaded later.
const FUNCTION_LEN_MAX: u64 = 64 << 10;
/// Reading the list takes about 0.1 s.
const RELOAD_INTERVAL: Duration = Duration::from_secs(600);

pub struct KernelSymbols {
    path: PathBuf,
    read_at: Instant,
    table: Table,
    module: Arc<str>,
}

#[derive(Default)]
pub(crate) struct Table {
    /// Sorted addresses, each with the start and the length of its name.
    functions: Vec<(u64, u32, u32)>,
    names: String,
}

impl KernelSymbols {
    /// `proc` is where `/proc` is mounted.
    pub fn read(proc: &Path) -> Self {
        Self::from_file(proc.join("kallsyms"))
    }

    fn from_file(path: PathBuf) -> Self {
        let table = File::open(&path).map(Table::parse).unwrap_or_default();
        Self { path, read_at: Instant::now(), table, module: MODULE.into() }
    }

    /// True if the kernel hides its addresses from this process.
    pub fn is_empty(&self) -> bool {
        self.table.functions.is_empty()
    }

    /// Appends the frames of a stack, the innermost first. Adjacent frames without a name become one.
    pub fn resolve(&mut self, addresses: impl Iterator<Item = u64>, frames: &mut Vec<Symbol>) {
        let mut is_outdated = false;
        for (depth, address) in addresses.enumerate() {
            // A return address may lie after the end of the calling function.
            let name = self.table.name(address.saturating_sub((depth > 0).into()));
            is_outdated |= name.is_none();
            if name.is_some() || frames.last().is_none_or(|last| *last.function != *MODULE) {
                frames.push(Symbol { function: name.unwrap_or(MODULE).into(), module: self.module.clone() });
            }
        }
        if is_outdated && self.read_at.elapsed() > RELOAD_INTERVAL {
            *self = Self::from_file(self.path.clone());
        }
    }
}

impl Table {
    pub fn parse(text: impl Read) -> Self {
        let mut table = Self::default();
        for line in BufReader::new(text.take(TEXT_LEN_MAX)).lines().map_while(Result::ok) {
            let mut fields = line.split_ascii_whitespace();
            if let (Some(address), Some("t" | "T" | "w" | "W"), Some(name)) = (fields.next(), fields.next(), fields.next())
                && let Ok(address @ 1..) = u64::from_str_radix(address, 16)
                // The padding before each function has a symbol too.
                && !name.starts_with("__pfx_")
            {
                table.functions.push((address, table.names.len() as u32, name.len() as u32));
                table.names.push_str(name);
            }
        }
        table.functions.sort_unstable();
        table.functions.shrink_to_fit();
        table.names.shrink_to_fit();
        table
    }

    pub fn name(&self, address: u64) -> Option<&str> {
        let index = self.functions.partition_point(|function| function.0 <= address).checked_sub(1)?;
        let (start, offset, len) = self.functions[index];
        (address - start < FUNCTION_LEN_MAX).then(|| &self.names[offset as usize..][..len as usize])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(kallsyms: &str, addresses: &[u64]) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("kallsyms"), kallsyms).unwrap();
        let mut frames = Vec::new();
        KernelSymbols::read(dir.path()).resolve(addresses.iter().copied(), &mut frames);
        frames.iter().map(|frame| frame.function.to_string()).collect()
    }

    #[test]
    fn names_functions_of_the_kernel_and_its_modules() {
        let kallsyms = "9000 t xfs_read\t[xfs]\n1000 T vfs_read\n1080 D data\n1100 T ksys_read\n";
        let names = resolve(kallsyms, &[0x9000, 0x1100, 0x1104, 0x90000]);
        assert_eq!(names, ["xfs_read", "vfs_read", "ksys_read", "[kernel]"]);
    }

    #[test]
    fn hidden_addresses_give_one_frame() {
        assert_eq!(resolve("0000 T vfs_read\n0000 T ksys_read\n", &[0x10, 0x20]), ["[kernel]"]);
    }
}
