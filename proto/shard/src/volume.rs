//! What distributors and shards share to count a tenant's rows by cluster and namespace (ADR 44). It needs format version 4.

use sextant_model::{Labels, place};

/// Flag of the new series of a batch in which a shard stores its own counts. They are not counted.
pub const SERIES_USAGE: u8 = 2;
/// Flag of the new series of a batch that reports rejected and dropped rows. It stores nothing. Each series is a [`key`], and has
/// one sample with the time of the first such row and their number.
pub const SERIES_REPORT: u8 = 4;

/// The reason of rows that a rule has dropped.
pub const DROPPED: &str = "dropped";
/// Stands for the names that exceed a limit on keys.
pub const OTHER: &str = "__other__";
/// The longest name in Kubernetes.
pub const NAME_BYTES_MAX: usize = place::NAME_BYTES_MAX;

/// The cluster and the namespace in canonical labels. A missing one is empty.
pub fn place_of(labels: &[u8]) -> [&str; 2] {
    place::counted(labels)
}

/// The labels of a count. `reason` is empty for stored rows.
pub fn key(signal: &str, place: [&str; 2], reason: &str) -> Labels {
    let [cluster, namespace] = place.map(|name| if name.len() > NAME_BYTES_MAX { OTHER } else { name });
    let pairs = [("cluster", cluster), ("namespace", namespace), ("reason", reason), ("signal", signal)];
    Labels::from_pairs(pairs).unwrap_or_default()
}

/// The runs of a table's rows that have one cluster and namespace. A missing name is empty.
pub fn place_runs(
    batch: &arrow_array::RecordBatch,
) -> impl Iterator<Item = ([&str; 2], std::ops::Range<usize>)> {
    use arrow_array::{Array, cast::AsArray, types::Int32Type};

    let columns = ["cluster", "namespace"].map(|name| {
        let column = batch.column_by_name(name)?;
        let dictionary = column.as_dictionary_opt::<Int32Type>();
        Some((
            dictionary,
            dictionary.map_or(column, |dictionary| dictionary.values()).as_string_opt::<i32>()?,
        ))
    });
    let indexes =
        move |row| columns.map(|column| column?.0.map_or(Some(row), |dictionary| dictionary.key(row)));
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = Some(end).filter(|start| *start < batch.num_rows())?;
        let first = indexes(start);
        end = (start + 1..batch.num_rows()).find(|row| indexes(*row) != first).unwrap_or(batch.num_rows());
        let place = std::array::from_fn(|at| match columns[at].zip(first[at]) {
            Some(((_, names), index)) if names.is_valid(index) => names.value(index),
            _ => "",
        });
        Some((place, start..end))
    })
}
