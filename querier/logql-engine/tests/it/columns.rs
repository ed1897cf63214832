//! Queries evaluated on block columns return the same results as on the full lines.

use sextant_logql::{Expr, parse_expr, parse_log_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogError};
use sextant_logql_eval::EvalOptions;
use sextant_model::Labels;
use sextant_promql_eval::{EvalContext, QueryResult};

use crate::{
    answers::Answers,
    memory::{Line, Place, view},
};

const SECOND: i64 = 1_000_000_000;

/// Streams `a` to `d`, each with lines of its own kind at its own time.
fn lines() -> Vec<Line> {
    let of = |app: &str, second: i64, text: &str| {
        let labels = Labels::from_pairs([("app", app), ("level", "high")]).unwrap();
        (labels, second * SECOND, text.to_owned(), vec![("pod".to_owned(), format!("p-{}", second % 2))])
    };
    let mut out = vec![
        of("a", 30, r#"{"status":200,"path":"/a"}"#),
        of("b", 90, r#"{"status":200,"path":"/b"}"#),
        of("c", 100, "GET /x 200"),
        of("c", 101, "plain words error"),
        of("c", 102, "14/Nov/2023:22:13:20.123456789 done"),
        of("d", 110, r#"{"http":{"ms":3},"http_ms":3}"#),
        of("d", 111, r#"{"http":{"ms":3},"http_ms":5}"#),
        of("d", 112, r#"{"path":"/b","msg":"other words","status":"007","level":"low"}"#),
        of("d", 113, r#"{"path":"/b","path":"/c","ok":true}"#),
        of("d", 114, r#"{"msg":"x, y","in":{"path":"/in"},"path":"/b","n":1.50}"#),
        of("d", 115, r#"{"path":"/b" trailing"#),
    ];
    for i in 0..60 {
        let (path, status) = (["/orders", "/cart", "/a b"][i as usize % 3], 200 + i % 4);
        out.push(of(
            "e",
            200 + i,
            &format!(r#"{{"msg":"done {i}","status":{status},"path":"{path}","ms":{i}}}"#),
        ));
        out.push(of("f", 200 + i, &format!(r#"{{"msg":"cache miss","ms":{i}}}"#)));
    }
    out
}

/// Regular expressions without a literal, which match across value boundaries or not at all.
const EXPRESSIONS: [&str; 16] = [
    r#"|~ "[0-9]{3}""#,
    r#"|~ "[0-9]{3}[,} ]""#,
    r#"!~ "[a-z] [0-9]""#,
    r#"|~ "^.{3}/""#,
    r#"|~ "\\b20[0-2]\\b""#,
    r#"|~ "^G|c\"$|s$""#,
    r#"|~ "done (1|2).*/c""#,
    r#"|~ "[^:]T| ov""#,
    r#"|~ "(?i)GET|E M""#,
    r#"|~ ":[0-9].* d""#,
    r#"|~ "[0-9]x""#,
    r#"!~ "[0-9]x""#,
    r#"|~ "^$""#,
    r#"|= "5""#,
    r#"!= "s" |~ "[0-9][0-9]""#,
    r#"|= "/" or "1""#,
];

#[tokio::test]
async fn expressions_keep_the_same_lines() {
    let mut views = Vec::new();
    for place in [Place::Head, Place::Block, Place::Mixed] {
        views.push(view(lines(), place).await);
    }
    for filter in EXPRESSIONS {
        let expr = parse_log_expr(&format!(r#"{{app=~".+"}} {filter}"#)).unwrap();
        let mut all = Vec::new();
        for view in &views {
            let options = LinesOptions {
                start_ns: 0,
                end_ns: 400 * SECOND,
                limit: 1000,
                direction: Direction::Forward,
                interval_ns: 0,
                categorize: false,
            };
            let found = view.lines(&expr, &options).await.unwrap();
            let lines = found.streams.into_iter().flat_map(|(_, lines)| lines);
            let mut lines: Vec<_> = lines.map(|line| (line.timestamp_ns, line.text)).collect();
            lines.sort_unstable();
            all.push(lines);
        }
        assert!(all.windows(2).all(|w| w[0] == w[1]), "{filter}\n{all:?}");
    }
}

/// The result as text. A parser's error offset counts bytes of the reconstructed part of the line.
fn shown(answer: Result<QueryResult, LogError>) -> String {
    answer.map_or_else(
        |e| e.to_string().split(" at byte ").next().unwrap_or("").to_owned(),
        |a| format!("{a:?}"),
    )
}

#[tokio::test]
async fn answers_from_columns_are_those_of_the_lines() {
    let (lines, blocks) = (view(lines(), Place::Head).await, [Place::Block, Place::Mixed]);
    let blocks = [view(self::lines(), blocks[0]).await, view(self::lines(), blocks[1]).await];
    let context = EvalContext::new(1_000_000);
    let mut wrong = Vec::new();
    for selector in [r#"{app=~"a|b"}"#, r#"{app="b"}"#, r#"{app="d"}"#, r#"{app=~"e|f"}"#, r#"{app=~".+"}"#] {
        let others = [
            r#"| json | status="200""#,
            r#"| json | status="7""#,
            r#"| json | path!="""#,
            "| json",
            r#"| json | __error__="""#,
            r#"| json | level="low""#,
            r#"| json | level_extracted="low""#,
            r#"| json | pod="p-1" | path="/b""#,
            r#"| json | drop level"#,
            r#"|= "error""#,
            r#"|= "14/Nov/2023:22:13:20.123456789""#,
            r#"!= "14/Nov/2023:22:13:20.123456789 d""#,
            r#"|~ "[0-9]{3}," | json"#,
        ];
        for stages in others.into_iter().chain(EXPRESSIONS) {
            for query in [
                format!("sum(count_over_time({selector} {stages} [1m]))"),
                format!("sum by (path) (count_over_time({selector} {stages} [1m]))"),
                format!("sum by (app, status) (rate({selector} {stages} [5m]))"),
                format!("sum(sum_over_time({selector} {stages} | unwrap http_ms [5m]))"),
                format!(
                    "max by (app) (max_over_time({selector} {stages} | unwrap ms | __error__=\"\" [5m]))"
                ),
            ] {
                let Expr::Sample(expr) = parse_expr(&query).unwrap() else { panic!("{query}") };
                for options in [
                    EvalOptions::range(60 * SECOND, 300 * SECOND, 60 * SECOND),
                    EvalOptions::instant(300 * SECOND),
                ] {
                    let expected = shown(lines.samples(&expr, &options, &context).await);
                    for view in &blocks {
                        let got = shown(view.samples(&expr, &options, &context).await);
                        if got != expected {
                            wrong.push(format!("{query}\n  from lines  {expected}\n  from blocks {got}"));
                        }
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} wrong answers\n{}", wrong.len(), wrong[..wrong.len().min(5)].join("\n"));
}
