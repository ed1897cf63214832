//! Finds symbols in an ELF file of a container. It never maps the file, whose owner could truncate it and so crash the agent.

use std::{fs::File, os::unix::fs::FileExt};

use object::{
    LittleEndian as Endian, ReadCache,
    elf::{
        FileHeader64, PF_X, PT_LOAD, ProgramHeader64, Rela64, SHT_DYNSYM, SHT_RELA, SHT_SYMTAB,
        SectionHeader64, Sym64,
    },
    read::elf::{FileHeader, ProgramHeader, SectionHeader, Sym},
};

/// Of a table of symbols, names or relocations.
const TABLE_BYTES_MAX: u64 = 24 << 20;
const HEADERS_MAX: u16 = 1024;

pub(super) struct Elf<'a> {
    pub file: &'a File,
    data: ReadCache<&'a File>,
    sections: Vec<SectionHeader64<Endian>>,
    segments: Vec<ProgramHeader64<Endian>>,
}

impl<'a> Elf<'a> {
    pub fn parse(file: &'a File) -> Option<Self> {
        let data = ReadCache::new(file);
        let header = FileHeader64::<Endian>::parse(&data).ok()?;
        header.endian().ok()?;
        // 0 would mean that a greater count is stored elsewhere.
        if ![header.e_shnum(Endian), header.e_phnum(Endian)]
            .iter()
            .all(|count| (1..=HEADERS_MAX).contains(count))
        {
            return None;
        }
        let sections = header.section_headers(Endian, &data).ok()?.to_vec();
        let segments = header.program_headers(Endian, &data).ok()?.to_vec();
        Some(Self { file, data, sections, segments })
    }

    /// The file offset of each function that the file defines. `None` unless it defines the first.
    pub fn functions<const N: usize>(&self, names: [&str; N]) -> Option<[Option<u64>; N]> {
        Some(self.addresses(names)?.map(|address| self.code_offset(address?)))
    }

    /// The address of each symbol that the file defines. `None` unless it defines the first.
    pub fn addresses<const N: usize>(&self, names: [&str; N]) -> Option<[Option<u64>; N]> {
        [SHT_DYNSYM, SHT_SYMTAB].into_iter().find_map(|kind| {
            let table = self.sections.iter().find(|section| section.sh_type(Endian) == kind)?;
            let strings = self.sections.get(table.sh_link(Endian) as usize)?;
            if table.sh_size(Endian).max(strings.sh_size(Endian)) > TABLE_BYTES_MAX {
                return None;
            }
            let strings = strings.data(Endian, &self.data).ok()?;
            memchr::memmem::find(strings, names.first()?.as_bytes())?;
            let symbols: &[Sym64<Endian>] = table.data_as_array(Endian, &self.data).ok()?;
            let find = |name: &str| {
                let is_named = |symbol: &Sym64<Endian>| {
                    let rest = strings
                        .get(symbol.st_name(Endian) as usize..)
                        .and_then(|s| s.strip_prefix(name.as_bytes()));
                    rest.is_some_and(|rest| rest.first() == Some(&0))
                };
                let symbol =
                    symbols.iter().find(|symbol| !symbol.is_undefined(Endian) && is_named(symbol))?;
                Some(symbol.st_value(Endian))
            };
            Some(names.map(find)).filter(|addresses| addresses[0].is_some())
        })
    }

    /// `None` unless the address is executable.
    pub fn code_offset(&self, address: u64) -> Option<u64> {
        let (segment, offset) = self.locate(address)?;
        segment.p_flags(Endian).contains(PF_X).then_some(offset)
    }

    pub fn word(&self, address: u64) -> Option<u64> {
        let mut bytes = [0; 8];
        self.file.read_exact_at(&mut bytes, self.locate(address)?.1).ok()?;
        Some(u64::from_le_bytes(bytes))
    }

    /// The address within this file that a pointer holds. Some linkers write it only to its relocation.
    pub fn pointer(&self, address: u64) -> Option<u64> {
        self.word(address).filter(|&word| word != 0).or_else(|| {
            let table = self.sections.iter().find(|section| section.sh_type(Endian) == SHT_RELA);
            let table = table.filter(|table| table.sh_size(Endian) <= TABLE_BYTES_MAX)?;
            let relocations: &[Rela64<Endian>] = table.data_as_array(Endian, &self.data).ok()?;
            let found = relocations.iter().find(|relocation| relocation.r_offset.get(Endian) == address)?;
            (found.r_sym(Endian, false) == 0).then(|| found.r_addend.get(Endian) as u64)
        })
    }

    fn locate(&self, address: u64) -> Option<(&ProgramHeader64<Endian>, u64)> {
        self.segments.iter().filter(|segment| segment.p_type(Endian) == PT_LOAD).find_map(|segment| {
            let within =
                address.checked_sub(segment.p_vaddr(Endian)).filter(|&n| n < segment.p_filesz(Endian));
            Some((segment, within?.checked_add(segment.p_offset(Endian))?))
        })
    }
}
