//! LogQL's conformance scripts over lines in memory, in a block, and in a merged block beside recent ones.

use sextant_logql::{
    Expr, parse_expr,
    testing::{Command, Entry, EvalKind, Script},
};
use sextant_logql_engine::LogView;
use sextant_logql_eval::{EvalOptions, testing::check_answer};
use sextant_model::Labels;
use sextant_promql_eval::{EvalContext, QueryResult};

use crate::{
    answers::Answers,
    memory::{Line, Place, view},
};

#[sextant_testkit::needs(suite = "logql")]
#[tokio::test]
async fn conformance_scripts() {
    let mut failures = 0;
    for file in &sextant_testkit::files(&sextant_testkit::suite("logql"), "logqltest") {
        let script = Script::parse(&std::fs::read_to_string(file).unwrap()).unwrap();
        let name = file.file_name().unwrap().to_string_lossy();
        for place in [Place::Head, Place::Block, Place::Mixed, Place::LaidOut] {
            let (passed, failed) = run(&name, &script, place).await;
            println!("{name}, {place:?}: {passed} passed, {failed} failed");
            failures += failed;
        }
    }
    assert_eq!(failures, 0);
}

async fn run(name: &str, script: &Script, place: Place) -> (usize, usize) {
    let (mut entries, mut now, mut passed, mut failed) = (Vec::new(), None, 0, 0);
    for command in &script.commands {
        match command {
            Command::Clear => (entries, now) = (Vec::new(), None),
            Command::Load(more) => {
                entries.extend(more.iter().map(line));
                now = None;
            }
            Command::Eval(eval) => {
                if now.is_none() {
                    now = Some(view(entries.clone(), place).await);
                }
                let got = answer(now.as_ref().unwrap(), &eval.query, eval.kind).await;
                match check_answer(eval, got) {
                    Ok(()) => passed += 1,
                    Err(e) => {
                        failed += 1;
                        println!("{name}:{}, {place:?}: {}\n  {e}", eval.line_number, eval.query);
                    }
                }
            }
        }
    }
    (passed, failed)
}

fn line(entry: &Entry) -> Line {
    // Drops empty values and keeps the first of equal names, as the distributor does.
    let mut metadata: Vec<_> = entry.metadata.clone();
    metadata.sort_by(|a, b| a.0.cmp(&b.0));
    metadata.dedup_by(|a, b| a.0 == b.0);
    (
        Labels::from_pairs(entry.labels.iter().cloned()).unwrap(),
        entry.timestamp_ns,
        entry.line.clone(),
        metadata,
    )
}

async fn answer(view: &LogView, query: &str, kind: EvalKind) -> Result<QueryResult, String> {
    let options = match kind {
        EvalKind::Instant { at_ns } => EvalOptions::instant(at_ns),
        EvalKind::Range { start_ns, end_ns, step_ns } => EvalOptions::range(start_ns, end_ns, step_ns),
    };
    match parse_expr(query).map_err(|e| e.to_string())? {
        Expr::Sample(expr) => {
            view.samples(&expr, &options, &EvalContext::new(1_000_000)).await.map_err(|e| e.to_string())
        }
        Expr::Log(_) => Err("a query of lines".to_owned()),
    }
}
