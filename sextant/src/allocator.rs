//! The allocator of the process, see `docs/internals/adr/0006-allocator.md`.
//!
//! The allocator and the kernel are configured through C functions, so this module is the crate's exception to
//! `unsafe_code = "deny"`.

#![allow(unsafe_code)]

use libmimalloc_sys::{
    mi_collect, mi_option_arena_eager_commit, mi_option_arena_max_object_size, mi_option_arena_reserve,
    mi_option_purge_delay, mi_option_set_default,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long freed memory is retained before it is returned to the OS, in milliseconds.
const PURGE_DELAY_MS: i64 = 100;

/// Returns freed memory to the OS sooner than the default of one second, in which a flush of log lines frees several
/// hundred megabytes. The environment variable `MIMALLOC_PURGE_DELAY` overrides the delay. Also disables transparent
/// huge pages, with which writing one byte of a buffer would commit 2 MiB.
pub fn set_up() {
    // SAFETY: any value is valid for this option, which only controls when freed memory is returned.
    unsafe { mi_option_set_default(mi_option_purge_delay, PURGE_DELAY_MS) }
    // The allocator checks the delay only when more memory is freed. Without this thread, memory freed by a merge would
    // be retained while queries fill the caches.
    let give_back = || loop {
        // A thread that has never allocated has no heap and collects nothing.
        drop(std::hint::black_box(Box::new(0u8)));
        std::thread::sleep(std::time::Duration::from_millis(PURGE_DELAY_MS as u64));
        // SAFETY: may be called from any thread at any time, and touches only free memory.
        unsafe { mi_collect(false) }
    };
    // If the thread cannot be spawned, memory is just returned later.
    let _ = std::thread::Builder::new().name("allocator".to_owned()).spawn(give_back);
    // SAFETY: takes only integers and changes no memory in use. If the call is denied, huge pages stay enabled.
    #[cfg(target_os = "linux")]
    unsafe {
        libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0);
    }
}

/// The standard library allocates before `main`, which would map a first arena of 1 GiB.
// SAFETY: the function neither allocates nor depends on the Rust runtime.
#[used]
#[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
static BEFORE_MAIN: extern "C" fn() = map_sparingly;

/// Resource limits count mappings, and arenas are never unmapped. So arenas grow on demand, and large buffers get their own mappings.
extern "C" fn map_sparingly() {
    if sextant_member::memory::mapped_limit().is_none() {
        return;
    }
    // The sizes are in KiB.
    for (option, value) in [
        (mi_option_arena_eager_commit, 0),
        (mi_option_arena_reserve, 64 << 10),
        (mi_option_arena_max_object_size, 4 << 10),
    ] {
        // SAFETY: no other thread runs yet, and these options only affect where later allocations are placed.
        unsafe { mi_option_set_default(option, value) }
    }
    // SAFETY: takes only integers. glibc would reserve 64 MiB for each thread that calls into C libraries.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}
