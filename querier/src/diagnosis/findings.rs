//! The table function `diagnosis`, which has a row for each finding.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, BooleanArray, Float64Array, Int64Array, RecordBatch, StringArray, TimestampNanosecondArray,
    builder::{ListBuilder, StringBuilder},
};
use arrow_schema::{ArrowError, SchemaRef};
use datafusion::common::{DataFusionError, plan_err};
use futures::future::BoxFuture;
use sextant_diagnosis::{Diagnosis, Request, Sources, diagnose};
use sextant_model::ErrorClass;
use sextant_querier_engine::{
    QueryError, RequestReader,
    sql::{Arguments, TableCall, TableFunction},
};

use super::signals::{MILLISECOND, Signals};

pub(super) struct DiagnosisFunction {
    pub sources: Sources,
}

struct Call {
    /// `None` if an argument is NULL.
    request: Option<Request>,
    sources: Sources,
}

impl TableFunction for DiagnosisFunction {
    fn call(
        &self,
        count: usize,
        arguments: Option<Arguments>,
    ) -> Result<Arc<dyn TableCall>, DataFusionError> {
        if !(2..=4).contains(&count) {
            return plan_err!("use diagnosis(time, cluster [, namespace [, workload]])");
        }
        let request = |arguments: Arguments| -> Result<_, DataFusionError> {
            let [cluster, namespace, workload] =
                [1, 2, 3].map(|index| arguments.text_at(index).unwrap_or_default());
            Ok(Request::new(
                arguments.time_at(0)?.saturating_mul(MILLISECOND),
                &cluster,
                &namespace,
                &workload,
            ))
        };
        Ok(Arc::new(Call { request: arguments.map(request).transpose()?, sources: self.sources.clone() }))
    }
}

impl TableCall for Call {
    fn schema(&self) -> Result<SchemaRef, DataFusionError> {
        Ok(rows(&Diagnosis::default())?.schema())
    }

    fn rows(&self, reader: RequestReader) -> BoxFuture<'_, Result<RecordBatch, QueryError>> {
        let signals = Signals { reader, sources: self.sources.clone() };
        Box::pin(async move { read(&signals, self.request.as_ref()).await })
    }
}

impl std::fmt::Debug for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Diagnosis({:?})", self.request)
    }
}

async fn read(reader: &Signals, request: Option<&Request>) -> Result<RecordBatch, QueryError> {
    let null =
        || QueryError::BadRequest("an argument of diagnosis() is NULL; use '' for all names".to_owned());
    let diagnosis = Box::pin(diagnose(reader, request.ok_or_else(null)?)).await?;
    // Without a row to carry the warnings, a failed read or a misspelled name would look like a healthy namespace.
    let unknown = (!diagnosis.is_known).then_some(ErrorClass::BadRequest);
    let class = diagnosis.first_error().map(|error| error.class).or(unknown);
    if let Some(class) = class.filter(|_| diagnosis.findings.is_empty() && diagnosis.standing.is_empty()) {
        let message = format!("no findings, but {}", diagnosis.warnings().join("; "));
        return Err(sextant_changes::QueryError { class, message }.into());
    }
    Ok(rows(&diagnosis)?)
}

fn rows(diagnosis: &Diagnosis) -> Result<RecordBatch, ArrowError> {
    let found = &[&diagnosis.findings[..], &diagnosis.standing].concat()[..];
    let is_standing = (0..found.len()).map(|index| Some(index >= diagnosis.findings.len()));
    let shown: Vec<_> = found.iter().map(|finding| diagnosis.json(finding)).collect();
    let json = |field: &str| -> ArrayRef {
        let values = shown.iter().map(|finding| &finding[field]);
        Arc::new(StringArray::from_iter(values.map(|value| (!value.is_null()).then(|| value.to_string()))))
    };
    let repeated = |list: Vec<String>| -> ArrayRef {
        let mut builder = ListBuilder::new(StringBuilder::new());
        found.iter().for_each(|_| builder.append_value(list.iter().map(Some)));
        Arc::new(builder.finish())
    };
    let since = TimestampNanosecondArray::from_iter(found.iter().map(|f| f.finding.since));
    let columns = [
        ("rank", Arc::new(Int64Array::from_iter_values(1..=found.len() as i64)) as ArrayRef),
        ("cluster", texts(found, |f| &f.cluster)),
        ("category", texts(found, |f| f.finding.category.to_string())),
        ("kind", texts(found, |f| &f.finding.object.kind)),
        ("namespace", texts(found, |f| &f.finding.object.namespace)),
        ("name", texts(found, |f| &f.finding.object.name)),
        ("summary", texts(found, |f| &f.finding.summary)),
        ("confidence", Arc::new(Float64Array::from_iter_values(found.iter().map(|f| f.finding.confidence)))),
        ("since", Arc::new(since.with_timezone("UTC"))),
        ("affected", json("affected")),
        ("path", json("path")),
        ("evidence", json("evidence")),
        ("change", json("change")),
        ("next_step", texts(found, |f| &f.finding.next_step)),
        ("missing", repeated(diagnosis.missing().into_iter().map(str::to_owned).collect())),
        ("warnings", repeated(diagnosis.warnings())),
        ("standing", Arc::new(BooleanArray::from_iter(is_standing))),
    ];
    RecordBatch::try_from_iter_with_nullable(
        columns.map(|(name, array)| (name, array, matches!(name, "since" | "change"))),
    )
}

fn texts<'a, T, S: AsRef<str>>(records: &'a [T], value: impl Fn(&'a T) -> S) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(records.iter().map(value)))
}
