//! Runs the tasks of a fragment whose results are messages, and returns those in slice order.

use std::{fmt, sync::Arc};

use arrow_schema::SchemaRef;
use datafusion::execution::TaskContext;
use datafusion_distributed::NetworkCoalesceExec;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use sextant_promql_eval::{MemoryCharge, QueryMemory};

use super::{
    Part, charged_answer_of, distributed,
    fragment::{FragmentExec, Task},
    report::{parts, row, schema},
    unexpected,
};
use crate::{
    engine::Engine,
    error::QueryError,
    operator::{Batches, Inputs, StreamExec, StreamOperator},
};

pub(crate) async fn in_slice_order(
    engine: &Engine,
    task: Arc<dyn Task>,
    memory: &QueryMemory,
) -> Result<BoxStream<'static, Result<Vec<u8>, QueryError>>, QueryError> {
    let slices = task.slices();
    let tasks = NetworkCoalesceExec::try_new(Arc::new(FragmentExec::new(task)), slices, 1)?;
    let gather = InSliceOrder { slices, received: Arc::new(memory.charge()) };
    let shared = distributed(engine, StreamExec::plan(Arc::new(gather), vec![Arc::new(tasks)])).await?;
    let batches = shared.plan.execute(0, shared.context.clone()).map_err(QueryError::of_network)?;
    let message = |part| if let Part::Block(bytes) = part { Ok(bytes) } else { Err(unexpected()) };
    let messages = batches.map(move |batch| {
        let _held = &shared;
        parts(&batch.map_err(QueryError::of_network)?).map(|parts| stream::iter(parts).map(message))
    });
    Ok(messages.try_flatten().boxed())
}

/// Runs all tasks at once, and returns their results one after the other.
struct InSliceOrder {
    slices: usize,
    received: Arc<MemoryCharge>,
}

impl StreamOperator for InSliceOrder {
    fn name(&self) -> &'static str {
        "OrderedGatherExec"
    }

    fn schema(&self) -> SchemaRef {
        schema()
    }

    fn run(self: Arc<Self>, _: usize, inputs: Inputs, context: Arc<TaskContext>) -> Batches {
        let slices = self.slices;
        let answer = move |slice| {
            let (tasks, received) =
                (inputs.first().map(|t| t.execute(slice, context.clone())), self.received.clone());
            async move {
                let answer = tasks.ok_or_else(unexpected)?.map_err(QueryError::of_network)?;
                let done = charged_answer_of(answer, &received).await?;
                Ok::<_, QueryError>(stream::iter(done.results).map(row))
            }
        };
        stream::iter(0..slices).map(answer).buffered(slices).try_flatten().boxed()
    }
}

impl fmt::Display for InSliceOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "slices={}", self.slices)
    }
}
