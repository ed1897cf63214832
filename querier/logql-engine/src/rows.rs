//! Lines as rows of a table: unit by unit, in no order.

use sextant_model::Labels;
use sextant_storage::{LogNeeds, Run};

use crate::{
    LogError, LogView,
    scan::{Scan, Unit, Visitor, Wanted},
};

/// Some rows.
#[derive(Debug, Default)]
pub struct LineRows {
    /// The streams that rows name by position.
    pub streams: Vec<Labels>,
    /// The row's stream.
    pub stream: Vec<u32>,
    /// Nanoseconds.
    pub timestamp_ns: Vec<i64>,
    /// The texts, one after the other.
    pub text: String,
    /// Where each text ends.
    pub ends: Vec<usize>,
    /// Names and values of metadata, one after the other.
    pairs: String,
    /// Of each pair, where its name begins, and where its value begins and ends.
    pair_bounds: Vec<[usize; 3]>,
    /// Where each row's pairs end.
    pair_ends: Vec<usize>,
}

impl LineRows {
    /// Begins a stream: the rows that follow are its own.
    pub fn begin(&mut self, labels: &Labels) {
        self.streams.push(labels.clone());
    }

    /// Adds a row.
    pub fn push(&mut self, timestamp_ns: i64, line: &str, metadata: &[(&str, &str)]) {
        self.stream.push(self.streams.len() as u32 - 1);
        self.timestamp_ns.push(timestamp_ns);
        self.text.push_str(line);
        self.ends.push(self.text.len());
        for (name, value) in metadata {
            let from = self.pairs.len();
            self.pairs.extend([*name, *value]);
            self.pair_bounds.push([from, from + name.len(), self.pairs.len()]);
        }
        self.pair_ends.push(self.pair_bounds.len());
    }

    /// Each row's metadata.
    pub fn metadata(&self) -> impl Iterator<Item = impl Iterator<Item = (&str, &str)>> {
        let pair = |&[name, value, end]: &[usize; 3]| (&self.pairs[name..value], &self.pairs[value..end]);
        let mut from = 0;
        self.pair_ends
            .iter()
            .map(move |&end| self.pair_bounds[std::mem::replace(&mut from, end)..end].iter().map(pair))
    }

    /// The texts.
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        let mut from = 0;
        self.ends.iter().map(move |&end| &self.text[std::mem::replace(&mut from, end)..end])
    }
}

/// Rows that several partitions read.
pub struct RowScan {
    units: Vec<Unit>,
    needs: LogNeeds,
}

impl LogView {
    /// Finds where rows may be. Without `metadata` they have none.
    pub async fn scan_rows(&self, scan: &Scan, metadata: bool) -> Result<RowScan, LogError> {
        let needs = LogNeeds { text: scan.text, metadata, ..LogNeeds::default() };
        Ok(RowScan { units: self.units(scan).await?, needs })
    }
}

impl RowScan {
    /// How many units there are. Each is read by itself.
    pub fn units(&self) -> usize {
        self.units.len()
    }

    /// First and last time of a unit's rows, nanoseconds.
    pub fn span(&self, unit: usize) -> (i64, i64) {
        self.units[unit].span()
    }

    /// The rows of a unit.
    pub async fn read(&self, unit: usize) -> Result<LineRows, LogError> {
        let mut collecting = Collecting { rows: LineRows::default(), needs: self.needs };
        if let Some(unit) = self.units.get(unit) {
            unit.visit(&mut collecting).await?;
        }
        Ok(collecting.rows)
    }
}

struct Collecting {
    rows: LineRows,
    needs: LogNeeds,
}

impl Visitor for Collecting {
    fn wants(&mut self, _: &Labels, _: &Run, _: bool) -> Result<Wanted, LogError> {
        Ok(Wanted::Rows(self.needs))
    }

    fn looks_at_metadata(&self, _: &dyn Fn(&str) -> bool) -> bool {
        self.needs.metadata
    }

    fn begin(&mut self, labels: &Labels) -> Result<(), LogError> {
        self.rows.begin(labels);
        Ok(())
    }

    fn row(&mut self, timestamp_ns: i64, line: &str, metadata: &[(&str, &str)]) -> Result<(), LogError> {
        let line = if self.needs.text { line } else { "" };
        self.rows.push(timestamp_ns, line, if self.needs.metadata { metadata } else { &[] });
        Ok(())
    }
}
