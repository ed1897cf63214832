//! The rows of the table function `diagnosis`.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, BooleanArray, Float64Array, Int64Array, RecordBatch, StringArray, TimestampNanosecondArray,
};
use sextant_diagnosis::{Diagnosis, Request, diagnose};
use sextant_model::ErrorClass;
use sextant_tables::ArrowError;

use super::{failure, lists, texts};
use crate::{error::QueryError, history::Reader};

/// There is no request if an argument is NULL.
pub(super) async fn read(reader: &Reader, request: Option<&Request>) -> Result<RecordBatch, QueryError> {
    let null =
        || QueryError::BadRequest("an argument of diagnosis() is NULL; use '' for all names".to_owned());
    let diagnosis = Box::pin(diagnose(reader, request.ok_or_else(null)?)).await.map_err(failure)?;
    // Without a row to carry the warnings, a failed read or a misspelled name would look like a healthy namespace.
    let unknown = (!diagnosis.is_known).then_some(ErrorClass::BadRequest);
    let class = diagnosis.first_error().map(|error| error.class).or(unknown);
    if let Some(class) = class.filter(|_| diagnosis.findings.is_empty() && diagnosis.standing.is_empty()) {
        let message = format!("no findings, but {}", diagnosis.warnings().join("; "));
        return Err(failure(sextant_changes::QueryError { class, message }));
    }
    Ok(rows(&diagnosis)?)
}

pub(super) fn rows(diagnosis: &Diagnosis) -> Result<RecordBatch, ArrowError> {
    let found = &[&diagnosis.findings[..], &diagnosis.standing].concat()[..];
    let is_standing = (0..found.len()).map(|index| Some(index >= diagnosis.findings.len()));
    let shown: Vec<_> = found.iter().map(|finding| diagnosis.json(finding)).collect();
    let json = |field: &str| -> ArrayRef {
        let values = shown.iter().map(|finding| &finding[field]);
        Arc::new(StringArray::from_iter(values.map(|value| (!value.is_null()).then(|| value.to_string()))))
    };
    let repeated = |list: Vec<String>| lists(found.iter().map(|_| list.iter()));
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
