//! Finds the instructions of a Go program at which probes belong.
//!
//! On x86-64 they are pushes and calls, which the kernel emulates. Most others need a single step, which costs many times as much.

use std::{collections::HashMap, path::Path};

use object::elf::{EM_AARCH64, EM_X86_64, Machine};

use super::{GoTable, value_at};
use crate::{contents::Contents, elf::Elf, ranges::Range};

/// How much of a function is searched.
const CODE_LEN_MAX: u32 = 16 << 10;
/// The check for a full stack ends within this many bytes.
const PROLOGUE_LEN_MAX: usize = 48;
const NAME_LEN_MAX: usize = 256;
/// A function shares its name with its wrapper for assembly code.
const NAMESAKES_MAX: usize = 2;
const PUSH_RBP: u8 = 0x55;

/// A place in a function, which is named as in `net/http.(*Client).Do`.
#[derive(Clone, Copy, Debug)]
pub enum GoPlace {
    /// Where the registers still hold its arguments.
    Entry(&'static str),
    /// Its last call of the second function.
    Call(&'static str, &'static str),
}

impl GoPlace {
    /// The file offsets of each place. `None` unless the file is a Go program.
    pub fn find(path: &Path, places: &[Self]) -> Option<Vec<Vec<u64>>> {
        Self::find_in(&Contents::open(path)?, places)
    }

    pub(crate) fn find_in(contents: &Contents, places: &[Self]) -> Option<Vec<Vec<u64>>> {
        let elf = Elf::parse(contents).filter(|elf| matches!(elf.machine, EM_X86_64 | EM_AARCH64))?;
        let table = GoTable::parse(&elf)?;
        let names = places.iter().flat_map(|place| match *place {
            Self::Entry(name) => [name, name],
            Self::Call(name, callee) => [name, callee],
        });
        let functions = named(&table, contents, names)?;
        let offsets = |&place: &Self| {
            let (Self::Entry(name) | Self::Call(name, _)) = place;
            let offset_in = |function: &Range| {
                let start = elf.code.iter().find_map(|segment| {
                    let within = u64::from(function.start).checked_sub(segment.address);
                    within.filter(|&within| within < segment.len)?.checked_add(segment.offset)
                })?;
                let code = contents.read(start, function.len.min(CODE_LEN_MAX) as usize)?;
                let within = match place {
                    Self::Entry(_) if elf.machine == EM_AARCH64 => 0,
                    Self::Entry(_) => {
                        first_push(&table.frame_sizes(contents, *function)?, &code).unwrap_or(0)
                    }
                    Self::Call(_, callee) => {
                        (0..code.len()).step_by(table.quantum as usize).rfind(|&at| {
                            let target =
                                call_target(elf.machine, &code[at..], function.start.wrapping_add(at as u32));
                            target.is_some_and(|target| {
                                functions[callee].iter().any(|callee| callee.start == target)
                            })
                        })?
                    }
                };
                Some(start + within as u64)
            };
            functions[name].iter().filter_map(offset_in).collect()
        };
        Some(places.iter().map(offsets).collect())
    }
}

fn named<'a>(
    table: &GoTable,
    contents: &Contents,
    names: impl Iterator<Item = &'a str>,
) -> Option<HashMap<&'a str, Vec<Range>>> {
    let mut found: HashMap<_, Vec<_>> = names.map(|name| (name, Vec::new())).collect();
    let (mut records, mut names) = (Window::default(), Window::default());
    for function in table.functions.iter() {
        let field = records.at(contents, table.list_offset + u64::from(function.offset) + 4)?;
        let name =
            names.at(contents, table.names_offset + u64::from(u32::from_le_bytes(*field.first_chunk()?)))?;
        let Ok(Ok(name)) = std::ffi::CStr::from_bytes_until_nul(name).map(|name| name.to_str()) else {
            continue;
        };
        if let Some(namesakes) = found.get_mut(name).filter(|namesakes| namesakes.len() < NAMESAKES_MAX) {
            namesakes.push(function);
        }
    }
    Some(found)
}

/// Buffers reads at offsets that mostly ascend.
#[derive(Default)]
struct Window {
    offset: u64,
    bytes: Vec<u8>,
}

impl Window {
    fn at(&mut self, contents: &Contents, offset: u64) -> Option<&[u8]> {
        if offset < self.offset || offset + NAME_LEN_MAX as u64 > self.offset + self.bytes.len() as u64 {
            *self = Self { offset, bytes: contents.read_up_to(offset, 16 * NAME_LEN_MAX)? };
        }
        self.bytes.get((offset - self.offset) as usize..)
    }
}

/// The frame grows by 8 bytes right after this instruction, which proves that the byte is not part of another.
fn first_push(frame_sizes: &[u8], code: &[u8]) -> Option<usize> {
    let size_after = |at: usize| value_at(frame_sizes, at as u64 + 1);
    let at = (0..PROLOGUE_LEN_MAX).find(|&at| size_after(at) != Some(0))?;
    (size_after(at) == Some(8) && code.get(at) == Some(&PUSH_RBP)).then_some(at)
}

/// Where `code` leads, if it starts with a direct call. Bytes within other instructions do not hit a given function by chance.
fn call_target(machine: Machine, code: &[u8], address: u32) -> Option<u32> {
    let distance = if machine == EM_X86_64 {
        i32::from_le_bytes(*code.strip_prefix(&[0xe8])?.first_chunk()?).wrapping_add(5)
    } else {
        let word = Some(u32::from_le_bytes(*code.first_chunk()?)).filter(|word| word >> 26 == 0b10_0101)?;
        (word << 6) as i32 >> 4
    };
    Some(address.wrapping_add_signed(distance))
}
