//! Turns a copied user stack into function names, with bounded caches of processes, binaries and addresses.

use std::{
    cell::LazyCell,
    collections::{HashMap, HashSet},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use framehop::FrameAddress;
use quick_cache::{Weighter, unsync::Cache};

use crate::{
    ProcessId, Registers, UserStack,
    binary::{Binary, Location, file_name},
    contents::{FileId, NAME_LEN_MAX},
    jit::{self, JitSettings, JitStack, Memory},
    process::{Code, Process},
    python::{Names, PythonSettings, PythonStack},
    unwind::{Rule, RuleCaches},
};

const DEPTH_MAX: usize = 256;
const BINARIES_SIZE_MAX: u64 = 24 << 20;
/// Each keeps a file open.
const BINARIES_MAX: u64 = 512;
const LOCATIONS_SIZE_MAX: u64 = 8 << 20;
const PROCESSES_SIZE_MAX: usize = 4 << 20;
const PERF_MAPS_SIZE_MAX: usize = 12 << 20;
/// Long enough that the binaries of a quiet process are rarely indexed again.
const IDLE_TIME_MAX: Duration = Duration::from_secs(300);

/// A named frame.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Symbol {
    pub function: Arc<str>,
    /// The name of the executable, library or source file, `[kernel]`, `[jit]`, or empty if unknown.
    pub module: Arc<str>,
}

impl Symbol {
    /// Stands for the stack of a process that ended before it could be read.
    pub fn unknown() -> Self {
        Self { function: "[unknown]".into(), module: "".into() }
    }

    /// Stands for the callers that are missing.
    pub(crate) fn truncated() -> Self {
        Self::cut("[truncated]", "")
    }

    /// Generated code without a name.
    pub(crate) fn jit() -> Self {
        Self::cut("[jit]", "[jit]")
    }

    pub(crate) fn cut(function: &str, module: &str) -> Self {
        let [function, module] =
            [function, module].map(|name| name[..name.floor_char_boundary(NAME_LEN_MAX)].into());
        Self { function, module }
    }
}

pub struct Symbolizer {
    proc: PathBuf,
    processes: HashMap<ProcessId, Process>,
    /// The sum of [`Process::size`].
    processes_size: usize,
    unwinder: Unwinder,
    python_names: Names,
    jit_caches: jit::Caches,
}

struct Unwinder {
    files: Files,
    rule_caches: RuleCaches,
    /// Of each frame of the stack that was last unwound.
    stack_pointers: Vec<u64>,
}

/// What processes share.
struct Files {
    binaries: Cache<FileId, Arc<Binary>, BySize>,
    locations: Cache<(FileId, u32), Arc<Location>, BySize>,
}

#[derive(Clone)]
struct BySize;

impl Weighter<FileId, Arc<Binary>> for BySize {
    fn weight(&self, _: &FileId, binary: &Arc<Binary>) -> u64 {
        // The cache rejects an item near its capacity, and such a binary would be parsed for every frame.
        (binary.size() as u64).clamp(BINARIES_SIZE_MAX / BINARIES_MAX, BINARIES_SIZE_MAX * 3 / 4)
    }
}

impl Weighter<(FileId, u32), Arc<Location>> for BySize {
    fn weight(&self, _: &(FileId, u32), location: &Arc<Location>) -> u64 {
        location.size as u64
    }
}

impl Symbolizer {
    /// `proc` is where `/proc` is mounted.
    pub fn new(proc: &Path) -> Self {
        Self {
            proc: proc.to_owned(),
            processes: HashMap::new(),
            processes_size: 0,
            unwinder: Unwinder {
                files: Files {
                    binaries: Cache::with_weighter(BINARIES_SIZE_MAX, BySize),
                    locations: Cache::with_weighter(LOCATIONS_SIZE_MAX, BySize),
                },
                rule_caches: RuleCaches::default(),
                stack_pointers: Vec::new(),
            },
            python_names: Names::new(),
            jit_caches: jit::Caches::new(),
        }
    }

    /// Appends at least one frame, the innermost first. `code_pages` is any number that changes when the process maps or unmaps code.
    pub fn resolve(
        &mut self,
        id: ProcessId,
        code_pages: u64,
        stack: &UserStack<'_>,
        frames: &mut Vec<Symbol>,
    ) {
        self.resolve_with_python(id, code_pages, stack, PythonStack::default(), frames);
    }

    /// Like [`Self::resolve`], with Python's frames. Returns what the probe needs to list them, if it lacked that.
    pub fn resolve_with_python(
        &mut self,
        id: ProcessId,
        code_pages: u64,
        stack: &UserStack<'_>,
        python: PythonStack<'_>,
        frames: &mut Vec<Symbol>,
    ) -> Option<PythonSettings> {
        self.resolve_with_runtimes(id, code_pages, stack, python, JitStack::default(), frames).0
    }

