//! An executable or a shared library: what is at each of its addresses.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use object::elf::{Machine, SHT_DYNSYM, SHT_SYMTAB};

use crate::{
    Symbol,
    contents::Contents,
    demangle::demangle,
    eh_frame::UnwindTable,
    elf::{Elf, Extent, SymbolTable},
    go::GoTable,
    jit::Exports,
    python::Runtime,
    unwind::Rule,
};

const DEBUG_DIR: &str = "/usr/lib/debug";

pub struct Binary {
    name: Arc<str>,
    pub contents: Contents,
    machine: Machine,
    code: Vec<Extent>,
    symbols: SymbolTable,
    /// The separate file that `symbols` came from.
    debug_file: Option<Contents>,
    go: Option<GoTable>,
    unwind_table: Option<UnwindTable>,
    pub python: Option<Runtime>,
    pub jit: Option<Exports>,
}

/// What is known about one address.
pub struct Location {
    pub symbol: Symbol,
    pub rule: Rule,
    /// An estimate of its memory.
    pub size: usize,
}

impl Binary {
    /// `path` is the file's path in its container, and `open` opens other files there.
    pub fn parse(contents: Contents, path: &Path, open: impl Fn(&Path) -> Option<Contents>) -> Option<Self> {
        let elf = Elf::parse(&contents)?;
        let (symbols, debug_file) = match elf.symbols(SHT_SYMTAB) {
            Some(symbols) => (symbols, None),
            None => match debug_symbols(&elf, path, open) {
                Some((symbols, file)) => (symbols, Some(file)),
                None => (elf.symbols(SHT_DYNSYM).unwrap_or_default(), None),
            },
        };
        Some(Self {
            name: file_name(path),
            go: GoTable::parse(&elf),
            unwind_table: UnwindTable::parse(&elf),
            python: Runtime::find(&elf),
            jit: Exports::find(&elf),
            machine: elf.machine,
            code: elf.code,
            symbols,
            debug_file,
            contents,
        })
    }

    /// The address that the file gives to the start of a mapping of `len` bytes from `offset`.
    pub fn address_of(&self, offset: u64, len: u64) -> Option<u64> {
        // A mapping starts at a page boundary, so it may start before its segment.
        let overlaps = |segment: &&Extent| {
            segment.offset < offset.saturating_add(len) && offset < segment.offset.saturating_add(segment.len)
        };
        let segment = self.code.iter().find(overlaps)?;
        Some(segment.address.wrapping_sub(segment.offset).wrapping_add(offset))
    }

    pub fn locate(&self, address: u32) -> Location {
        let location = |function: String, rule, rule_size: usize| Location {
            size: 200 + function.len() + rule_size,
            symbol: Symbol { function: function.into(), module: self.name.clone() },
            rule,
        };
        if let Some(function) = self.go.as_ref().and_then(|go| go.function(&self.contents, address)) {
            let machine = self.machine;
            let rule = if function.has_frame { Rule::FramePointer } else { Rule::NoFrame { machine } };
            return location(function.name, rule, 0);
        }
        let function = self.unwind_table.as_ref().and_then(|table| table.function(address));
        let start = function.map(|function| function.start);
        let names = self.debug_file.as_ref().unwrap_or(&self.contents);
        let name = match (self.symbols.name(names, address, start), start) {
            (Some(name), _) => demangle(&name),
            (None, Some(start)) => format!("{}+{start:#x}", self.name),
            // Each address would be a function of its own.
            (None, None) => format!("[{}]", self.name),
        };
        let table = self.unwind_table.as_ref().zip(function);
        match table.and_then(|(table, function)| table.extract(&self.contents, function, address)) {
            Some(table) => {
                let size = 600 + table.bytes.len();
                let stored = table.stored_frame(address).map(Rule::Stored);
                location(name, stored.unwrap_or_else(|| Rule::from_table(self.machine, table)), size)
            }
            None => location(name, Rule::FramePointer, 0),
        }
    }

    pub fn size(&self) -> usize {
        self.symbols.size()
            + self.go.as_ref().map_or(0, GoTable::size)
            + self.unwind_table.as_ref().map_or(0, UnwindTable::size)
    }
}

pub fn file_name(path: &Path) -> Arc<str> {
    path.file_name().unwrap_or_default().to_string_lossy().into()
}

/// Searches the places that GDB searches.
fn debug_symbols(
    elf: &Elf<'_>,
    path: &Path,
    open: impl Fn(&Path) -> Option<Contents>,
) -> Option<(SymbolTable, Contents)> {
    let mut candidates = Vec::new();
    if let Some(id) = elf.build_id() {
        candidates.push(PathBuf::from(format!("{DEBUG_DIR}/.build-id/{}/{}.debug", &id[..2], &id[2..])));
    }
    if let Some((link, dir)) = elf.debug_link().zip(path.parent()) {
        let below_debug_dir = Path::new(DEBUG_DIR).join(dir.strip_prefix("/").unwrap_or(dir));
        candidates.extend([dir.to_owned(), dir.join(".debug"), below_debug_dir].map(|dir| dir.join(&link)));
    }
    let build = |elf: &Elf<'_>| (elf.build_id(), elf.section(".text").map(|text| (text.address, text.len)));
    candidates.iter().find_map(|candidate| {
        let contents = open(candidate)?;
        let symbols =
            Elf::parse(&contents).filter(|debug| build(debug) == build(elf))?.symbols(SHT_SYMTAB)?;
        Some((symbols, contents))
    })
}
