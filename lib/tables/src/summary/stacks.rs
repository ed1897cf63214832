//! The sums of a tree of stacks, by type and service. They stand for all rows of the row groups that share the tree.
//!
//! It has a row for each *member*, which is a type with a set of labels. The first member of a type and service has their sums.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, Int32Array, Int64Array, ListArray, RecordBatch, TimestampNanosecondArray, UInt32Array,
    cast::AsArray,
    types::{Int32Type, Int64Type, TimestampNanosecondType},
};
use arrow_buffer::OffsetBuffer;
use arrow_schema::Field;
use arrow_select::{concat::concat_batches, take::take_record_batch};
use hashbrown::{HashMap, HashSet};

use super::{SummaryScan, invalid, profiles::SAMPLES_MIN};
use crate::{Column, Result, Stacks, compacted, profiles::column::*, row_hashes};

/// The columns of a member.
const KEYS: [usize; 8] = [PROFILE_TYPE, SERVICE_NAME, CLUSTER, NAMESPACE, POD, CONTAINER, NODE, LABELS];
/// The columns that a reader gets.
const SUMMED: [usize; 5] = [VALUE, TIME, DURATION, PERIOD, STACK];
/// Labels that differ in each sample must not fill the writer's memory.
const MEMBERS_MAX: usize = 1 << 16;

/// The row of the first member of the same type and service.
const LEADER: &str = "leader";
/// The first row group that has their samples.
const GROUP: &str = "row_group";
const START: &str = "start";
const END: &str = "end";
const PERIOD_MAX: &str = "period";
/// The difference of each stack's number from the one before.
const STEPS: &str = "steps";
const VALUES: &str = "values";

struct Sum {
    leader: i64,
    group: i64,
    start: i64,
    end: i64,
    period: i64,
    by_stack: HashMap<i32, i64>,
}

/// Builds the sums of a tree.
#[derive(Default)]
pub struct StackSums {
    members: Vec<RecordBatch>,
    known: HashSet<u128>,
    /// The hash of each member's type and service.
    services: Vec<u128>,
    sums: HashMap<u128, Sum>,
    samples: usize,
}

impl StackSums {
    /// Adds stored rows of a row group, with the numbers of their stacks.
    pub fn add(&mut self, batch: &RecordBatch, stacks: &[i32], group: usize) -> Result<()> {
        if self.known.len() > MEMBERS_MAX {
            return Ok(());
        }
        let numbers = |column: usize| batch.column(column).as_primitive::<Int64Type>().values();
        let (values, durations, periods) = (numbers(VALUE), numbers(DURATION), numbers(PERIOD));
        let times = batch.column(TIME).as_primitive::<TimestampNanosecondType>().values();
        let (members, services) = (row_hashes(batch, &KEYS)?, row_hashes(batch, &KEYS[..2])?);
        let (mut firsts, mut first) = (Vec::new(), 0);
        for alike in members.chunk_by(|a, b| a == b) {
            let sum = self.sums.entry(services[first]).or_insert_with(|| Sum {
                leader: self.services.len() as i64,
                group: group as i64,
                start: i64::MAX,
                end: i64::MIN,
                period: i64::MIN,
                by_stack: HashMap::new(),
            });
            if self.known.insert(alike[0]) {
                firsts.push(first as u32);
                self.services.push(services[first]);
            }
            for row in first..first + alike.len() {
                let value = sum.by_stack.entry(stacks[row]).or_default();
                *value = value.saturating_add(values[row]);
                sum.start = sum.start.min(times[row]);
                sum.end = sum.end.max(times[row].saturating_add(durations[row]));
                sum.period = sum.period.max(periods[row]);
            }
            first += alike.len();
        }
        if !firsts.is_empty() {
            let members = take_record_batch(&batch.project(&KEYS)?, &UInt32Array::from(firsts))?;
            self.members.push(compacted(&members)?);
        }
        self.samples += batch.num_rows();
        Ok(())
    }

