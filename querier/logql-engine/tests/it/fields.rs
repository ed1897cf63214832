//! Field filters: blocks skip most lines without reading them, but never one that the pipeline would keep.

mod terms;

use std::sync::atomic::Ordering::Relaxed;

use sextant_logql::{Expr, parse_expr, parse_log_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogView};
use sextant_logql_eval::EvalOptions;
use sextant_logql_pipeline::{LabelUse, Pipeline, PipelineOptions};
use sextant_model::Labels;
use sextant_promql_eval::EvalContext;

use crate::{
    answers::Answers,
    memory::{Line, Place, view},
};

const SECOND: i64 = 1_000_000_000;

const SHAPES: [&str; 16] = [
    r#"{"time":"1970-01-01T00:00:07.123Z","a":"@","b":@,"msg":"got @ of @"}"#,
    r#"{"b":@,"a":@}"#,
    r#"{"in":{"a":"@"},"a":"@","a":"@"}"#,
    r#"{"a":{"b":@,"c":["@"]},"b":"@"}"#,
    r#"{"msg":"then a=@ came","b":17}"#,
    r#"["@"]"#,
    "ts=1970-01-01T00:00:07.123Z a=@ b=@",
    "ts=1970-01-01 00:00:07 b=\"@\" a=\"@\" a=@",
    "b=@\ta=@",
    "c=@ @ a=@@ b=@",
    r#"@ - - "GET /x/@ HTTP/1.1" "agent @" a=@"#,
    "I0101 00:00:07.123456 1 main.go:42] @ a=@",
    "failed b=@\n  at a=@",
    "@=@ b=@",
    "@ @",
    "",
];

const VALUES: [&str; 30] = [
    "0",
    "17",
    "017",
    "170",
    "-17",
    "1.5",
    "1.50",
    "17ms",
    "17x",
    "true",
    "null",
    "info",
    "a",
    "a=17",
    "x-y",
    "two words",
    "10.0.0.1",
    "10.0.0.17",
    "7c9d8f6b5",
    "/p/17",
    r"\/p\/17",
    r"\u0069nfo",
    r"1\u0037",
    r#"q\"r"#,
    "ü",
    r"\u00fc",
    "0af7651916cd43dd8448eb211c80319c",
    "0af76519-16cd-43dd-8448-eb211c80319c",
    "1970-01-01T00:00:09",
    "",
];

const PARSERS: [&str; 13] = [
    "",
    "| json",
    "| json a, b",
    r#"| json a="in.a", b="a.b""#,
    "| logfmt",
    "| logfmt --strict",
    "| logfmt --keep-empty",
    r#"| logfmt a="b", b="c""#,
    "| logfmt a, b",
    "| json | logfmt | drop __error__",
    "| drop a | json",
    "| pattern `<a> <b>`",
    "| regexp `(?P<a>[0-9]{2})`",
];

/// Picks from lists, by a seed.
struct Picks(u64);

impl Picks {
    fn of<T: Copy>(&mut self, all: &[T]) -> T {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        all[(self.0 >> 33) as usize % all.len()]
    }

    fn line(&mut self, second: i64) -> Line {
        let mut parts = self.of(&SHAPES).split('@');
        let first = parts.next().unwrap().to_owned();
        let text = parts.fold(first, |line, part| line + self.of(&VALUES) + part);
        let labels =
            Labels::from_pairs([("app", "x"), self.of(&[("a", "170"), ("z", "1"), ("z", "2")])]).unwrap();
        let metadata = [(self.of(&["a", "b", "y", "y", "y"]).to_owned(), self.of(&VALUES[..29]).to_owned())];
        (labels, second * SECOND, text, metadata.to_vec())
    }

    fn filter(&mut self) -> String {
        let (name, value) = (self.of(&["a", "a", "b"]), self.of(&VALUES).replace("\\\"", "\""));
        match self.of(&["=", "=", "=", "=", "!=", ">", "==", "error"]) {
            op @ (">" | "==") => format!("| {name} {op} 17"),
            "error" => "| __error__=``".to_owned(),
            op => format!("| {name}{op}`{value}`"),
        }
    }
}

