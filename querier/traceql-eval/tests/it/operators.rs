//! Runs the operators on batches in memory, with the pushdowns that the engine relies on.

use std::{cmp::Reverse, collections::BTreeMap};

use arrow_array::{BooleanArray, RecordBatch};
use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};
use sextant_tables::{Column, Filter, Selection, filter_rows, new_batch, spans};
use sextant_testkit_fixtures::traceql::{
    data::to_otlp,
    naive::Trace,
    property::{ALWAYS, Check, Evaluator, seed},
    random,
};
use sextant_traceql::{Expr, FieldExpr, Pipeline, Scope, parse_field};
use sextant_traceql_eval::{
    Aggregation, Aggregator, Condition, Grid, Inputs, Requirement, Search, Spans, TracePipeline, Traces,
    aggregations, combine,
    reader::{FoundTrace, MetricsRequest, SearchRequest, Series, TagValue, TimeRange, TraceError},
    span_filter, trace_ids,
};

struct Batches(Vec<RecordBatch>);

impl Batches {
    fn new(rng: &mut StdRng, traces: &[Trace]) -> Self {
        let mut all = Vec::from_iter(traces.iter().flat_map(|trace| trace.0.clone()));
        all.shuffle(rng);
        let batch = |part| spans::from_otlp(&to_otlp(part).resource_spans).unwrap().batch;
        Self(all.chunks(200).map(batch).collect())
    }

    fn scan(&self, inputs: &Inputs, filter: &FieldExpr, time: TimeRange) -> Vec<RecordBatch> {
        let (table, mut tested) = (spans::table(), Inputs::of_traces());
        let condition = Condition::compile(filter, &mut tested);
        let mut filters =
            Selection { time, keys: trace_ids(filter), after_position: 0 }.filters(table, &ALWAYS);
        filters.push(Filter::new(tested.columns().into(), move |arrays| {
            condition.mask(&Spans::new(arrays, arrays[0].len()))
        }));
        let read = |batch: &RecordBatch| {
            let kept = filter_rows(&filters, |column| column.read(batch)).unwrap();
            let arrays = inputs.columns().iter().map(|c| c.read_where(batch, kept.as_ref()).unwrap());
            let rows = kept.as_ref().map_or(batch.num_rows(), BooleanArray::true_count);
            new_batch(&Column::schema(table, inputs.columns()), arrays.collect(), rows).unwrap()
        };
        self.0.iter().map(read).collect()
    }

    /// The first batch arrives twice, as after a retry.
    fn traces(&self, inputs: &Inputs) -> Traces {
        let batches = self.scan(inputs, &FieldExpr::TRUE, ALWAYS);
        Traces::new(&[&batches, &batches[..1]].concat()).unwrap()
    }

    fn aggregate(&self, pipeline: &Pipeline, aggregation: &Aggregation, range: TimeRange) -> Aggregator {
        let aggregation = &Aggregation::decode(&aggregation.encode()).unwrap();
        let mut inputs = Inputs::of_traces();
        let mut total = Aggregator::new(aggregation, &mut inputs);
        let of_traces = match span_filter(pipeline).filter(|_| !aggregation.needs_traces()) {
            Some(filter) => {
                for batch in self.scan(&inputs, &filter, range.clone()) {
                    let mut part = Aggregator::new(aggregation, &mut inputs);
                    part.add_batch(&Spans::new(batch.columns(), batch.num_rows())).unwrap();
                    total.merge(&part.state()).unwrap();
                }
                Aggregator::of_roots(aggregation, &mut inputs)
            }
            None => Some(Aggregator::new(aggregation, &mut inputs)),
        };
        if let Some(mut part) = of_traces {
            let pipeline = TracePipeline::compile(pipeline, &mut inputs);
            for trace in self.traces(&inputs).iter() {
                part.add_spans(&trace, &pipeline.spans(&trace).unwrap(), &range).unwrap();
            }
            total.merge(&part.state()).unwrap();
        }
        total
    }
}

impl Evaluator for Batches {
    async fn find(&self, request: SearchRequest) -> Result<Vec<FoundTrace>, TraceError> {
        let SearchRequest { query, range, limit, spans_per_spanset } = request;
        let Expr::Search(pipeline) = &query.expr else { unreachable!() };
        let (needed, mut inputs, mut counts) =
            (Requirement::of(pipeline), Inputs::of_traces(), BTreeMap::new());
        for (index, condition) in needed.conditions.iter().enumerate() {
            for (id, ..) in Traces::new(&self.scan(&inputs, condition, ALWAYS)).unwrap().places() {
                counts.entry(id).or_insert_with(|| vec![0; needed.conditions.len()])[index] += 1;
            }
        }
        counts.retain(|_, counts| needed.is_met(counts));
        let search = Search::compile(&query, pipeline, spans_per_spanset, &mut inputs);
        let mut found =
            Vec::from_iter(self.traces(&inputs).iter().filter_map(|t| search.evaluate(&t).unwrap()));
        assert!(found.iter().all(|trace| counts.contains_key(&trace.id)), "{needed:?} prunes a match");
        found.retain(|t| t.start_ns <= *range.end() && t.start_ns + t.duration_ns >= *range.start());
        found.sort_by_key(|trace| Reverse(trace.start_ns));
        found.truncate(limit);
        Ok(found)
    }

    async fn measure(&self, request: MetricsRequest) -> Result<Vec<Series>, TraceError> {
        let (grid, exemplars) =
            (Grid::new(&request.range, request.step, 100).unwrap(), request.exemplars > 0);
        let series = |input, aggregation| self.aggregate(input, &aggregation, grid.range()).into_series();
        Ok(match &request.query.expr {
            Expr::Search(_) => unreachable!(),
            Expr::Compare(q) => series(&q.input, Aggregation::Compare { query: (**q).clone(), grid }),
            Expr::Metrics(expr) => {
                let all = aggregations(expr).into_iter();
                let all =
                    all.map(|q| series(&q.input, Aggregation::Metrics { query: q.clone(), grid, exemplars }));
                combine(expr, all.collect(), request.exemplars)
            }
        })
    }
}

#[test]
fn random_queries_agree_with_the_naive_evaluator() {
    for seed in seed()..seed() + 3 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let traces = &random::traces(rng, 90);
        let check = Check { evaluator: &Batches::new(rng, traces), traces };
        let differences = futures::executor::block_on(check.all(rng));
        assert!(differences.is_empty(), "seed {seed}:\n{}", differences.join("\n"));
    }
}

#[test]
fn tag_names_and_values_are_distinct_and_sorted() {
    let rng = &mut StdRng::seed_from_u64(1);
    let traces = random::traces(rng, 90);
    let (batches, all) = (Batches::new(rng, &traces), Pipeline::of_filter(FieldExpr::TRUE));
    let of = |aggregation| batches.aggregate(&all, &aggregation, ALWAYS);
    let names = of(Aggregation::Names(vec![Scope::Resource, Scope::Link])).into_names();
    assert_eq!(names[&Scope::Resource], ["both", "k8s.pod.name", "replicas", "service.name"]);
    assert_eq!(names[&Scope::Link], ["n", "word"]);
    let values = |field| of(Aggregation::Values(parse_field(field).unwrap())).into_values();
    assert_eq!(values("event.n"), [-2, 0, 1, 2, 3].map(TagValue::Int));
    assert_eq!(values("span.words"), ["a", "ab", "b", "é"].map(|word| TagValue::String(word.into())));
}
