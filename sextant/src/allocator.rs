//! The allocator of the process, see `docs/adr/0006-allocator.md`.
//!
//! It and the kernel are told how by functions of C, so this module is the crate's exception to `unsafe_code = "deny"`.

#![allow(unsafe_code)]

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The place of `purge_delay` among the allocator's options.
const PURGE_DELAY: libmimalloc_sys::mi_option_t = 15;
/// How long freed memory stays with the process, milliseconds.
const PURGE_DELAY_MS: i64 = 100;

/// Gives freed memory back sooner than by default, after a second: while lines are flushed, several hundred megabytes are freed in one.
/// `MIMALLOC_PURGE_DELAY` in the environment says otherwise. And memory comes in small pages: a buffer of which one byte is written
/// would take 2 MiB.
pub fn set_up() {
    // SAFETY: any value is valid for this option, which only says when freed memory is given back.
    unsafe { libmimalloc_sys::mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS) }
    // The allocator looks whether the time is over only when more is freed: what a merge left would stay while queries fill the caches.
    let give_back = || loop {
        // A thread that never allocated has no heap, and collects nothing.
        drop(std::hint::black_box(Box::new(0u8)));
        std::thread::sleep(std::time::Duration::from_millis(PURGE_DELAY_MS as u64));
        // SAFETY: may be called by any thread at any time, and touches only memory that is free.
        unsafe { libmimalloc_sys::mi_collect(false) }
    };
    // Without the thread memory goes back later.
    let _ = std::thread::Builder::new().name("allocator".to_owned()).spawn(give_back);
    // SAFETY: takes numbers only, and changes no memory that is in use. Where it is not allowed, pages stay large.
    #[cfg(target_os = "linux")]
    unsafe {
        libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0);
    }
}
