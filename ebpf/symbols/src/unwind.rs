//! One step from a frame to its caller, on x86-64 and arm64.

use framehop::{
    ExplicitModuleSectionInfo, FrameAddress, Module, Unwinder,
    aarch64::{CacheAarch64, PtrAuthMask, UnwindRegsAarch64},
    x86_64::{CacheX86_64, UnwindRegsX86_64},
};
use object::elf::{EM_AARCH64, Machine};

use crate::eh_frame::{FunctionTable, StoredFrame};

/// On arm64, the bits above these may hold the signature of a return address.
const ADDRESS_MASK: u64 = u64::MAX >> 16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Registers {
    pub ip: u64,
    pub sp: u64,
    pub fp: u64,
    /// The link register of arm64.
    pub lr: u64,
}

/// What a probe saw of a thread.
#[derive(Clone, Copy, Debug, Default)]
pub struct UserStack<'a> {
    pub registers: Registers,
    /// The address of `copy`.
    pub copy_start: u64,
    pub copy: &'a [u8],
    /// The chain of frame pointers, which may lead beyond the copy. Each record is the caller's frame pointer and the return address.
    /// The first was read at `registers.fp`, and each other where the previous one points.
    pub frame_records: &'a [[u8; 16]],
}

impl UserStack<'_> {
    pub(crate) fn read(&self, address: u64) -> Option<u64> {
        let word =
            |bytes: &[u8], at: u64| Some(u64::from_le_bytes(*bytes.get(at as usize..)?.first_chunk()?));
        word(self.copy, address.wrapping_sub(self.copy_start)).or_else(|| {
            let mut fp = self.registers.fp;
            for record in self.frame_records {
                if let Some(value) = word(record, address.wrapping_sub(fp)) {
                    return Some(value);
                }
                fp = word(record, 0)?;
            }
            None
        })
    }
}

/// How to find the caller of the code at one address.
pub enum Rule {
    FramePointer,
    /// The function has not touched the stack.
    NoFrame {
        machine: Machine,
    },
    Stored(StoredFrame),
    X86_64(Box<Module<Vec<u8>>>),
    Arm64(Box<Module<Vec<u8>>>),
}

#[derive(Default)]
pub struct RuleCaches {
    x86_64: CacheX86_64,
    arm64: CacheAarch64,
}

impl Rule {
    pub fn from_table(machine: Machine, table: FunctionTable) -> Self {
        let sections = ExplicitModuleSectionInfo {
            eh_frame_svma: Some(table.address..table.address.saturating_add(table.bytes.len() as u64)),
            eh_frame: Some(table.bytes),
            ..Default::default()
        };
        let module = Box::new(Module::new(String::new(), 0..u64::from(u32::MAX), 0, sections));
        if machine == EM_AARCH64 { Self::Arm64(module) } else { Self::X86_64(module) }
    }

    /// The caller's registers, or `None` at the end of the stack. `address` is `registers.ip` in the addresses of the file.
    pub fn step(
        &self,
        address: FrameAddress,
        registers: Registers,
        stack: &UserStack<'_>,
        caches: &mut RuleCaches,
    ) -> Option<Registers> {
        let Registers { ip, sp, fp, lr } = registers;
        // The stack may move down: Go switches to another stack for its runtime.
        let by_frame_pointer = || {
            let sp = fp.checked_add(16)?;
            Some(Registers { ip: stack.read(fp + 8)?, sp, fp: stack.read(fp)?, lr: 0 })
        };
        let mut read = |address| stack.read(address).ok_or(());
        let caller = match self {
            Self::NoFrame { machine } if !address.is_return_address() => match *machine {
                EM_AARCH64 => Registers { ip: lr, ..registers },
                _ => Registers { ip: stack.read(sp)?, sp: sp.checked_add(8)?, ..registers },
            },
            Self::FramePointer | Self::NoFrame { .. } => by_frame_pointer()?,
            Self::Stored(frame) => {
                let sp = stack.read(sp.checked_add_signed(frame.slot)?)?.checked_add(frame.addend)?;
                let [ip, fp] = [-8, frame.saved_fp].map(|offset| stack.read(sp.checked_add_signed(offset)?));
                Registers { ip: ip?, sp, fp: fp?, lr: 0 }
            }
            Self::X86_64(module) => {
                let mut regs = UnwindRegsX86_64::new(ip, sp, fp);
                let cache = &mut caches.x86_64;
                match Unwinder::unwind_frame_with_module(
                    Some(&**module),
                    address,
                    &mut regs,
                    cache,
                    &mut read,
                ) {
                    Ok(caller) => Registers { ip: caller?.address(), sp: regs.sp(), fp: regs.bp(), lr: 0 },
                    Err(_) => by_frame_pointer()?,
                }
            }
            Self::Arm64(module) => {
                let mut regs =
                    UnwindRegsAarch64::new_with_ptr_auth_mask(PtrAuthMask(ADDRESS_MASK), lr, sp, fp);
                let cache = &mut caches.arm64;
                match Unwinder::unwind_frame_with_module(
                    Some(&**module),
                    address,
                    &mut regs,
                    cache,
                    &mut read,
                ) {
                    Ok(caller) => {
                        Registers { ip: caller?.address(), sp: regs.sp(), fp: regs.fp(), lr: regs.lr() }
                    }
                    Err(_) => by_frame_pointer()?,
                }
            }
        };
        let caller = Registers { ip: caller.ip & ADDRESS_MASK, ..caller };
        (caller.ip != 0 && caller != registers).then_some(caller)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unwinds_arm64_before_and_after_the_prologue() {
        // Absolute addresses; code and data are aligned to 4 and -8; the return address is in x30; the frame starts at sp.
        let cie: &[u8] = &[12, 0, 0, 0, 0, 0, 0, 0, 1, 0, 4, 0x78, 30, 0x0c, 31, 0];
        // After one instruction, the frame has 32 bytes and starts with x29 and x30.
        let rules: &[u8] = &[0x41, 0x0e, 32, 0x9d, 4, 0x9e, 3, 0];
        let range = [0x100_u64, 0x40].map(u64::to_le_bytes);
        let bytes = [cie, &[28, 0, 0, 0, 20, 0, 0, 0], range.as_flattened(), rules].concat();
        let rule = Rule::from_table(EM_AARCH64, FunctionTable { bytes, address: 0 });

        let registers = Registers { ip: 0x100, sp: 0x1000, fp: 0x2000, lr: 0x700 };
        let signed_return_address = 0x002a_0000_0000_0500_u64;
        let copy = [0x1040, signed_return_address].map(u64::to_le_bytes);
        let stack =
            UserStack { registers, copy_start: 0x1000, copy: copy.as_flattened(), frame_records: &[] };
        let step = |ip| {
            let address = FrameAddress::from_instruction_pointer(ip);
            rule.step(address, registers, &stack, &mut RuleCaches::default()).map(|r| (r.ip, r.sp, r.fp))
        };
        assert_eq!(step(0x100), Some((0x700, 0x1000, 0x2000)));
        assert_eq!(step(0x104), Some((0x500, 0x1020, 0x1040)));
    }
}
