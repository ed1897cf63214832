//! The first phase of an aggregation whose keys are all labels. DataFusion merges its partial results, and spills them if it must.

use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::DataType;
use datafusion::{
    common::{Result, cast::as_boolean_array},
    execution::{
        SendableRecordBatchStream, TaskContext,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    logical_expr::{EmitTo, GroupsAccumulator},
    physical_expr::PhysicalExprRef,
    physical_plan::{
        ExecutionPlan, InputOrderMode,
        aggregates::{AggregateExec, AggregateMode},
        metrics::Time,
    },
};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};

use crate::sql::groups::Groups;

/// A partial result is emitted at this many groups, which leaves the memory to the phase that can spill.
const GROUPS_MAX: usize = 1 << 16;

pub(super) fn is_by_labels(aggregate: &AggregateExec) -> bool {
    let (keys, schema) = (aggregate.group_expr(), aggregate.input().schema());
    let is_label = |key: &PhysicalExprRef| matches!(key.data_type(&schema), Ok(DataType::Dictionary(..)));
    matches!(aggregate.mode(), AggregateMode::Partial | AggregateMode::Single)
        && keys.is_single()
        && !keys.is_empty()
        && keys.input_exprs().iter().all(is_label)
        && aggregate.aggr_expr().iter().all(|f| f.groups_accumulator_supported() && f.order_bys().is_empty())
        && aggregate.limit_options().is_none()
        && *aggregate.input_order_mode() == InputOrderMode::Linear
}

pub(super) fn run(
    aggregate: Arc<AggregateExec>,
    partition: usize,
    context: Arc<TaskContext>,
    clock: Time,
) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    let (keys, functions, input) = (aggregate.group_expr(), aggregate.aggr_expr(), aggregate.input());
    if *aggregate.mode() == AggregateMode::Single {
        let phase = |mode, keys, filters, input| {
            AggregateExec::try_new(mode, keys, functions.to_vec(), filters, input, aggregate.input_schema())
        };
        let first =
            phase(AggregateMode::Partial, keys.clone(), aggregate.filter_expr().to_vec(), input.clone())?;
        let first = super::replace(Arc::new(first));
        let last = phase(AggregateMode::Final, keys.as_final(), vec![None; functions.len()], first)?;
        return Ok(last.execute(partition, context)?.boxed());
    }
    let batch_rows = context.session_config().batch_size();
    let memory = MemoryConsumer::new("LabelGroups").with_can_spill(true).register(context.memory_pool());
    let input = Some(input.execute(partition, context)?);
    let pieces = move |all: RecordBatch| {
        let starts = (0..all.num_rows()).step_by(batch_rows);
        stream::iter(starts.map(move |at| Ok(all.slice(at, batch_rows.min(all.num_rows() - at)))))
    };
    let results = stream::try_unfold(Partial { aggregate, input, memory, clock }, Partial::next);
    Ok(results.map_ok(pieces).try_flatten().boxed())
}

struct Partial {
    aggregate: Arc<AggregateExec>,
    /// `None` after its end.
    input: Option<SendableRecordBatchStream>,
    memory: MemoryReservation,
    clock: Time,
}

impl Partial {
    /// Aggregates batches until the input ends or the result is large.
    async fn next(mut self) -> Result<Option<(RecordBatch, Self)>> {
        let aggregate = self.aggregate.clone();
        let mut groups = Groups::new(aggregate.group_expr().group_schema(&aggregate.input().schema())?)?;
        let states = aggregate.aggr_expr().iter().map(|function| function.create_groups_accumulator());
        let mut states = states.collect::<Result<Vec<_>>>()?;
        self.memory.free();
        while let Some(input) = &mut self.input {
            let Some(batch) = input.try_next().await? else {
                self.input = None;
                break;
            };
            self.add(&batch, &mut groups, &mut states)?;
            let bytes = groups.values.size() + states.iter().map(|state| state.size()).sum::<usize>();
            let is_full = groups.values.len() >= GROUPS_MAX || self.memory.try_resize(bytes).is_err();
            if is_full && !groups.values.is_empty() {
                break;
            }
        }
        if groups.values.is_empty() {
            return Ok(None);
        }
        let mut columns = groups.values.emit(EmitTo::All)?;
        for state in &mut states {
            columns.extend(state.state(EmitTo::All)?);
        }
        Ok(Some((RecordBatch::try_new(aggregate.schema(), columns)?, self)))
    }

    fn add(
        &self,
        batch: &RecordBatch,
        groups: &mut Groups,
        states: &mut [Box<dyn GroupsAccumulator>],
    ) -> Result<()> {
        let (_timer, aggregate) = (self.clock.timer(), &self.aggregate);
        let value = |expr: &PhysicalExprRef| expr.evaluate(batch)?.into_array(batch.num_rows());
        let values = |exprs: Vec<PhysicalExprRef>| exprs.iter().map(value).collect::<Result<Vec<ArrayRef>>>();
        let rows = groups.of(&values(aggregate.group_expr().input_exprs())?)?;
        let functions = aggregate.aggr_expr().iter().zip(aggregate.filter_expr());
        for (state, (function, filter)) in states.iter_mut().zip(functions) {
            let filter = filter.as_ref().map(value).transpose()?;
            let filter = filter.as_deref().map(as_boolean_array).transpose()?;
            state.update_batch(&values(function.expressions())?, &rows, filter, groups.values.len())?;
        }
        Ok(())
    }
}
