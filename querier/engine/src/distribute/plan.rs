//! The coordinator: chooses the fragments to distribute, slices them, and builds the distributed plan.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::{
    catalog::Session,
    common::DFSchema,
    datasource::source::DataSourceExec,
    error::{DataFusionError, Result},
    execution::{
        SessionStateBuilder, TaskContext,
        context::{QueryPlanner, SessionContext},
    },
    logical_expr::{EmptyRelation, LogicalPlan},
    physical_plan::{ExecutionPlan, empty::EmptyExec, placeholder_row::PlaceholderRowExec},
    prelude::SessionConfig,
};
use datafusion_distributed::{
    ChannelResolver, DesiredTaskCountEventResponse, DistributedExt, DistributedLeafExec, NetworkBoundaryExt,
    RouteTasksEvent, RouteTasksEventResponse, ScaleUpLeafNodeEvent, ScaleUpLeafNodeEventResponse,
    SessionStateBuilderExt, WorkerChannel, WorkerResolver, grpc,
};
use url::Url;

use super::{Runner, fragment::FragmentExec};
use crate::{
    engine::{Engine, Peers},
    error::QueryError,
    session::Budget,
    team_pool::TeamId,
};

/// Tell the workers of a SQL statement its memory limit, its number of function calls and its batch size.
pub(crate) const BUDGET_HEADERS: [&str; 3] = ["x-sextant-memory", "x-sextant-calls", "x-sextant-batch-rows"];
/// The team whose share of the workers' memory it takes.
pub(crate) const TEAM_HEADER: &str = "x-sextant-team";
/// Some functions depend on the session's time zone.
pub(crate) const TIME_ZONE_HEADER: &str = "x-sextant-time-zone";

/// Bytes buffered per connection to a worker.
const CONNECTION_BUFFER_BYTES: usize = 16 << 20;

/// A distributed plan and its execution context.
pub struct DistributedPlan {
    /// Its single partition returns the result.
    pub plan: Arc<dyn ExecutionPlan>,
    /// The session.
    pub context: Arc<TaskContext>,
}

/// Prepares a plan that has network operators for execution.
pub(crate) async fn distributed(
    engine: &Engine,
    plan: Arc<dyn ExecutionPlan>,
) -> Result<DistributedPlan, QueryError> {
    let Some(peers) = engine.peers() else {
        return Err(QueryError::Internal("no other querier is known".to_owned()));
    };
    engine.metrics().share();
    let config = distributed_config(SessionConfig::new(), engine, &peers)?;
    let state = SessionStateBuilder::new()
        .with_config(config)
        .with_query_planner(Arc::new(Planned(plan)))
        .with_distributed_planner()
        .build();
    let nothing = LogicalPlan::EmptyRelation(EmptyRelation {
        produce_one_row: false,
        schema: Arc::new(DFSchema::empty()),
    });
    let plan = state.query_planner().create_physical_plan(&nothing, &state).await?;
    Ok(DistributedPlan { plan, context: SessionContext::new_with_state(state).task_ctx() })
}

/// Enables distribution of a session's heavy scans, if there are other queriers. `scans` adds the handlers that divide them.
pub(crate) fn with_workers_for_scans(
    engine: &Engine,
    mut builder: SessionStateBuilder,
    budget: &Budget,
    team: Option<TeamId>,
    scans: fn(SessionConfig) -> SessionConfig,
) -> Result<SessionStateBuilder, QueryError> {
    let Some(peers) = engine.others() else { return Ok(builder) };
    let config = std::mem::take(builder.config()).unwrap_or_default();
    let values = [budget.memory.limit(), budget.calls, config.batch_size()].map(http::HeaderValue::from);
    let mut headers: http::HeaderMap =
        BUDGET_HEADERS.map(http::HeaderName::from_static).into_iter().zip(values).collect();
    if let Some(TeamId(team)) = team {
        headers.insert(TEAM_HEADER, team.into());
    }
    if let Some(Ok(zone)) = config.options().execution.time_zone.as_deref().map(http::HeaderValue::from_str) {
        headers.insert(TIME_ZONE_HEADER, zone);
    }
    let config = distributed_config(config, engine, &peers)?.with_distributed_passthrough_headers(headers)?;
    Ok(builder.with_config(scans(config)).with_distributed_planner())
}

