//! Backups of a bucket whose blocks hold numbered rows.

mod bucket;
mod histories;
mod mistakes;
