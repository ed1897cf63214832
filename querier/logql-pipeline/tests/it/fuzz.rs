//! Runs the fuzz target on seeded inputs. `SEXTANT_FUZZ_CASES` sets the number of cases.

use sextant_logql_pipeline::testing::fuzz_pipeline;

const STAGES: &[&str] = &[
    "| json",
    "| logfmt",
    "| logfmt --strict --keep-empty",
    "| json a=\"b.c[0]\", x=\"a\"",
    "| logfmt a, x=\"b\"",
    "| regexp `(?P<a>\\w+)=(?P<x>\\S*)`",
    "| pattern `<a>:<x>,<_>`",
    "| unpack",
    "| __term__=`a:1` or __any__=`T`",
    "| __term__!=`é=[`",
    "| __term__=`a=`",
    "|= \"a\"",
    "!~ \"(?i)zz|.*yy\"",
    "|> \"<_>a<_>\"",
    "| a > 1 or x=\"\"",
    "| x=\"y\"",
    "| a_b!=\"\", a=~\".+\"",
    "| json | a_b=\"1\"",
    "| logfmt | a=\"1\"",
    "| x > 1s and b < 5KB",
    "| level = ip(\"10.0.0.0/8\")",
    "| __error__=\"\"",
    "| drop level, x=\"1\"",
    "| drop __error__",
    "| keep a, x, app, a_b=~\".*\"",
    "| label_format z=x, y=\"{{.a}}\"",
    "| line_format \"{{.a}}=x {{__line__}}\"",
    "| decolorize",
];

const PARTS: &[&str] = &[
    "{",
    "}",
    "[",
    "]",
    ":",
    ",",
    "\"",
    "\"a\"",
    "\"b\"",
    "\"x\":",
    "{\"a\":{\"b\":1},\"x\":\"y\"}",
    "\\\"",
    "\\u00e9",
    "\\",
    "é",
    "a=1",
    "x=",
    "b=\"c d\"",
    "level=10.0.0.1",
    "=",
    " ",
    " ",
    "true",
    "null",
    "-1.5e3",
    "\"_entry\":\"a=2\"",
    "\x1b[31m",
    "\u{9b}0m",
    "trace=",
    "2s",
    "a:b,c",
    "\"app\":\"z\",",
    "{\"a\":[{\"c\":2}],",
    "\n",
];

#[test]
fn seeded_lines() {
    let cases = std::env::var("SEXTANT_FUZZ_CASES").ok().and_then(|n| n.parse().ok()).unwrap_or(1_000);
    let mut mutator = sextant_testkit::Mutator::new(1, STAGES);
    for case in 0..cases {
        let mut data = mutator.sentence(4) + "\n";
        data.extend((0..mutator.below(24)).map(|_| *mutator.pick(PARTS)));
        fuzz_pipeline(&if case % 4 == 0 { mutator.mutate(data) } else { data.into_bytes() });
    }
}
