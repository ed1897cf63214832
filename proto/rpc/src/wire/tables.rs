//! The messages of the table methods, which are defined in `protos/sextant/v1/tables.proto`.

use bytes::Bytes;
use prost::Message;
use sextant_model::Scope;
use sextant_shard::{DeleteOutcome, DeleteRequest, ShardError, TableRows, TableScan, known_table, messages};
use sextant_tables::{Table, batch_bytes, encode_ipc};

use super::Malformed;

/// Further fields of [`messages::ScanTableRequest`].
#[derive(Message)]
struct ScanScope {
    #[prost(string, optional, tag = "6")]
    scope: Option<String>,
    /// Replaces `scope`. Only 0.5.0 sends it, beside a wider `scope`.
    #[prost(string, optional, tag = "7")]
    reading: Option<String>,
}

pub(crate) fn decode<M: Message + Default>(message: impl bytes::Buf) -> Result<M, Malformed> {
    M::decode(message).map_err(|_| Malformed("invalid protobuf message"))
}

pub(crate) fn encode_scan(scan: &TableScan) -> Bytes {
    let text = |scope: &Scope| match scope.is_for_reading() && scan.table.has_objects() {
        true => scope.to_string(),
        false => scope.owned().to_string(),
    };
    let scope = ScanScope { scope: scan.tenant.scope().map(text), reading: None };
    [messages::ScanTableRequest::from(scan).encode_to_vec(), scope.encode_to_vec()].concat().into()
}

pub(crate) fn decode_scan(body: &[u8]) -> Result<(messages::ScanTableRequest, Option<Scope>), Malformed> {
    let ScanScope { scope, reading } = decode(body)?;
    let scope = reading.or(scope).map(|text| text.parse()).transpose();
    Ok((decode(body)?, scope.map_err(|_| Malformed("invalid scope"))?))
}

pub(crate) fn encode_delete_rows(table: Table, request: &DeleteRequest) -> Bytes {
    let (table, deletion) = (table.name().to_owned(), super::encode_delete(request));
    messages::DeleteRowsRequest { table, deletion }.encode_to_vec().into()
}

pub(crate) fn decode_delete_rows(body: &[u8]) -> Result<(Table, DeleteRequest), Malformed> {
    let request: messages::DeleteRowsRequest = decode(body)?;
    let table = known_table(&request.table).map_err(|_| Malformed("unknown table"))?;
    Ok((table, super::decode_delete(&request.deletion)?))
}

pub(crate) fn encode_rows_deleted(DeleteOutcome { position, pending }: DeleteOutcome) -> Bytes {
    messages::DeleteRowsResponse { position, pending }.encode_to_vec().into()
}

pub(crate) fn decode_rows_deleted(message: &[u8]) -> Result<DeleteOutcome, Malformed> {
    decode(message)
        .map(|messages::DeleteRowsResponse { position, pending }| DeleteOutcome { position, pending })
}

/// The response to a scan: the position, then the rows in parts of about `part_bytes`.
pub(crate) fn scan_parts(
    rows: TableRows,
    part_bytes: usize,
) -> impl Iterator<Item = Result<Bytes, ShardError>> {
    let position = rows.position;
    let parts = rows.batches.into_iter().flat_map(move |batch| {
        let count = batch.num_rows();
        let step = (count * part_bytes / batch_bytes(&batch).max(1)).max(1);
        (0..count).step_by(step).map(move |first| encode_ipc(&batch.slice(first, step.min(count - first))))
    });
    std::iter::once(Ok(Bytes::new())).chain(parts).map(move |rows| {
        let rows = rows.map_err(|e| ShardError::Malformed(e.to_string()))?;
        Ok(messages::ScanTableResponse { rows, position }.encode_to_vec().into())
    })
}

#[cfg(test)]
mod tests {
    use sextant_model::{ScopedTenant, TenantId};
    use sextant_tables::spans;

    use super::*;

    #[test]
    fn the_scope_of_a_scan_reaches_the_shard() {
        for scope in [None, Some("eu/,us/shop-*".parse::<Scope>().unwrap())] {
            let tenant = ScopedTenant::of_owner(&TenantId::anonymous(), scope.clone());
            let (table, selection) = (spans::table(), sextant_tables::Selection::default());
            let scan = TableScan { tenant, table, after: 7, columns: Vec::new(), selection };
            let (request, decoded) = decode_scan(&encode_scan(&scan)).unwrap();
            assert_eq!((&*request.tenant, &decoded), ("anonymous", &scope));
            assert_eq!(format!("{:?}", TableScan::received(request, decoded).unwrap()), format!("{scan:?}"));
        }
    }
}
