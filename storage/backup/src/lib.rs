//! Incremental backups of a bucket, their verification and their restore, and the move to another bucket (ADR 49).
//!
//! A backup exists once its index does, which is written last. No lock or clock decides whether a backup is complete, or whether an object
//! may be removed. The source is only read, apart from `backup/`.

#![deny(unreachable_pub)]

mod create;
mod index;
mod inventory;
mod location;
mod moving;
mod progress;
mod prune;
mod repository;
mod restore;
mod snapshot;
mod transfer;
mod verify;

pub use self::{
    create::{BackupOptions, Flush, back_up},
    index::fuzz_index,
    location::Location,
    moving::{Control, Step, complete_move, is_incomplete, move_data},
    progress::Progress,
    restore::{RestoreOptions, restore},
    verify::{list, verify},
};
