//! The syntax, meaning and limits of matchers.

use serde_json::json;
use sextant_alert_routing::{Config, Matcher, MatcherError, Matchers, fuzz};
use sextant_model::MatchOp;
use sextant_testkit::{mutations, needs};

use crate::amtool;

const TEXTS: &str = r#"a=b
{ a = "b" , c !~ d.* , }
a=
a==b
a=b c
a=b,,c=d
{a=b
a=b}
{{a=b}}
a:b!="c,d"
a="b\"c\\d\ne\tf"
a=b\
a="b
a="b"c
a=b"c
a='b'
a=~"\d+"
a=~[a-z]{2,3}
a=~"("
a~b
=b
a.b=c
a.b=
a.b="\t\u00e9\x41"
a.b="\d"
a.b=c d
a.b=c,
{a.b=c
"a b"="\x01\u00a0é"
"a"!=b, é=~😀
 {a=b} "#;

#[needs(program = "amtool")]
#[test]
fn matchers_are_read_and_printed_as_amtool_does() {
    for text in TEXTS.lines() {
        let route = json!({"receiver": "r", "routes": [{"matchers": [text]}]});
        let file = json!({"route": route, "receivers": [{"name": "r"}]}).to_string();
        let tree = amtool(&["config", "routes", "show", "--config.file"], &file);
        match Config::parse(&file).map(|config| config.route.routes[0].matchers.to_string()) {
            Ok(ours) => {
                assert!(tree.as_ref().is_ok_and(|tree| tree.contains(&ours)), "{text}: {ours} {tree:?}")
            }
            Err(error) => assert!(tree.is_err(), "{text}: {error}"),
        }
    }
}

#[test]
fn a_filter_is_one_matcher_without_braces() {
    assert_eq!("a=b,c=d".parse(), Matcher::new("a", MatchOp::Equal, "b,c=d"));
    for text in ["", "{a=b}", "a.b=c,d=e"] {
        assert!(matches!(text.parse::<Matcher>(), Err(MatcherError::Syntax(_))), "{text}");
    }
}

#[test]
fn expressions_match_whole_values_and_a_dot_is_no_newline() {
    let long = "ab".repeat(20_000);
    let cases = [
        ("a|b", "b", "ab"),
        ("a.*", "ab", "a\nb"),
        ("(?s)a.*", "a\nb", "ba"),
        (r"web-\d+", "web-12", "web-12\n"),
        ("(?i)é?", "É", "e"),
        ("(ab|c{200})*", long.as_str(), &long[1..]),
    ];
    for (pattern, good, bad) in cases {
        for (op, expected) in [(MatchOp::Regex, [true, false]), (MatchOp::NotRegex, [false, true])] {
            let matcher = Matcher::new("a", op, pattern).unwrap();
            assert_eq!([good, bad].map(|value| matcher.matches(value)), expected, "{pattern}");
        }
    }
}

#[test]
fn expressions_are_small_and_bounded() {
    let usual: Matchers = r#"pod=~"checkout-[a-z0-9]+-.*""#.parse().unwrap();
    assert!(usual.memory_bytes() < 3000, "{}", usual.memory_bytes());
    let error = |text: &str| text.parse::<Matchers>().unwrap_err().to_string();
    assert!(error(r#"a=~"\pL{1000}""#).contains("too large once compiled"));
    assert!(error(&format!("a=~{}", "x".repeat(20_000))).contains("longer than 16 KiB"));
    assert_eq!(error(&"a=b,".repeat(1001)), "more than 1000 matchers");
    assert!(error(&format!("a={},", "x".repeat(50_000)).repeat(100)).contains("more than 4 MiB"));
}

#[test]
fn mutated_matchers_do_not_panic() {
    TEXTS.lines().flat_map(|text| mutations(text, 60)).for_each(|bytes| fuzz::fuzz_matchers(&bytes));
}
