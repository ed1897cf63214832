//! Reads the rows of `alerts` that the incidents of a time range follow from.

use std::sync::Arc;

use arrow_array::{RecordBatch, cast::AsArray, types::TimestampNanosecondType};
use arrow_buffer::BooleanBuffer;
use futures::{FutureExt, TryStreamExt};
use sextant_changes::TimeRange;
use sextant_incidents::{History, Incident, Read, Row, RowKind, Texts, reads};
use sextant_model::{Scope, ScopedTenant};
use sextant_server::params::now_ns;
use sextant_tables::{
    ArrowError, Column, Filter, Selection,
    alerts::{self, CONTEXT_ANNOTATIONS},
    attribute_sets, attributes, texts,
};

use super::RequestReader;
use crate::{
    error::QueryError,
    operator::Batches,
    table::{Data, Need, Running, Scan, TableData, table_data},
};

const BATCH_ROWS: usize = 1024;
/// In the order in which they are decoded.
const COLUMNS: [&str; 10] = [
    "time",
    "active_at",
    "state",
    "fingerprint",
    "rule_group",
    "cluster",
    "namespace",
    "generator_url",
    "labels",
    "annotations",
];

impl RequestReader {
    /// The incidents that overlap a range, the newest of each tenant first. They stay charged to the reader.
    pub(crate) async fn incidents(
        &self,
        range: TimeRange,
    ) -> Result<Vec<Incident>, sextant_changes::QueryError> {
        self.run(move |this| async move { this.read_incidents(&range).await }.boxed()).await
    }

    async fn read_incidents(&self, range: &TimeRange) -> Result<Vec<Incident>, QueryError> {
        let (now, mut incidents) = (now_ns(), Vec::new());
        for tenant in &self.tenants {
            let data = table_data(&self.engine, std::slice::from_ref(tenant), alerts::table(), None).await?;
            let (mut history, held) = (History::default(), self.memory.memory().charge());
            for read in reads(range, now) {
                let mut batches = self.scan_alerts(&data, read)?;
                while let Some(batch) = batches.try_next().await? {
                    for row in decode(&batch)?.into_iter().filter_map(|row| visible(row, tenant)) {
                        history.add(row);
                    }
                    held.resize(history.bytes())?;
                }
            }
            self.memory.grow(history.bytes())?;
            incidents.extend(history.incidents(range, now));
        }
        Ok(incidents)
    }

    /// The rows in the tenant's scope, with all their annotations.
    fn scan_alerts(&self, data: &Arc<TableData>, read: Read) -> Result<Batches, QueryError> {
        let table = alerts::table();
        let column = |name: &str| table.stored.index_of(name).map(Column::Stored);
        let selection = Selection { time: read.time.clone(), ..Selection::default() };
        let scan = Arc::new(Scan {
            units: data.units(&selection)?,
            data: Data::Here(data.clone()),
            table,
            columns: COLUMNS.into_iter().map(column).collect::<Result<_, _>>()?,
            is_sql: false,
            selection,
            predicates: Vec::new(),
            limit: None,
            partitions: 1,
        });
        let filter = Filter::new(vec![column("state")?, column("active_at")?], move |columns| {
            let (states, starts) =
                (texts(&columns[0])?, columns[1].as_primitive::<TimestampNanosecondType>());
            Ok(BooleanBuffer::collect_bool(starts.len(), |row| {
                read.includes(states.value(row), starts.value(row))
            }))
        });
        let memory = self.memory.memory().clone();
        let running =
            Running::new(scan.clone(), data.clone(), (vec![filter], Need::NOTHING), BATCH_ROWS, memory);
        Ok(running.read_units(&scan.units))
    }
}

fn decode(batch: &RecordBatch) -> Result<Vec<Row>, ArrowError> {
    let [time, active_at] = [0, 1].map(|index| batch.column(index).as_primitive::<TimestampNanosecondType>());
    let [state, fingerprint, rule_group, cluster, namespace, generator_url] =
        [2, 3, 4, 5, 6, 7].map(|index| texts(batch.column(index)));
    let (state, fingerprint, rule_group) = (state?, fingerprint?, rule_group?);
    let (cluster, namespace, generator_url) = (cluster?, namespace?, generator_url?);
    let (labels, annotations) = (attribute_sets(batch.column(8))?, attribute_sets(batch.column(9))?);
    let pairs = |set: &[u8]| -> Texts {
        attributes::iter(set).map(|(name, value)| (name.to_owned(), value.text().into_owned())).collect()
    };
    let rows = (0..batch.num_rows()).filter_map(|index| {
        Some(Row {
            kind: RowKind::of(state.value(index))?,
            time: time.value(index),
            active_at: active_at.value(index),
            fingerprint: fingerprint.value(index).to_owned(),
            rule_group: rule_group.value(index).to_owned(),
            cluster: cluster.value(index).to_owned(),
            namespace: namespace.value(index).to_owned(),
            generator_url: generator_url.value(index).to_owned(),
            labels: pairs(labels(index)),
            annotations: pairs(annotations(index)),
            ..Row::default()
        })
    });
    Ok(rows.collect())
}

/// A cause may name anything in the scope of its diagnosis, so the reader needs all of that. Only a diagnosed row says what it was.
fn visible(mut row: Row, reader: &ScopedTenant) -> Option<Row> {
    if row.kind == RowKind::Diagnosed {
        let scope: Option<Scope> =
            if row.rule_group.is_empty() { None } else { Some(row.rule_group.parse().ok()?) };
        row.is_narrower = !ScopedTenant::of_owner(reader, scope.clone()).covers(reader.scope());
        return reader.covers(scope.as_ref()).then_some(row);
    }
    if reader.scope().is_some() {
        row.annotations.retain(|name, _| !CONTEXT_ANNOTATIONS.contains(&name.as_str()));
    }
    Some(row)
}