async fn times(view: &LogView, query: &str) -> Vec<i64> {
    let direction = Direction::Backward;
    let options = LinesOptions {
        start_ns: 0,
        end_ns: i64::MAX,
        limit: 5000,
        direction,
        interval_ns: 0,
        categorize: false,
    };
    let found = view.lines(&parse_log_expr(query).unwrap(), &options).await.unwrap();
    let mut times: Vec<i64> = found.streams.iter().flat_map(|s| &s.1).map(|line| line.timestamp_ns).collect();
    times.sort_unstable();
    times
}

async fn value(view: &LogView, query: &str) -> String {
    let Expr::Sample(expr) = parse_expr(query).unwrap() else { panic!("{query}") };
    let answer =
        view.samples(&expr, &EvalOptions::instant(3600 * SECOND), &EvalContext::new(1_000_000)).await;
    format!("{:?}", answer.unwrap())
}

/// `SEXTANT_SEEDS` sets the number of seeds.
#[tokio::test]
async fn blocks_keep_the_lines_that_the_pipeline_keeps() {
    for seed in 0..std::env::var("SEXTANT_SEEDS").map_or(3, |n| n.parse().unwrap()) {
        let mut picks = Picks(seed);
        // With many lines, some are split coarsely. With few, the sidecar prunes whole blocks.
        let lines: Vec<Line> =
            (1..[1200, 100, 12][seed as usize % 3]).map(|second| picks.line(second)).collect();
        let (head, block) = (view(lines.clone(), Place::Head).await, view(lines.clone(), Place::Block).await);
        let mixed = view(lines.clone(), Place::Mixed).await;
        for _ in 0..150 {
            let query = format!("{{app=`x`}} {} {}", picks.of(&PARSERS), picks.filter());
            let options = PipelineOptions { unwrap: None, labels: LabelUse::All };
            let pipeline = Pipeline::new(&parse_log_expr(&query).unwrap().stages, options).unwrap();
            let mut worker = pipeline.worker();
            let found =
                [times(&head, &query).await, times(&block, &query).await, times(&mixed, &query).await];
            for line @ (labels, t, text, metadata) in &lines {
                worker.begin_stream(labels);
                let stays = worker.process(*t, text, &[(&metadata[0].0, &metadata[0].1)]).is_some();
                assert_eq!(
                    found.each_ref().map(|all| all.contains(t)),
                    [stays; 3],
                    "seed {seed}: {query} of {line:?}"
                );
            }
            for query in [
                format!("sum by (b) (count_over_time({query} | drop __error__ [1h]))"),
                format!("sum(sum_over_time({query} | unwrap b | __error__=`` [1h]))"),
            ] {
                assert_eq!(value(&block, &query).await, value(&head, &query).await, "seed {seed}: {query}");
            }
        }
    }
}

#[tokio::test]
async fn only_lines_with_a_fields_value_are_put_together() {
    let line = |i: i64| {
        let (id, ip) = (format!("{:032x}", 0xabc0000 + i), format!("10.1.{}.{}", i / 200, i % 200));
        let text = match i % 3 {
            0 => format!(r#"{{"id":"{id}","user":{i},"ip":"{ip}","n":{}}}"#, i + 3),
            1 => format!("ts=1970-01-01T00:00:07Z id={id} user={i} level=info"),
            _ => format!("{ip} asked"),
        };
        (Labels::from_pairs([("app", "x")]).unwrap(), i, text, vec![("order".to_owned(), format!("o-{i}x"))])
    };
    let view = view((0..3000).map(line).collect(), Place::Block).await;
    for (stages, expected) in [
        ("| json | id=`0000000000000000000000000abc0003`", 3),
        ("| json | user=`300`", 300),
        ("| json who=`user` | who=`300`", 300),
        ("| json | ip=`10.1.1.100`", 300),
        ("| json | user > 2995", 2997),
        ("| logfmt | user=`301`", 301),
        ("| json | logfmt | drop __error__ | user=~`30[12]`", 301),
        ("|= ip(`10.1.1.102`)", 302),
        ("| pattern `<ip> <_>` | ip=`10.1.1.102`", 302),
        ("| order=`o-77x`", 77),
    ] {
        assert_eq!(times(&view, &format!("{{app=`x`}} {stages}")).await, [expected], "{stages}");
        assert_eq!(view.stats.lines.swap(0, Relaxed), 1, "{stages}");
    }
}
