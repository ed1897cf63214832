//! Names the frames of HotSpot and V8 from a process's memory, with the layouts that these runtimes export for debuggers.
//!
//! The memory is read after the sample was taken, when an address may belong to another function. So `ebpf/probes/jit.h` adds
//! to each sample what shows that a name still holds. A frame without that proof has no name.

mod cache;
mod hotspot;
mod memory;
mod v8;

use std::{cell::RefCell, path::Path, sync::Arc};

pub(crate) use self::{cache::Caches, memory::Memory};
use crate::{ProcessId, Registers, Symbol, UserStack, elf::Elf};

/// A stack gets no more frames from a runtime once it has this many.
pub(crate) const FRAMES_MAX: usize = 1024;
/// Of the functions that are inlined into each other at one address. HotSpot stops at 15, except in method handles.
const INLINING_DEPTH_MAX: usize = 64;

/// What the probe saw of a thread's runtime.
#[derive(Clone, Copy, Debug, Default)]
pub struct JitStack<'a> {
    runtime: u64,
    time_ns: u64,
    collections: u64,
    frames: &'a [[[u8; 8]; 3]],
}

impl<'a> JitStack<'a> {
    /// Takes the fields of `struct jit_sample`. Each of the `frames` is a `struct v8_frame`, the innermost first.
    pub fn new(runtime: u64, time_ns: u64, collections: u64, frames: &'a [[[u8; 8]; 3]]) -> Self {
        Self { runtime, time_ns, collections, frames }
    }
}

/// The probe's `struct jit`.
pub type JitSettings = [u64; 7];

/// What a file says about the runtime in it.
#[derive(Clone)]
pub(crate) enum Exports {
    HotSpot(hotspot::Tables),
    V8(Arc<v8::Layout>),
}

impl Exports {
    pub fn find(elf: &Elf<'_>) -> Option<Self> {
        let v8 = || Some(Self::V8(v8::Layout::find(elf)?.into()));
        hotspot::Tables::find(elf).map(Self::HotSpot).or_else(v8)
    }

    /// Whether to look at this file although no stack has led through it.
    pub fn are_likely_in(path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().as_encoded_bytes();
        matches!(name, b"libjvm.so" | b"node") || name.starts_with(b"libnode.so")
    }

    /// `bias` shifts the file's addresses. `None` for an unknown version, and while the runtime is starting.
    pub fn load(&self, bias: u64, memory: &Memory<'_>) -> Option<Runtime> {
        Some(match self {
            Self::HotSpot(tables) => Runtime::HotSpot(tables.load(bias, memory)?.into()),
            Self::V8(layout) => Runtime::V8(layout.clone()),
        })
    }
}

#[derive(Clone)]
pub(crate) enum Runtime {
    HotSpot(Arc<hotspot::Layout>),
    V8(Arc<v8::Layout>),
}

impl Runtime {
    /// What the probe needs, if it lacked that for this sample.
    pub fn missing_settings(&self, sample: JitStack<'_>) -> Option<JitSettings> {
        let settings = match self {
            Self::HotSpot(at) => [at.collections, at.collections, 0, 0, 0, 0, 0],
            Self::V8(at) => {
                [at.major, 0, at.shared, at.name_or_scope, at.script, at.literal_id, at.scope_locals]
            }
        };
        (settings[0] != sample.runtime).then_some(settings)
    }
}

/// Reads the frames of one sample.
pub(crate) struct Reader<'a> {
    pub runtime: Runtime,
    pub process: ProcessId,
    pub sample: JitStack<'a>,
    pub memory: Memory<'a>,
    pub caches: &'a Caches,
}

impl Reader<'_> {
    /// If HotSpot generated the code at `registers`, appends the frames up to the next native caller, and returns its registers
    /// unless the stack ends before.
    pub fn unwind_java(
        &self,
        registers: Registers,
        is_leaf: bool,
        stack: &UserStack<'_>,
        frames: &mut Vec<Symbol>,
    ) -> Option<Option<Registers>> {
        let Runtime::HotSpot(at) = &self.runtime else { return None };
        at.heap_of(registers.ip)?;
        Some(hotspot::Jvm { at, reader: self }.unwind(registers, is_leaf, stack, frames))
    }

    /// Appends the JavaScript function of the frame at `fp`, after those that are inlined at `address`. Returns whether there is one.
    pub fn name_javascript(&self, fp: u64, address: u64, frames: &mut Vec<Symbol>) -> bool {
        let functions = self.javascript(fp, (frames.len() < FRAMES_MAX).then_some(address));
        functions.map(|functions| frames.extend(functions)).is_some()
    }

    /// The last of `frames` is code without an unwind table, like V8's builtins. Adds the function in whose frame it runs.
    /// `call` is where compiled code has called it, if that is known.
    pub fn name_builtin(&self, fp: u64, is_leaf: bool, call: Option<u64>, frames: &mut Vec<Symbol>) {
        // The interpreter's time belongs to the function.
        let is_helper = |name: &str| {
            name.starts_with("Builtins_") && !name.ends_with("Handler") && !name.contains("Interpreter")
        };
        let is_helper = is_leaf && frames.last().is_some_and(|builtin| is_helper(&builtin.function));
        if let Some(functions) = self.javascript(fp, call) {
            frames.pop_if(|_| !is_helper);
            frames.extend(functions);
        }
    }

    fn javascript(&self, fp: u64, address: Option<u64>) -> Option<Vec<Symbol>> {
        let Runtime::V8(at) = &self.runtime else { return None };
        v8::Heap { at, reader: self }.functions(fp, address)
    }
}

/// Takes `data` as a stack, and as the answers to all reads of memory in their order.
pub(crate) fn fuzz(data: &[u8]) {
    let words = RefCell::new(data.as_chunks::<8>().0.iter().cycle());
    let read = |_, buffer: &mut [u8]| {
        let mut words = words.borrow_mut();
        buffer
            .chunks_mut(8)
            .try_for_each(|part| words.next().map(|word| part.copy_from_slice(&word[..part.len()])))
    };
    hotspot::Tables::default().load(0, &Memory::new(&read));
    let sample = JitStack::new(0, 0, u64::MAX, data.as_chunks().0.as_chunks().0);
    let runtimes = [17, 25].map(|major| Runtime::HotSpot(hotspot::Layout::example(major).into())).into_iter();
    for runtime in runtimes.chain([11, 14].map(|major| Runtime::V8(v8::Layout::example(major).into()))) {
        let caches = &Caches::new();
        for (index, frame) in sample.frames.iter().take(32).enumerate() {
            let (runtime, sample) =
                (runtime.clone(), JitStack { frames: &sample.frames[index..=index], ..sample });
            let reader =
                Reader { runtime, process: ProcessId::default(), sample, memory: Memory::new(&read), caches };
            let [ip, sp, fp] = frame.map(u64::from_ne_bytes);
            let registers = Registers { ip, sp, fp, lr: 0 };
            let stack = UserStack { registers, copy_start: 0, copy: data, frame_records: &[] };
            let mut frames = reader.javascript(fp, Some(ip)).unwrap_or_default();
            reader.unwind_java(registers, index % 2 == 0, &stack, &mut frames);
            assert!(frames.len() <= FRAMES_MAX + INLINING_DEPTH_MAX + 1);
            assert!(frames.iter().all(|frame| frame.function.len() <= crate::contents::NAME_LEN_MAX));
        }
    }
}
