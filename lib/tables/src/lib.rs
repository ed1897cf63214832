//! Tables: the signals that are stored as Arrow record batches in one generic format. A table is declared by a
//! [`TableSpec`]; the write path, storage and queries follow from it.
//!
//! A column's type says what it holds:
//!
//! | type | holds | in SQL |
//! |---|---|---|
//! | `Binary` | [attributes]; blocks promote the frequent ones to columns | a map of text |
//! | [`shared_type`] | attributes that many rows share | a map of text |
//! | `FixedSizeBinary` | an id | hexadecimal text |
//! | [`text_type`] | text that repeats | text |
//! | [`symbols_type`] | lists of texts, where both repeat | a list of text |
//!
//! **Architecture Invariant:** no I/O and no DataFusion.

#![forbid(unsafe_code)]

pub mod alerts;
pub mod attributes;
pub mod audit;
mod batch;
mod column;
mod filter;
mod frame;
mod hash;
pub mod kubernetes;
mod layout;
mod order;
pub mod origin;
pub mod profiles;
mod project;
mod scope;
pub mod size;
pub mod spans;
mod spec;
mod stacks;
mod state;
pub mod summary;
mod text;

pub use arrow_schema::ArrowError;
pub use batch::{BatchHeader, TABLE_BATCH_TAG, TableBatch, decode_ipc, encode_ipc};
pub use column::{
    Column, Dictionary, attribute_sets, batch_bytes, compacted, new_batch, shared_type, symbol_lists,
    symbols_array, symbols_type, text_type, texts, time_type,
};
pub use filter::{Detail, Filter, Keys, Selection, filter_rows};
pub use frame::Frame;
pub use hash::row_hashes;
pub use layout::{Layout, ResidualKeys, TREE_COLUMN};
pub use order::{SortKeys, row_sizes, sorted_batches, sorted_rows};
pub use project::read_columns;
pub use spec::{IDENTITY_COLUMNS, POSITION, Signal, StateKey, Table, TableSpec};
pub use stacks::{Stacks, StacksBuilder};
pub use text::{as_sql, sql_type};

/// The result of an operation on rows.
pub type Result<T> = std::result::Result<T, ArrowError>;