/// What the scans of a session need to distribute themselves.
pub struct Sharing {
    pub engine: Engine,
    pub peers: Arc<Peers>,
}

impl Sharing {
    /// `None` if the session runs on one querier.
    pub fn of(config: &SessionConfig) -> Option<Self> {
        let engine = Runner::engine_of(config).ok()?;
        Some(Self { peers: engine.peers()?, engine })
    }

    pub(crate) fn task_count(&self, is_heavy: bool) -> DesiredTaskCountEventResponse {
        match is_heavy {
            true => DesiredTaskCountEventResponse::desired(self.peers.slices()),
            false => DesiredTaskCountEventResponse::maximum(1),
        }
    }
}

/// Replaces a scan by one variant for each task of its stage.
pub(crate) fn leaf_of_tasks(
    event: &ScaleUpLeafNodeEvent<'_>,
    variant: impl Fn(usize) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<ScaleUpLeafNodeEventResponse> {
    let variants = (0..event.task_count).map(variant).collect::<Result<Vec<_>>>()?;
    Ok(ScaleUpLeafNodeEventResponse::new(Arc::new(DistributedLeafExec::try_new(
        event.plan.clone(),
        variants,
    )?)))
}

/// Configures a session for distributed plans.
fn distributed_config(
    config: SessionConfig,
    engine: &Engine,
    peers: &Arc<Peers>,
) -> Result<SessionConfig, QueryError> {
    let addresses = Addresses(peers.clone());
    let own = url(&peers.workers.own)?;
    let mut config = config
        .with_distributed_worker_resolver(addresses.clone())
        .with_distributed_channel_resolver(addresses.clone())
        .with_distributed_route_tasks_handler(move |event: RouteTasksEvent<'_>| Some(addresses.route(&event)))
        .with_distributed_worker_connection_buffer_budget_bytes(CONNECTION_BUFFER_BYTES)?
        .with_distributed_compression(None)?;
    config.set_extension(Arc::new(Runner::new(engine)));
    Ok((peers.set_up)(config, engine, own))
}

/// Hands an existing physical plan to the distributed planner.
#[derive(Debug)]
struct Planned(Arc<dyn ExecutionPlan>);

#[async_trait]
impl QueryPlanner for Planned {
    async fn create_physical_plan(&self, _: &LogicalPlan, _: &dyn Session) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.0.clone())
    }
}

fn url(address: &str) -> Result<Url> {
    Url::parse(&format!("http://{address}"))
        .map_err(|e| QueryError::Worker(format!("invalid querier address {address:?}: {e}")).into())
}

/// Resolves workers and channels for `datafusion-distributed`.
#[derive(Clone)]
pub struct Addresses(pub Arc<Peers>);

impl Addresses {
    /// A slice goes to the same querier as long as the set of queriers is unchanged.
    fn route(&self, stage: &RouteTasksEvent<'_>) -> Result<RouteTasksEventResponse> {
        let is_own = stage.task_count == 1 || !is_portable(stage.plan);
        let urls = if is_own { vec![url(&self.0.workers.own)?] } else { self.get_urls()? };
        Ok(RouteTasksEventResponse::new(urls.iter().cycle().take(stage.task_count).cloned().collect()))
    }
}

impl WorkerResolver for Addresses {
    fn get_urls(&self) -> Result<Vec<Url>> {
        self.0.addresses().iter().map(|a| url(a)).collect()
    }
}

#[async_trait]
impl ChannelResolver for Addresses {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>, DataFusionError> {
        let address =
            format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or(80));
        let channel = self.0.channel(&address).map_err(QueryError::Worker)?;
        Ok(grpc::create_worker_client(grpc::BoxCloneSyncChannel::new(channel)))
    }
}

/// Whether other queriers can run a stage. Table functions such as `traceql()` are bound to the coordinator.
fn is_portable(stage: &Arc<dyn ExecutionPlan>) -> bool {
    if stage.is_network_boundary() {
        return true;
    }
    match &stage.children()[..] {
        [] => {
            stage.is::<DistributedLeafExec>()
                || stage.is::<FragmentExec>()
                || stage.is::<DataSourceExec>()
                || stage.is::<EmptyExec>()
                || stage.is::<PlaceholderRowExec>()
        }
        inputs => inputs.iter().copied().all(is_portable),
    }
}
