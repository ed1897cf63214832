//! The headers and the symbol table of a 64-bit little-endian ELF file.

use object::{
    LittleEndian as LE,
    elf::{self, FileHeader64, ProgramHeader64, SectionHeader64, Sym64},
    pod::slice_from_all_bytes,
    read::elf::FileHeader,
};

use crate::{
    contents::Contents,
    ranges::{Range, Ranges},
};

const SEGMENTS_MAX: usize = 16;
const SECTION_NAMES_LEN_MAX: usize = 64 << 10;
/// Counts variables too.
const SYMBOLS_MAX: u64 = 4_000_000;
const SYMBOLS_PER_READ: u64 = 4096;
/// Larger tables are not searched by name.
const EXPORTS_LEN_MAX: u64 = 2 << 20;
const BUCKET_LEN_MAX: u64 = 256;
/// Of the names of one function, this many are compared.
const ALIASES_MAX: usize = 8;

/// A section or a segment. It ends within the file, unless it has no data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub address: u64,
    pub offset: u64,
    pub len: u64,
}

pub struct Elf<'a> {
    pub contents: &'a Contents,
    pub machine: elf::Machine,
    /// The executable segments.
    pub code: Vec<Extent>,
    sections: Vec<SectionHeader64<LE>>,
    section_names: Vec<u8>,
}

impl<'a> Elf<'a> {
    pub fn parse(contents: &'a Contents) -> Option<Self> {
        let header = contents.read(0, size_of::<FileHeader64<LE>>())?;
        let header = FileHeader64::<LE>::parse(&*header).ok().filter(|header| header.is_little_endian())?;
        let len = usize::from(header.e_phnum.get(LE)) * size_of::<ProgramHeader64<LE>>();
        let segments = contents.read(header.e_phoff.get(LE), len)?;
        let code = (slice_from_all_bytes::<ProgramHeader64<LE>>(&segments).ok()?.iter())
            .filter(|s| s.p_type.get(LE) == elf::PT_LOAD && s.p_flags.get(LE).contains(elf::PF_X))
            .map(|s| Extent {
                address: s.p_vaddr.get(LE),
                offset: s.p_offset.get(LE),
                len: s.p_filesz.get(LE),
            })
            .take(SEGMENTS_MAX)
            .collect();
        let len = usize::from(header.e_shnum.get(LE)) * size_of::<SectionHeader64<LE>>();
        let sections = contents.read(header.e_shoff.get(LE), len).unwrap_or_default();
        let sections = slice_from_all_bytes::<SectionHeader64<LE>>(&sections).unwrap_or_default().to_vec();
        let section_names = sections.get(usize::from(header.e_shstrndx.get(LE).0)).and_then(|names| {
            contents.read(names.sh_offset.get(LE), SECTION_NAMES_LEN_MAX.min(names.sh_size.get(LE) as usize))
        });
        let section_names = section_names.unwrap_or_default();
        Some(Self { contents, machine: header.e_machine.get(LE), code, sections, section_names })
    }

    pub fn section(&self, name: &str) -> Option<Extent> {
        let is_named = |section: &&SectionHeader64<LE>| {
            let rest = self.section_names.get(section.sh_name.get(LE) as usize..).unwrap_or_default();
            rest.strip_prefix(name.as_bytes()).is_some_and(|rest| rest.first() == Some(&0))
        };
        self.extent(self.sections.iter().find(is_named)?)
    }

    fn extent(&self, section: &SectionHeader64<LE>) -> Option<Extent> {
        let (offset, len) = (section.sh_offset.get(LE), section.sh_size.get(LE));
        let is_present = offset.checked_add(len)? <= self.contents.len();
        (is_present || section.sh_type.get(LE) == elf::SHT_NOBITS).then_some(Extent {
            address: section.sh_addr.get(LE),
            offset,
            len,
        })
    }

    /// In hexadecimal.
    pub fn build_id(&self) -> Option<String> {
        let note = self.section(".note.gnu.build-id").filter(|note| (18..=80).contains(&note.len))?;
        // The id follows the note's header and its name, `GNU`.
        Some(hex::encode(&self.contents.read(note.offset, note.len as usize)?[16..]))
    }

    /// The name of the separate debug file.
    pub fn debug_link(&self) -> Option<String> {
        self.contents.name_at(self.section(".gnu_debuglink")?.offset)
    }

    /// The dynamic symbols with these names, if the file defines them.
    pub fn exports<const N: usize>(&self, wanted: [&str; N]) -> Option<[Option<Extent>; N]> {
        let read = |name| {
            let section = self.section(name).filter(|section| section.len <= EXPORTS_LEN_MAX)?;
            self.contents.read(section.offset, section.len as usize)
        };
        let (names, table, mut found) = (read(".dynstr")?, read(".dynsym")?, [None; N]);
        for symbol in slice_from_all_bytes::<Sym64<LE>>(&table).ok()? {
            let name = names.get(symbol.st_name.get(LE) as usize..)?;
            let is_named =
                |wanted: &&str| name.get(wanted.len()) == Some(&0) && name.starts_with(wanted.as_bytes());
            if let Some(index) = wanted.iter().position(is_named) {
                found[index] = self.definition(symbol).or(found[index]);
            }
        }
        Some(found)
    }

