//! Flight SQL over the querier: read-only statements and prepared statements, with one endpoint per result.
//!
//! A ticket contains the statement, so a result can be fetched from any querier. The tenants come from each call's
//! metadata (`x-scope-orgid`).

use std::{pin::Pin, sync::Arc};

use arrow_flight::{
    Action, FlightDescriptor, FlightEndpoint, FlightInfo, HandshakeRequest, HandshakeResponse, IpcMessage,
    SchemaAsIpc, Ticket,
    encode::FlightDataEncoderBuilder,
    error::FlightError,
    flight_service_server::{FlightService, FlightServiceServer},
    sql::{
        ActionClosePreparedStatementRequest, ActionCreatePreparedStatementRequest,
        ActionCreatePreparedStatementResult, Any, CommandGetCatalogs, CommandGetDbSchemas, CommandGetSqlInfo,
        CommandGetTableTypes, CommandGetTables, CommandPreparedStatementQuery, CommandStatementQuery,
        ProstMessageExt, SqlInfo, TicketStatementQuery,
        metadata::{SqlInfoData, SqlInfoDataBuilder},
        server::{FlightSqlService, PeekableFlightDataStream},
    },
};
use arrow_schema::{DataType, Field, Schema};
use futures::{Stream, StreamExt, TryStreamExt};
use prost::Message;
use sextant_model::{ErrorClass, Gaps, ScopedTenant};
use sextant_querier_engine::{Querier, QueryError, sql::compacted};
use sextant_security::{Identity, audit};
use sextant_server::TenantResolver;
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use crate::partial;

/// The Flight SQL service.
#[derive(Clone)]
pub struct FlightSql {
    querier: Querier,
    tenants: TenantResolver,
    info: Arc<SqlInfoData>,
}

type DataStream = Pin<Box<dyn Stream<Item = Result<arrow_flight::FlightData, Status>> + Send>>;

