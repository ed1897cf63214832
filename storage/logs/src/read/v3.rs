//! Opens a block without a summary, from its small tables, its footer and the start of its sidecar.

use std::{ops::Range, sync::Arc};

use futures::TryFutureExt;
use parquet::file::metadata::ParquetMetaData;
use sextant_storage::{Checksums, Keep, Objects, ReadStats, Result, footer, footer_in, names};

use super::{
    BlockTemplates,
    layout::{Layout, unpack_footer},
    opened::Parts,
};
use crate::{
    LogBlockOptions,
    describe::{read_stream_labels, read_templates},
    encode::ColumnEncoder,
    labels::LabelColumns,
    opening::Opening,
    sidecar::{Sections, v3},
};

pub(super) async fn parts(objects: &Objects, stats: &ReadStats) -> Result<Parts> {
    let (copy_name, guess) = (Opening::name(objects), [outline_guess(objects)?]);
    let _held = copy_name
        .is_none()
        .then(|| (objects.start_footer(names::LINES, stats), objects.start(names::INDEX, &guess, stats)));
    let (sums, stream_file, template_file, copy) = futures::try_join!(
        objects.checksums(stats),
        objects.whole(names::STREAMS, stats),
        objects.whole(names::TEMPLATES, stats),
        Opening::read(objects, stats),
    )?;
    let (table, sidecar) = match copy_name.zip(copy) {
        Some((name, copy)) => {
            let table = match name {
                names::OPENING => footer_in(copy.footer, objects.size(names::LINES)?).and_then(with_layout),
                _ => unpack_footer(&copy.footer),
            };
            let table = table.ok_or_else(|| objects.nonsense(name, "has no valid footer"))?;
            (Some(table), v3::decode(objects.path(name).as_ref(), &copy.index)?)
        }
        None => futures::try_join!(
            footer(objects, &sums, names::LINES, stats).map_ok(with_layout),
            sections(objects, &sums, stats)
        )?,
    };
    let (footer, layout) = table.ok_or_else(|| objects.nonsense(names::LINES, "table has no page index"))?;
    let (mut encoder, mut labels) = (ColumnEncoder::new(&LogBlockOptions::default())?, Vec::new());
    read_stream_labels(objects.path(names::STREAMS).as_ref(), stream_file, |streams| {
        LabelColumns::encode(&Vec::from_iter(streams), &mut encoder, &mut labels)
    })?;
    let templates = read_templates(objects.path(names::TEMPLATES).as_ref(), template_file)?;
    let templates = BlockTemplates::encode(&templates, &mut encoder)?;
    Ok(Parts { sums, footer, layout, sidecar, labels: labels.into_boxed_slice().into(), templates })
}

fn with_layout(footer: Arc<ParquetMetaData>) -> Option<(Arc<ParquetMetaData>, Layout)> {
    Layout::new(&footer).map(|layout| (footer, layout))
}

/// The start of the sidecar, which probably holds all but the entries of its hash table. A wrong guess costs more round trips.
fn outline_guess(objects: &Objects) -> Result<Range<u64>> {
    let size = objects.size(names::INDEX)?;
    Ok(0..size.min((512 << 10) + size / 4))
}

async fn sections(objects: &Objects, sums: &Checksums, stats: &ReadStats) -> Result<Sections> {
    let (path, mut range) = (objects.path(names::INDEX), outline_guess(objects)?);
    loop {
        let start = objects.range(names::INDEX, sums, range.clone(), Keep::Everywhere, stats).await?;
        let needed = v3::needed_bytes(path.as_ref(), &start)?;
        if needed <= range.end {
            return v3::decode(path.as_ref(), &start);
        }
        range.end = needed;
    }
}
