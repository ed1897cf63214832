//! Finds the stack of a sample, and names its frames.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use arrow_array::{ArrayRef, BinaryArray, RecordBatch};
use arrow_ipc::writer::StreamWriter;
use sextant_profiles::{
    Limits,
    decoding::{Builder, address_name, malformed},
};

use crate::{
    Result,
    column::{Cell, ListId},
    ipc::Records,
};

const ID: &str = "stacktrace_id";
/// Only version 2 has this column.
const INLINE: &str = "stacktrace";
/// An entry of a set or map of ids.
const ENTRY_BYTES: usize = 160;

/// The Arrow stream that asks for the stacks of samples. It is empty if they need none.
///
/// It names all their ids, since a distributor keeps no stacks between requests.
pub fn request_stacks(samples: &[u8], limits: &Limits<'_>) -> Result<Vec<u8>> {
    let samples = Records::read(samples, limits)?;
    let mut ids = BTreeSet::new();
    for sample in samples.rows() {
        let sample = sample?;
        if sample.has(INLINE) {
            break;
        }
        ids.insert(id_of(&sample, limits)?);
    }
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let ids: ArrayRef = Arc::new(BinaryArray::from_iter_values(ids));
    let stream = RecordBatch::try_from_iter([(ID, ids)]).and_then(|record| {
        let mut writer = StreamWriter::try_new(Vec::new(), &record.schema())?;
        writer.write(&record)?;
        writer.into_inner()
    });
    stream.map_err(malformed)
}

fn id_of<'a>(row: &Cell<'a>, limits: &Limits<'_>) -> Result<&'a [u8]> {
    let id = row.field(ID)?.bytes()?;
    // A response copies it a few times.
    limits.charge(ENTRY_BYTES + 4 * id.len())?;
    Ok(id)
}

/// The stacks that a profile has so far. Most samples repeat one.
pub(crate) type Seen = HashMap<Option<ListId>, Vec<u32>>;

/// The lists of locations that an agent has sent on request, by id.
pub(crate) struct Stacks<'a>(HashMap<&'a [u8], Cell<'a>>);

impl<'a> Stacks<'a> {
    pub(crate) fn new(records: &'a Records<'a>, limits: &Limits<'_>) -> Result<Self> {
        let entry = |row: Cell<'a>| Ok((id_of(&row, limits)?, row.field("locations")?));
        records.rows().map(|row| entry(row?)).collect::<Result<_>>().map(Self)
    }

    /// Adds the frames of a sample to a profile, and returns its stack.
    pub(crate) fn add(
        &self,
        sample: &Cell<'a>,
        builder: &mut Builder<'_>,
        seen: &mut Seen,
        limits: &Limits<'_>,
    ) -> Result<Vec<u32>> {
        let locations = if sample.has(INLINE) {
            sample.field(INLINE)?
        } else if let Some(locations) = self.0.get(sample.field(ID)?.bytes()?) {
            locations.clone()
        } else if self.0.is_empty() {
            return Err(malformed("the samples have only the ids of their stacks, and no stacks followed"));
        } else {
            // The sample's time still counts.
            return Ok(vec![builder.frame("", "", 0)?]);
        };
        if let Some(stack) = seen.get(&locations.list_id()) {
            limits.count_frames(stack.len())?;
            return Ok(stack.clone());
        }
        // A location stands for each of its lines, or for its address.
        let places = locations.items().flat_map(|location| {
            let both = location.and_then(|location| Ok((location.field("lines")?, location)));
            let mut lines = both.as_ref().map(|(lines, _)| lines.items()).ok().into_iter().flatten();
            std::iter::once(lines.next()).chain(lines.map(Some)).map(move |line| (both.clone(), line))
        });
        let stack =
            builder.stack(places, |builder, (both, line)| frame(&both?.1, line.transpose()?, builder))?;
        limits.charge(ENTRY_BYTES + size_of_val(&stack[..]))?;
        seen.insert(locations.list_id(), stack.clone());
        Ok(stack)
    }
}

fn frame(location: &Cell<'_>, line: Option<Cell<'_>>, builder: &mut Builder<'_>) -> Result<u32> {
    if let Some(line) = line {
        let (name, file) = if line.has("function") {
            let function = line.field("function")?;
            (function.field("system_name")?, function.field("filename")?)
        } else {
            let name = line.field("function_name")?;
            let name = if name.bytes()?.is_empty() { line.field("function_system_name")? } else { name };
            (name, line.field("function_filename")?)
        };
        if !name.bytes()?.is_empty() {
            return builder.frame(&name.text()?, &file.text()?, line.field("line")?.integer()?);
        }
    }
    // The agent's addresses are relative to their file.
    let address = location.field("address")?.integer()? as u64;
    builder.frame(&address_name(&location.field("mapping_file")?.text()?, address), "", 0)
}
