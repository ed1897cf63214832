//! Writes metadata in format 3, where the template lists every name that has a column.

use super::{Splitter, Value};
use crate::{
    columns::{Kind, Origin},
    template::{put_name, put_value},
    value,
};

impl Splitter {
    /// Stores a metadata value in a column of its own. Returns `false` if none is available.
    pub(super) fn put_in_column(&mut self, at: usize, name: &str, text: &str) -> bool {
        let b = text.as_bytes();
        let (kind, value, width) = if let Some((v, width)) = value::int(b) {
            (Kind::Int, Value::Int(v), width)
        } else if let Some(id) = value::hex(b) {
            (Kind::Hex, Value::id(id), 0)
        } else if let Some(id) = value::uuid(b) {
            (Kind::Uuid, Value::id(id), 0)
        } else {
            (Kind::Text, Value::Text, 0)
        };
        // Names that differ only in punctuation share a column, which holds one value per row.
        let column = self.columns.keyed(Origin::Metadata, name, kind);
        let Some(column) = column.filter(|column| self.taken.iter().all(|taken| taken.0 != *column)) else {
            return false;
        };
        self.taken.push((column, value, at));
        put_name(&mut self.key, name);
        put_value(&mut self.key, column, width);
        true
    }

    /// Adds a pair to the JSON object for the column `more`.
    pub(super) fn put_in_more(&mut self, name: &str, text: &str) {
        let before = if self.more.pop().is_some() { b',' } else { b'{' };
        for (before, part) in [(before, name), (b':', text)] {
            self.more.push(before);
            // Serializing a string cannot fail.
            let _ = serde_json::to_writer(&mut self.more, part);
        }
        self.more.push(b'}');
    }
}