/// The gRPC service over a querier.
pub fn flight_service(
    querier: Querier,
    tenants: TenantResolver,
) -> Result<FlightServiceServer<FlightSql>, String> {
    let mut info = SqlInfoDataBuilder::new();
    info.append(SqlInfo::FlightSqlServerName, "Sextant");
    info.append(SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION"));
    info.append(SqlInfo::FlightSqlServerArrowVersion, "1.3");
    info.append(SqlInfo::FlightSqlServerReadOnly, true);
    info.append(SqlInfo::FlightSqlServerSql, true);
    info.append(SqlInfo::FlightSqlServerSubstrait, false);
    info.append(SqlInfo::FlightSqlServerTransaction, 0i32);
    let info = Arc::new(info.build().map_err(|e| e.to_string())?);
    Ok(FlightServiceServer::new(FlightSql { querier, tenants, info }))
}

fn status(e: QueryError) -> Status {
    class_status(e.class(), e.to_string())
}

fn class_status(class: ErrorClass, message: String) -> Status {
    Status::new(tonic::Code::from_i32(class.grpc()), message)
}

fn internal(e: impl std::fmt::Display) -> Status {
    Status::internal(e.to_string())
}

fn marked(
    mut response: Response<DataStream>,
    tenants: &[ScopedTenant],
    warnings: &[String],
) -> Response<DataStream> {
    let mut headers = partial::marks(Gaps::of(tenants));
    headers.extend(crate::warnings::headers(warnings));
    *response.metadata_mut() = MetadataMap::from_headers(headers);
    response
}

fn statement_of(handle: &[u8]) -> Result<String, Status> {
    String::from_utf8(handle.to_vec())
        .map_err(|_| Status::invalid_argument("the statement's handle is not UTF-8"))
}

fn schema_bytes(schema: &Schema) -> Result<bytes::Bytes, Status> {
    let message: IpcMessage = SchemaAsIpc::new(schema, &Default::default()).try_into().map_err(internal)?;
    Ok(message.0)
}

/// The schema as sent on the wire. The encoder expands dictionaries.
fn plain(schema: &Schema) -> Schema {
    let field = |f: &Arc<Field>| match f.data_type() {
        DataType::Dictionary(_, value) => Arc::new(f.as_ref().clone().with_data_type((**value).clone())),
        _ => f.clone(),
    };
    Schema::new_with_metadata(
        schema.fields().iter().map(field).collect::<Vec<_>>(),
        schema.metadata().clone(),
    )
}

impl FlightSql {
    fn tenants(&self, request: &Request<impl Sync>) -> Result<Vec<ScopedTenant>, Status> {
        let header = request.metadata().get("x-scope-orgid").map(|v| v.to_str()).transpose();
        let header = header.map_err(|_| Status::invalid_argument("x-scope-orgid is not text"))?;
        let tenants = (self.tenants)(header).map_err(Status::unauthenticated)?;
        let is_partial =
            partial::is_requested(request.metadata().as_ref()).map_err(|e| Status::invalid_argument(e.0))?;
        let tenants = if is_partial { Gaps::allow(&tenants) } else { tenants };
        Ok(request
            .extensions()
            .get::<Identity>()
            .map(|identity| identity.with_admin(&tenants))
            .unwrap_or(tenants))
    }

    async fn schema_of(&self, request: &Request<impl Sync>, sql: &str) -> Result<Arc<Schema>, Status> {
        let tenants = self.tenants(request)?;
        check_dialect(request)?;
        audit::note_parameter("query", sql);
        Ok(Arc::new(plain(&self.querier.sql_plan(&tenants, sql).await.map_err(status)?.schema())))
    }

    async fn info_of(
        &self,
        request: &Request<FlightDescriptor>,
        sql: &str,
    ) -> Result<Response<FlightInfo>, Status> {
        let schema = self.schema_of(request, sql).await?;
        let ticket = TicketStatementQuery { statement_handle: sql.as_bytes().to_vec().into() };
        self.flight_info(&schema, ticket.as_any(), request.get_ref())
    }

    fn flight_info(
        &self,
        schema: &Schema,
        ticket: Any,
        descriptor: &FlightDescriptor,
    ) -> Result<Response<FlightInfo>, Status> {
        let endpoint = FlightEndpoint::new().with_ticket(Ticket::new(ticket.encode_to_vec()));
        let info = FlightInfo::new()
            .try_with_schema(schema)
            .map_err(internal)?
            .with_endpoint(endpoint)
            .with_descriptor(descriptor.clone());
        Ok(Response::new(info))
    }

    async fn rows(&self, request: &Request<impl Sync>, sql: &str) -> Result<Response<DataStream>, Status> {
        let tenants = self.tenants(request)?;
        audit::note_parameter("query", sql);
        check_dialect(request)?;
        let mut stream = self.querier.sql_stream(&tenants, sql);
        let (schema, _) = stream.start().await.map_err(status)?;
        let warnings = stream.warnings();
        // Rows stay charged until the encoder takes the next ones. An error ends the call with its status.
        let batches = futures::stream::try_unfold((stream, None), |(mut stream, _)| async move {
            let Some(rows) = stream.rows().await.map_err(status)? else { return Ok(None) };
            Ok(Some((compacted(&rows.batch)?, (stream, Some(rows.charge)))))
        });
        Ok(marked(Self::encode(schema, batches), &tenants, &warnings))
    }

    fn encode(
        schema: Arc<Schema>,
        stream: impl Stream<Item = Result<arrow_array::RecordBatch, FlightError>> + Send + 'static,
    ) -> Response<DataStream> {
        let data = FlightDataEncoderBuilder::new().with_schema(schema).build(stream).map_err(Status::from);
        Response::new(data.boxed())
    }

    fn one(
        batch: Result<arrow_array::RecordBatch, impl std::fmt::Display>,
    ) -> Result<Response<DataStream>, Status> {
        let batch = batch.map_err(internal)?;
        Ok(Self::encode(batch.schema(), futures::stream::iter([Ok(batch)])))
    }
}

const CATALOG: &str = "sextant";
const DB_SCHEMA: &str = "public";

#[tonic::async_trait]
impl FlightSqlService for FlightSql {
    type FlightService = FlightSql;

    async fn do_handshake(
        &self,
        request: Request<Streaming<HandshakeRequest>>,
    ) -> Result<Response<Pin<Box<dyn Stream<Item = Result<HandshakeResponse, Status>> + Send>>>, Status> {
        let reply = HandshakeResponse { protocol_version: 0, payload: bytes::Bytes::new() };
        let mut response = Response::new(futures::stream::once(async { Ok(reply) }).boxed());
        // Clients send this with their further calls, so each call is authenticated by itself, on any querier.
        let sent = request.metadata().get("authorization").and_then(|value| value.to_str().ok());
        if let Some(bearer) = sent.and_then(|sent| sextant_security::as_bearer(sent).parse().ok()) {
            response.metadata_mut().insert("authorization", bearer);
        }
        Ok(response)
    }

    async fn get_flight_info_statement(
        &self,
        query: CommandStatementQuery,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        self.info_of(&request, &query.query).await
    }

    async fn get_flight_info_prepared_statement(
        &self,
        query: CommandPreparedStatementQuery,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        let sql = statement_of(&query.prepared_statement_handle)?;
        self.info_of(&request, &sql).await
    }

    async fn do_get_statement(
        &self,
        ticket: TicketStatementQuery,
        request: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        let sql = statement_of(&ticket.statement_handle)?;
        self.rows(&request, &sql).await
    }

    async fn do_get_prepared_statement(
        &self,
        query: CommandPreparedStatementQuery,
        request: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        let sql = statement_of(&query.prepared_statement_handle)?;
        self.rows(&request, &sql).await
    }

    async fn do_action_create_prepared_statement(
        &self,
        query: ActionCreatePreparedStatementRequest,
        request: Request<Action>,
    ) -> Result<ActionCreatePreparedStatementResult, Status> {
        let schema = self.schema_of(&request, &query.query).await?;
        Ok(ActionCreatePreparedStatementResult {
            prepared_statement_handle: query.query.into_bytes().into(),
            dataset_schema: schema_bytes(&schema)?,
            parameter_schema: schema_bytes(&Schema::empty())?,
        })
    }

    async fn do_action_close_prepared_statement(
        &self,
        _: ActionClosePreparedStatementRequest,
        _: Request<Action>,
    ) -> Result<(), Status> {
        Ok(())
    }

    async fn do_put_prepared_statement_query(
        &self,
        _: CommandPreparedStatementQuery,
        _: Request<PeekableFlightDataStream>,
    ) -> Result<arrow_flight::sql::DoPutPreparedStatementResult, Status> {
        Err(Status::unimplemented("statements with parameters are not supported"))
    }

    async fn get_flight_info_catalogs(
        &self,
        query: CommandGetCatalogs,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        let schema = query.into_builder().schema();
        self.flight_info(&schema, query.as_any(), request.get_ref())
    }

    async fn do_get_catalogs(
        &self,
        query: CommandGetCatalogs,
        _: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        let mut builder = query.into_builder();
        builder.append(CATALOG);
        Self::one(builder.build())
    }

    async fn get_flight_info_schemas(
        &self,
        query: CommandGetDbSchemas,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        let schema = query.clone().into_builder().schema();
        self.flight_info(&schema, query.as_any(), request.get_ref())
    }

    async fn do_get_schemas(
        &self,
        query: CommandGetDbSchemas,
        _: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        let mut builder = query.into_builder();
        builder.append(CATALOG, DB_SCHEMA);
        Self::one(builder.build())
    }

    async fn get_flight_info_tables(
        &self,
        query: CommandGetTables,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        let schema = query.clone().into_builder().schema();
        self.flight_info(&schema, query.as_any(), request.get_ref())
    }

    async fn do_get_tables(
        &self,
        query: CommandGetTables,
        request: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        let tenants = self.tenants(&request)?;
        let mut builder = query.clone().into_builder();
        for table in sextant_querier_engine::sql::tables_of(&tenants) {
            // Finding a table's label columns opens its blocks.
            let mut listed = query.clone().into_builder();
            listed.append(CATALOG, DB_SCHEMA, table, "TABLE", &Schema::empty()).map_err(internal)?;
            let schema = match query.include_schema && listed.build().map_err(internal)?.num_rows() > 0 {
                true => self.schema_of(&request, &format!("select * from {table}")).await?,
                false => Arc::new(Schema::empty()),
            };
            builder.append(CATALOG, DB_SCHEMA, table, "TABLE", &schema).map_err(internal)?;
        }
        Ok(marked(Self::one(builder.build())?, &tenants, &[]))
    }

    async fn get_flight_info_table_types(
        &self,
        query: CommandGetTableTypes,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        let schema = query.into_builder().schema();
        self.flight_info(&schema, query.as_any(), request.get_ref())
    }

    async fn do_get_table_types(
        &self,
        query: CommandGetTableTypes,
        _: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        let mut builder = query.into_builder();
        builder.append("TABLE");
        Self::one(builder.build())
    }

    async fn get_flight_info_sql_info(
        &self,
        query: CommandGetSqlInfo,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        let schema = query.clone().into_builder(&self.info).schema();
        self.flight_info(&schema, query.as_any(), request.get_ref())
    }

    async fn do_get_sql_info(
        &self,
        query: CommandGetSqlInfo,
        _: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        Self::one(query.into_builder(&self.info).build())
    }

    async fn register_sql_info(&self, _: i32, _: &SqlInfo) {}
}

fn check_dialect(request: &Request<impl Sync>) -> Result<(), Status> {
    crate::dialect::check(None, request.metadata().as_ref()).map_err(status)
}