    /// Like [`Self::resolve_with_python`], also for HotSpot and V8.
    pub fn resolve_with_runtimes(
        &mut self,
        id: ProcessId,
        code_pages: u64,
        stack: &UserStack<'_>,
        python: PythonStack<'_>,
        jit: JitStack<'_>,
        frames: &mut Vec<Symbol>,
    ) -> (Option<PythonSettings>, Option<JitSettings>) {
        let now = Instant::now();
        let mut process = match self.processes.remove(&id) {
            Some(process) => {
                self.processes_size -= process.size();
                process
            }
            None => Process::new(&self.proc, id, now),
        };
        process.sampled_at = now;
        process.update_maps(stack.registers.ip, code_pages, now);
        let (count, perf_map_size) = (frames.len(), process.perf_map.size());
        if let Some(region) = process.likely_jit_region(stack.registers.ip) {
            self.unwinder.files.open(&mut process, region);
        }
        let runtime = process.jit_runtime().filter(|runtime| runtime.missing_settings(jit).is_none());
        let memory = runtime.as_ref().and_then(|_| process.open_memory());
        let read = |address, buffer: &mut [u8]| memory.as_ref()?.read_exact_at(buffer, address).ok();
        let (memory, caches) = (Memory::new(&read), &self.jit_caches);
        let reader = runtime.map(|runtime| jit::Reader { runtime, process: id, sample: jit, memory, caches });
        self.unwinder.unwind(&mut process, reader.as_ref(), stack, frames);
        let jit_settings = process.jit_runtime().and_then(|runtime| runtime.missing_settings(jit));
        // A fork that has already ended still has the names that its relatives have used.
        let runtime = process.python.as_ref();
        let settings =
            runtime.filter(|runtime| runtime.address != python.runtime).map(|runtime| runtime.words());
        if settings.is_none() && !python.frames.is_empty() {
            let memory = LazyCell::new(|| process.open_memory());
            let read = |address, buffer: &mut [u8]| memory.as_ref()?.read_exact_at(buffer, address).ok();
            let name =
                |code, fingerprint| self.python_names.get(runtime, [id.stack_start, code, fingerprint], read);
            python.insert_into(frames, &self.unwinder.stack_pointers, name);
        }
        if frames.len() == count {
            frames.push(Symbol::unknown());
        }
        let has_perf_map_grown = process.perf_map.size() > perf_map_size;
        self.processes_size += process.size();
        self.processes.insert(id, process);
        if self.processes_size > PROCESSES_SIZE_MAX {
            let mut times: Vec<Instant> = self.processes.values().map(|process| process.sampled_at).collect();
            let median = *times.select_nth_unstable(self.processes.len() / 2).1;
            self.retain_processes(|process| process.sampled_at > median);
        }
        if has_perf_map_grown {
            self.trim_perf_maps();
        }
        (settings, jit_settings)
    }

    /// Forgets idle processes, and closes the files that only they used, which may belong to deleted containers.
    pub fn expire(&mut self) {
        self.retain_processes(|process| process.sampled_at.elapsed() < IDLE_TIME_MAX);
        let regions = self.processes.values().flat_map(|process| &process.regions);
        let used: HashSet<FileId> = regions
            .filter_map(|region| if let Code::Binary(id, _) = region.code { Some(id) } else { None })
            .collect();
        self.unwinder.files.binaries.retain(|id, _| used.contains(id));
    }

    fn retain_processes(&mut self, keep: impl Fn(&Process) -> bool) {
        self.processes.retain(|_, process| keep(process));
        self.processes_size = self.processes.values().map(Process::size).sum();
    }

    fn trim_perf_maps(&mut self) {
        while self.processes.values().map(|process| process.perf_map.size()).sum::<usize>()
            > PERF_MAPS_SIZE_MAX
        {
            let maps = self.processes.values_mut().map(|process| &mut process.perf_map);
            if let Some(largest) = maps.max_by_key(|map| map.size()) {
                largest.drop_older_half();
            }
        }
    }
}

impl Unwinder {
    fn unwind(
        &mut self,
        process: &mut Process,
        jit: Option<&jit::Reader<'_>>,
        stack: &UserStack<'_>,
        frames: &mut Vec<Symbol>,
    ) {
        let (mut registers, start) = (stack.registers, frames.len());
        self.stack_pointers.clear();
        for depth in 0..jit.map_or(DEPTH_MAX, |_| jit::FRAMES_MAX) {
            let java = jit.and_then(|jit| jit.unwind_java(registers, depth == 0, stack, frames));
            let caller =
                java.unwrap_or_else(|| self.step(process, jit, registers, depth == 0, stack, frames));
            self.stack_pointers.resize(frames.len() - start, registers.sp);
            let Some(caller) = caller else { return };
            registers = caller;
        }
        frames.extend(jit.map(|_| Symbol::truncated()));
    }