    /// `None` if it would have too many members.
    pub fn finish(self) -> Result<Option<RecordBatch>> {
        let count = self.services.len();
        let Some(first) =
            self.members.first().filter(|_| count <= MEMBERS_MAX.min(self.samples / SAMPLES_MIN))
        else {
            return Ok(None);
        };
        let members = concat_batches(first.schema_ref(), &self.members)?;
        let sums = Vec::from_iter(self.services.iter().map(|service| &self.sums[service]));
        let (mut steps, mut values, mut lengths) = (Vec::new(), Vec::new(), Vec::new());
        for (row, sum) in (0..).zip(&sums) {
            let mut own =
                Vec::from_iter(sum.by_stack.iter().take(if row == sum.leader { usize::MAX } else { 0 }));
            own.sort_unstable();
            steps.extend(
                own.iter().scan(0, |last, (stack, _)| Some(**stack - std::mem::replace(last, **stack))),
            );
            values.extend(own.iter().map(|(_, value)| **value));
            lengths.push(own.len());
        }
        let ends = OffsetBuffer::from_lengths(lengths);
        let list = |items: ArrayRef| {
            let item = Arc::new(Field::new_list_field(items.data_type().clone(), false));
            ListArray::try_new(item, ends.clone(), items, None).map(|list| Arc::new(list) as ArrayRef)
        };
        let numbers =
            |of: fn(&Sum) -> i64| Arc::new(Int64Array::from_iter_values(sums.iter().map(|sum| of(sum)))) as _;
        let own = [
            (LEADER, numbers(|sum| sum.leader)),
            (GROUP, numbers(|sum| sum.group)),
            (START, numbers(|sum| sum.start)),
            (END, numbers(|sum| sum.end)),
            (PERIOD_MAX, numbers(|sum| sum.period)),
            (STEPS, list(Arc::new(Int32Array::from(steps)))?),
            (VALUES, list(Arc::new(Int64Array::from(values)))?),
        ];
        let names = members.schema_ref().fields().iter().map(|field| field.name().as_str());
        RecordBatch::try_from_iter(names.zip(members.columns().iter().cloned()).chain(own)).map(Some)
    }
}

pub(super) fn covers(scan: &SummaryScan) -> bool {
    scan.columns == SUMMED.map(Column::Stored) && scan.tested().all(|column| KEYS.contains(&column.index()))
}

/// The rows that stand for the types and services that begin in a row group. `None` if a scan selects only a part of any in the tree.
pub(super) fn read(
    scan: &SummaryScan,
    sums: &RecordBatch,
    (group, tree): (usize, &Stacks),
) -> Result<Option<RecordBatch>> {
    let numbers = |rows: &RecordBatch, name: &str| {
        let column = rows.column_by_name(name).and_then(|column| column.as_primitive_opt::<Int64Type>());
        column.map(|column| column.values().clone()).ok_or_else(|| invalid(name))
    };
    let passing = scan.passing(sums, &scan.filters)?;
    let leaders = numbers(&passing, LEADER)?;
    let chosen: HashSet<i64> = leaders.iter().copied().collect();
    if numbers(sums, LEADER)?.iter().filter(|leader| chosen.contains(*leader)).count() != leaders.len() {
        return Ok(None);
    }
    let list = |name: &str| {
        passing
            .column_by_name(name)
            .and_then(|column| column.as_list_opt::<i32>())
            .ok_or_else(|| invalid(name))
    };
    let [groups, starts, ends, periods] = [GROUP, START, END, PERIOD_MAX].map(|name| numbers(&passing, name));
    let (groups, starts, ends, periods) = (groups?, starts?, ends?, periods?);
    let (mut stacks, mut values) = (Vec::<i32>::new(), Vec::<i64>::new());
    let (mut start, mut end, mut period) = (i64::MAX, i64::MIN, i64::MIN);
    for row in (0..passing.num_rows()).filter(|&row| groups[row] == group as i64) {
        let (steps, own) = (list(STEPS)?.value(row), list(VALUES)?.value(row));
        let steps = steps.as_primitive_opt::<Int32Type>().ok_or_else(|| invalid(STEPS))?.values().iter();
        stacks.extend(steps.scan(0, |stack: &mut i32, step| {
            *stack = stack.wrapping_add(*step);
            Some(*stack)
        }));
        values
            .extend_from_slice(own.as_primitive_opt::<Int64Type>().ok_or_else(|| invalid(VALUES))?.values());
        (start, end, period) = (start.min(starts[row]), end.max(ends[row]), period.max(periods[row]));
    }
    let same = |number: i64| Arc::new(Int64Array::from_value(number, stacks.len())) as ArrayRef;
    let columns = [
        Arc::new(Int64Array::from(values)) as ArrayRef,
        Arc::new(TimestampNanosecondArray::from_value(start, stacks.len())),
        same(end.saturating_sub(start)),
        same(period),
        tree.column(stacks.into())?,
    ];
    let names = SUMMED.map(|column| scan.table.stored.field(column).name());
    RecordBatch::try_from_iter(names.into_iter().zip(columns)).map(Some)
}
