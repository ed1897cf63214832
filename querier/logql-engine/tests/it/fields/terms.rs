//! `__any__` and `__term__`: what they match, and how little they read.

use super::*;

const OTHER_VALUES: [&str; 8] = [
    "Ab12xY",
    "AB12XY",
    "MÜLLER x9",
    "first\nAb12xY",
    "81212786",
    "812127860",
    "0AF7651916CD43DD8448EB211C80319C",
    "b:17",
];

fn keeps(stages: &str, (labels, t, text, metadata): &Line) -> bool {
    let options = PipelineOptions { unwrap: None, labels: LabelUse::All };
    let pipeline =
        Pipeline::new(&parse_log_expr(&format!("{{app=`x`}} {stages}")).unwrap().stages, options).unwrap();
    let mut worker = pipeline.worker();
    worker.begin_stream(labels);
    worker
        .process(*t, text, &Vec::from_iter(metadata.iter().map(|(n, v)| (n.as_str(), v.as_str()))))
        .is_some()
}

#[test]
fn a_term_matches_text_values_and_fields() {
    for (stages, yes, no) in [
        ("| __term__=`order:17`", r#"{"cart":{"Order":17}}"#, r#"{"order":170,"preorder":17}"#),
        ("| __term__=`a_b=x`", r#"{"a":{"c":[{}],"b":["y","X"]}}"#, r#"{"a":{"c":1},"b":"x"}"#),
        ("| __term__=`order:17`", "GET /?order=17&x", "order=170"),
        ("| __term__=`a:b.c=[1,2]`", r#"{"a:b": {"c": [1, 2]}}"#, r#"{"a:b": {"c": [2, 1]}}"#),
        ("| __term__=`db:5432`", "dial DB:5432", "db 5432"),
        ("| __term__=`a=1`", "\x1b[36ma\x1b[0m=1", "a 1"),
        ("| __term__!=`pool`", "run -pool", "db-pool"),
        ("| line_format `a` | drop app | __term__=`app:x` | __term__=`bcd`", "bcd", "a"),
    ] {
        let line = |text: &str| (Labels::from_pairs([("app", "x")]).unwrap(), 0, text.to_owned(), Vec::new());
        assert!(keeps(stages, &line(yes)) && !keeps(stages, &line(no)), "{stages}");
    }
    let stages = parse_log_expr("{app=`x`} | __any__=~`a`").unwrap().stages;
    let error = Pipeline::new(&stages, PipelineOptions { unwrap: None, labels: LabelUse::All }).unwrap_err();
    assert!(error.to_string().contains("__any__ takes only = or !="), "{error}");
}

#[tokio::test]
async fn indexes_and_shards_miss_no_match() {
    let values = [&VALUES[..29], &OTHER_VALUES[..]].concat();
    for seed in 0..std::env::var("SEXTANT_SEEDS").map_or(3, |n| n.parse().unwrap()) {
        let mut picks = Picks(seed);
        let mut lines =
            Vec::from_iter((1..[400, 60, 12][seed as usize % 3]).map(|second| picks.line(second)));
        // Most of these names get no column.
        for (number, line) in lines.iter_mut().enumerate() {
            line.3.push((format!("m{number}"), picks.of(&values).to_owned()));
        }
        let mut views = Vec::new();
        for place in [Place::Head, Place::Block, Place::Mixed] {
            views.push((place, view(lines.clone(), place).await));
        }
        for _ in 0..120 {
            let wanted = picks.of(&values).to_uppercase();
            let form = picks.of(&[
                "__any__=`",
                "__any__=`",
                "__term__=`",
                "__term__=`a:",
                "__term__=`b=",
                "__term__!=`a:",
            ]);
            let stages = format!("| {form}{wanted}`");
            let is_wanted =
                |value: &str| value.split('\n').chain([value]).any(|one| one.to_uppercase() == wanted);
            let matches = |line: &&Line| match form {
                "__any__=`" => {
                    line.0.iter().any(|(_, v)| is_wanted(v)) || line.3.iter().any(|(_, v)| is_wanted(v))
                }
                _ => keeps(&stages, line),
            };
            let expected = Vec::from_iter(lines.iter().filter(matches).map(|line| line.1));
            let count = format!("sum(count_over_time({{app=`x`}} {stages} [1h])) or vector(0)");
            for (place, view) in &views {
                assert_eq!(
                    times(view, &format!("{{app=`x`}} {stages}")).await,
                    expected,
                    "seed {seed}, {place:?}: {stages}"
                );
                let number = value(view, &format!("vector({})", expected.len())).await;
                assert_eq!(value(view, &count).await, number, "seed {seed}, {place:?}: {count}");
            }
        }
    }
}

#[tokio::test]
async fn blocks_miss_no_padded_number_or_first_word() {
    let line = |i: i64| {
        let space = if i == 7 { '\u{a0}' } else { ' ' };
        let text = format!("order {:08} took 0.00{i}99", 10 * i);
        let metadata = vec![("user".to_owned(), format!("Ann{i}{space}Lee"))];
        (Labels::from_pairs([("app", "x")]).unwrap(), i, text, metadata)
    };
    let lines: Vec<Line> = (1..100).map(line).collect();
    let block = view(lines.clone(), Place::Block).await;
    for stages in ["|= `00012`", "|= `00129`", "| __term__=`user:ann7`", "| __term__=`user:ann8`"] {
        let expected = Vec::from_iter(lines.iter().filter(|line| keeps(stages, line)).map(|line| line.1));
        assert_eq!(times(&block, &format!("{{app=`x`}} {stages}")).await, expected, "{stages}");
    }
}

#[tokio::test]
async fn a_search_for_an_id_decodes_about_as_much_as_the_exact_query() {
    let token = |i: i64| format!("aB{:018x}", i.wrapping_mul(0x9e37_79b9_7f4b));
    let line = |i: i64| {
        let text = format!(r#"{{"msg":"paid","order":{},"token":"{}"}}"#, 81_000_000 + i, token(2 * i));
        let labels = Labels::from_pairs([("app", "x"), ("pod", &format!("p{}", i % 8))]).unwrap();
        (labels, i, text, vec![("cart".to_owned(), token(2 * i + 1))])
    };
    // Four row groups, with far more ids than the word list takes.
    let source = crate::memory::placed((0..131_000).map(line).collect(), Place::Block).await;
    let cost = async |stages: &str| {
        let mut source = source.clone();
        source.cache = sextant_storage::BlockCache::new(64 << 20);
        let view =
            LogView::open(&source, &[sextant_model::TenantId::anonymous().unrestricted()]).await.unwrap();
        assert_eq!(times(&view, &format!("{{app=`x`}} {stages}")).await, [70_000], "{stages}");
        assert_eq!(view.stats.lines.load(Relaxed), 1, "{stages}");
        source.cache.snapshot().memory_bytes
    };
    let (in_line, in_metadata) = (token(140_000), token(140_001));
    for (search, exact) in [
        (format!("| __any__=`{}`", in_metadata.to_uppercase()), format!("| cart=`{in_metadata}`")),
        (format!("| __term__=`cart:{in_metadata}`"), format!("| cart=`{in_metadata}`")),
        (format!("| __term__=`token={in_line}`"), format!("|= `{in_line}`")),
        (format!("|~ `(?i){in_line}`"), format!("|= `{in_line}`")),
        ("| __term__=`order=81070000`".to_owned(), "|= `81070000`".to_owned()),
    ] {
        let (found, least) = (cost(&search).await, cost(&exact).await);
        assert!(2 * found <= 3 * least, "{search}: {found} bytes, and {exact}: {least}");
    }
}