    /// One dynamic symbol, by the GNU hash table if there is one. Node.js has megabytes of them.
    pub fn export(&self, name: &str) -> Option<Extent> {
        let Some(table) = self.section(".gnu.hash") else { return self.exports([name])?[0] };
        let (symbols, names) = (self.section(".dynsym")?, self.section(".dynstr")?);
        let word = |index: u64| self.contents.u32_at(table.offset.checked_add(index * 4)?).map(u64::from);
        // After the header come a Bloom filter, the first symbol of each bucket, and the hash of each symbol.
        let (bucket_count, first_hashed, buckets) = (word(0)?, word(1)?, 4 + 2 * word(2)?);
        let hash = u64::from(elf::gnu_hash(name.as_bytes()));
        let first = word(buckets + hash.checked_rem(bucket_count)?)?;
        for index in first..first + BUCKET_LEN_MAX {
            let entry = word(buckets + bucket_count + index.checked_sub(first_hashed)?)?;
            if entry | 1 == hash | 1 {
                let len = size_of::<Sym64<LE>>();
                let bytes = self.contents.read(symbols.offset.checked_add(index * len as u64)?, len)?;
                let symbol = slice_from_all_bytes::<Sym64<LE>>(&bytes).ok()?.first()?;
                if self.contents.name_at(names.offset.checked_add(symbol.st_name.get(LE).into())?)? == name {
                    return self.definition(symbol);
                }
            }
            // The lowest bit ends a bucket.
            if entry & 1 == 1 {
                break;
            }
        }
        None
    }

    fn definition(&self, symbol: &Sym64<LE>) -> Option<Extent> {
        let index = symbol.st_shndx.get(LE).index()?;
        let (section, address) =
            (self.extent(self.sections.get(usize::from(index))?)?, symbol.st_value.get(LE));
        let offset = section.offset.checked_add(address.checked_sub(section.address)?)?;
        Some(Extent { address, offset, len: symbol.st_size.get(LE) })
    }

    /// The functions of the table of type `SHT_SYMTAB` or `SHT_DYNSYM`.
    pub fn symbols(&self, kind: elf::SectionType) -> Option<SymbolTable> {
        let section = self.sections.iter().find(|section| section.sh_type.get(LE) == kind)?;
        let names = self.extent(self.sections.get(section.sh_link.get(LE) as usize)?)?;
        let table = self.extent(section)?;
        let symbol_len = size_of::<Sym64<LE>>() as u64;
        let count = (table.len / symbol_len).min(SYMBOLS_MAX);
        let read = |first: u64| {
            let len = (count - first).min(SYMBOLS_PER_READ) * symbol_len;
            let bytes = self.contents.read(table.offset + first * symbol_len, len as usize)?;
            let functions = (slice_from_all_bytes::<Sym64<LE>>(&bytes).ok()?.iter())
                .filter(|s| matches!(s.st_type(), elf::STT_FUNC | elf::STT_GNU_IFUNC))
                .filter(|s| s.st_shndx.get(LE) != elf::SHN_UNDEF)
                .filter_map(|s| Range::new(s.st_value.get(LE), s.st_size.get(LE), s.st_name.get(LE).into()));
            Some(functions.collect::<Vec<_>>())
        };
        let functions = Ranges::new((0..count).step_by(SYMBOLS_PER_READ as usize).map_while(read).flatten());
        Some(SymbolTable { functions, names_offset: names.offset })
    }
}

#[derive(Default)]
pub struct SymbolTable {
    functions: Ranges,
    names_offset: u64,
}

impl SymbolTable {
    /// The mangled name of the function at `address`. `start` is where the unwind table says that it starts.
    pub fn name(&self, contents: &Contents, address: u32, start: Option<u32>) -> Option<String> {
        // Functions written in assembly often have no size.
        let covers = |symbol: &Range| match (symbol.len, start) {
            (0, Some(start)) => symbol.start == start,
            (0, None) => address - symbol.start < 4096,
            _ => symbol.contains(address),
        };
        (self.functions.preceding(address).take(ALIASES_MAX).filter(covers))
            .filter_map(|symbol| contents.name_at(self.names_offset + u64::from(symbol.offset)))
            // Prefers `malloc` to `__libc_malloc`.
            .min_by_key(|name| (name.starts_with('_'), name.len()))
    }

    pub fn size(&self) -> usize {
        self.functions.size()
    }
}