    /// Appends the functions of one frame, and returns the registers of its caller.
    fn step(
        &mut self,
        process: &mut Process,
        jit: Option<&jit::Reader<'_>>,
        registers: Registers,
        is_leaf: bool,
        stack: &UserStack<'_>,
        frames: &mut Vec<Symbol>,
    ) -> Option<Registers> {
        // A return address may lie after the end of the calling function.
        let address = registers.ip.checked_sub(u64::from(!is_leaf))?;
        let frame_address = |address: u64| match FrameAddress::from_return_address(address + 1) {
            Some(return_address) if !is_leaf => return_address,
            _ => FrameAddress::from_instruction_pointer(address),
        };
        let region = process.find(address);
        if let Some((location, address)) =
            region.and_then(|region| self.files.locate(process, region, address))
        {
            frames.push(location.symbol.clone());
            if let (Some(jit), Rule::FramePointer) = (jit, &location.rule) {
                // Many builtins have no frame, so their return address is on top of the stack.
                let is_generated = |call: &u64| is_leaf && process.is_generated(*call);
                let call =
                    stack.read(registers.sp).map(|address| address.wrapping_sub(1)).filter(is_generated);
                jit.name_builtin(registers.fp, is_leaf, call, frames);
            }
            return location.rule.step(
                frame_address(address.into()),
                registers,
                stack,
                &mut self.rule_caches,
            );
        }
        let mapping = region.map(|region| &process.regions[region].mapping);
        let file = mapping.filter(|mapping| !mapping.is_anonymous()).map(|m| file_name(&m.path));
        match (process.jit_name(address, process.sampled_at), file, region) {
            (Some(name), ..) => frames.push(Symbol { function: name.into(), ..Symbol::jit() }),
            (_, Some(file), _) => frames.push(Symbol { function: format!("[{file}]").into(), module: file }),
            _ if jit.is_some_and(|jit| jit.name_javascript(registers.fp, address, frames)) => {}
            (_, _, Some(_)) => frames.push(Symbol::jit()),
            // Not code: the frame pointer held something else.
            _ => return None,
        }
        Rule::FramePointer.step(frame_address(0), registers, stack, &mut self.rule_caches)
    }
}

impl Files {
    /// What is at an address of the process, and that address in its file.
    fn locate(&mut self, process: &mut Process, region: usize, address: u64) -> Option<(Arc<Location>, u32)> {
        if let Code::Unopened = process.regions[region].code {
            self.open(process, region);
        }
        let Code::Binary(id, start) = process.regions[region].code else { return None };
        let address = start.wrapping_add(address - process.regions[region].mapping.start).try_into().ok()?;
        if let Some(location) = self.locations.get(&(id, address)) {
            return Some((location.clone(), address));
        }
        // The index may be that of another container, which has since overwritten its file.
        if self.binaries.peek(&id).is_some_and(|binary| binary.contents.has_changed())
            && process.open_mapped(&process.regions[region].mapping).is_some_and(|own| own.id() == id)
        {
            self.binaries.remove(&id);
        }
        let binary = self.binaries.get(&id).cloned().or_else(|| self.open(process, region))?;
        let location = Arc::new(binary.locate(address));
        self.locations.insert((id, address), location.clone());
        Some((location, address))
    }

    /// Finds out what a region holds, and notes it there.
    fn open(&mut self, process: &mut Process, region: usize) -> Option<Arc<Binary>> {
        process.regions[region].code = Code::Other;
        let mapping = &process.regions[region].mapping;
        let contents = process.open_mapped(mapping)?;
        let id = contents.id();
        let binary = match self.binaries.get(&id) {
            Some(binary) => binary.clone(),
            None => {
                let binary = Arc::new(Binary::parse(contents, &mapping.path, |path| process.open(path))?);
                self.binaries.insert(id, binary.clone());
                binary
            }
        };
        let start = binary.address_of(mapping.offset, mapping.end - mapping.start)?;
        let bias = mapping.start.wrapping_sub(start);
        process.python = process.python.or(binary.python.map(|runtime| runtime.loaded_at(bias)));
        if let Some(exports) = &binary.jit {
            process.note_jit(exports, bias);
        }
        process.regions[region].code = Code::Binary(id, start);
        Some(binary)
    }
}
