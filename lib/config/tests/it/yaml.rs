//! What the YAML loader accepts, its errors and its limits.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};
use sextant_config::yaml::{Document, decode, from_str, fuzz_yaml};

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Job {
    password: String,
    limit: u64,
    enabled: bool,
    ratio: Option<f64>,
    scheme: Option<Scheme>,
    labels: BTreeMap<String, String>,
    jobs: Vec<Job>,
}

#[derive(Debug, PartialEq, Deserialize)]
enum Scheme {
    Http,
}

#[test]
fn strings_are_kept_as_typed() {
    let long = "1".repeat(64);
    for typed in [
        "1.10",
        "12e3",
        "0x1F",
        "0o17",
        "007",
        "089",
        "+1",
        "-0",
        "1_000",
        "True",
        "no",
        "y",
        ".inf",
        ".NaN",
        "1e999",
        "1:30",
        "2001-01-01",
        "340282366920938463463374607431768211455",
        &long,
    ] {
        for text in [
            format!("# é\npassword: {typed} # comment\nlabels: {{{typed}: {typed}}}"),
            format!("\u{feff}password: &a {typed}\r\nlabels:\r\n  *a : *a\r\n"),
            format!("<<: {{labels: {{<<: {{{typed}: {typed} }}}}}}\npassword: !!str {typed}"),
        ] {
            let job: Job = from_str(&text).expect(&text);
            assert_eq!(job.password, typed, "{text}");
            assert_eq!(job.labels, BTreeMap::from([(typed.to_owned(), typed.to_owned())]), "{text}");
        }
    }
    let job: Job = from_str("labels: {7: a, 07: b, null: c}").unwrap();
    assert_eq!(job.labels.keys().collect::<Vec<_>>(), ["07", "7", "null"]);
}

#[test]
fn numbers_and_booleans() {
    for (typed, limit) in [
        ("1.5e+06", 1_500_000),
        ("1e3", 1000),
        ("2.0", 2),
        ("1_000", 1000),
        ("0x10", 16),
        ("010", 8),
        ("'5'", 5),
    ] {
        assert_eq!(from_str::<u64>(typed), Ok(limit), "{typed}");
    }
    assert_eq!(from_str("18446744073709551615"), Ok(u64::MAX));
    for typed in ["1.5", "-1", "1e20", "18446744073709551616", ".inf", ".nan", "true", "''", "[]"] {
        assert!(from_str::<u64>(typed).is_err(), "{typed}");
    }
    assert_eq!(from_str("[yes, On, Y, TRUE, 'true']"), Ok(vec![true; 5]));
    assert_eq!(from_str("[no, Off, n, False, 'false']"), Ok(vec![false; 5]));
}

#[test]
fn empty_files_and_values() {
    for text in [
        "",
        "\u{feff}",
        "# comment",
        "---\n...\n",
        "~",
        "password:\nlimit: ~\nenabled:\nratio:\nlabels: null\njobs:",
    ] {
        assert_eq!(from_str(text), Ok(Job::default()), "{text}");
    }
}

#[test]
fn usual_syntax() {
    for (text, expected) in [
        (
            "a: &a {x: 1, z: 1}\nb: {z: 2, <<: [*a, {x: 3, w: 3}]}",
            json!({"a": {"x": 1, "z": 1}, "b": {"x": 1, "z": 2, "w": 3}}),
        ),
        ("%YAML 1.1\n---\na: 1\n---\n# end\n", json!({"a": 1})),
        ("a: |\r\n  b\r\n  c\r\n", json!({"a": "b\nc\n"})),
        ("a:\n  b: [\n  1,\n2,\n]", json!({"a": {"b": [1, 2]}})),
        ("a:\n  b: 'c\nd'", json!({"a": {"b": "c d"}})),
        ("a:\tb\t# c\nd:\t[1,\t2]\t", json!({"a": "b", "d": [1, 2]})),
        ("a: 'b'# c\nd: [é]#f\ng: \"h\"#", json!({"a": "b", "d": ["é"], "g": "h"})),
        ("{\"a\":[1],\"b\":{\"c\":\"d\"}}", json!({"a": [1], "b": {"c": "d"}})),
        ("a: [localhost:9090, -]", json!({"a": ["localhost:9090", "-"]})),
        ("a:\r\n- b: [\r\n\t'é',\r\n \tc\r\n\t]", json!({"a": [{"b": ["é", "c"]}]})),
        ("\u{feff}a: {b: -, c: -}", json!({"a": {"b": "-", "c": "-"}})),
    ] {
        assert_eq!(from_str::<Value>(text), Ok(expected), "{text}");
    }
}

#[test]
fn encodings() {
    let text = "a: é😀\r\n";
    let marked = format!("\u{feff}{text}");
    let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
    for bytes in [text.into(), marked.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    {
        assert_eq!(decode(&bytes).as_deref(), Ok(text));
    }
    assert!(decode(b"\0a\0:\0 \0b").unwrap_err().to_string().ends_with("save the file as UTF-8"));
    for bytes in [&b"a:\n  b: \xe9"[..], b"\xff\xfe\n\0\0\xd8", b"\xff\xfe\n\0a"] {
        assert!(decode(bytes).unwrap_err().to_string().starts_with("line 2: the text is neither UTF-8"));
    }
}

#[test]
fn errors_name_the_line_and_key_but_no_value() {
    for (line, message) in [
        ("limit: hunter2", "jobs[1].limit: expected a non-negative integer"),
        ("enabled: hunter2", "jobs[1].enabled: expected true or false"),
        ("scheme: hunter2", "jobs[1].scheme: expected one of Http"),
        ("jobs: hunter2", "jobs[1].jobs: expected a list"),
        ("labels: hunter2", "jobs[1].labels: expected a mapping"),
        ("labels: {a: [hunter2]}", "jobs[1].labels.a: expected a string"),
        ("labels: {a: hunter2, a: b}", "jobs[1].labels: duplicate key \"a\""),
        ("labels: {[hunter2]: b}", "jobs[1].labels: a key must be a string"),
        ("pasword: hunter2", "jobs[1]: unknown key \"pasword\"; did you mean \"password\"?"),
        ("jobs: [{password:hunter2}]", "unknown key \"password…\""),
        ("jobs: [{password: a,hunter2}]", "unknown key \"…\""),
        ("password: @hunter2", "must be in quotes"),
        ("password: *hunter2", "must be in quotes"),
        ("password: !hunter2", "must be in quotes"),
        ("password: !!int hunter2", "does not match its tag"),
        ("password: \"hunter2", "quote"),
        ("password: hunter2: a", "mapping values are not allowed"),
        ("\tpassword: hunter2", "tab"),
        ("password:\u{a0}hunter2\n  limit: 1", "no-break space"),
        ("```", "code fence"),
        ("unheard_of:", "unknown key \"unheard_of\""),
        ("<<: hunter2", "needs a mapping"),
        ("jobs: &a [*a]", "refers to itself"),
    ] {
        let error = from_str::<Job>(&format!("jobs:\n- {{}}\n- ratio: 1\n  {line}")).expect_err(line);
        let said = format!("{error} {error:?}");
        assert!(
            said.starts_with("line 4: ") && said.contains(message) && !said.contains("hunter2"),
            "{line}: {said}"
        );
    }
    let error = from_str::<Job>("limit: 1\n---\nlimit: 2").unwrap_err();
    assert_eq!(error.to_string(), "line 3: a second document begins; remove the `---`");
}

#[test]
fn paths_are_located() {
    let document = Document::parse("a: 1\nab:\n- b: 1\n- b: 2\n  c.d: 3").unwrap();
    for (path, line) in [("ab", Some(2)), ("ab[1].c.d", Some(5)), ("ab[1].absent", Some(4)), ("absent", None)]
    {
        assert_eq!(document.place(path).line, line, "{path}");
    }
}

#[test]
fn limits() {
    let error = |text: &str| Document::parse(text).map(drop).unwrap_err().to_string();
    let nested = |depth| format!("{}{}", "{a: ".repeat(depth), "}".repeat(depth));
    assert!(from_str::<Value>(&nested(32)).is_ok());
    let by_aliases: String = (1..40).map(|i| format!("a{i}: &a{i} [*a{}]\n", i - 1)).collect();
    for text in [nested(33), "[".repeat(100_000), "- ".repeat(100_000), format!("a0: &a0 []\n{by_aliases}")] {
        assert!(error(&text).contains("more than 32 levels"), "{}", error(&text));
    }
    assert!(error(&" ".repeat((64 << 20) + 1)).contains("larger than 64 MiB"));
    let long = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a,".repeat(700));
    assert!(error(&long).contains("once aliases are expanded"));
    let many: String =
        (1..10).map(|i| format!("a{i}: &a{i} [{}]\n", format!("*a{},", i - 1).repeat(9))).collect();
    assert!(error(&format!("a0: &a0 x\n{many}")).contains("once aliases are expanded"));
    // Thousands of tenants may share one anchor.
    let shared: String = (0..12_000).map(|i| format!("t{i}: {{<<: *a}}\n")).collect();
    assert!(Document::parse(&format!("a: &a {{b: 1}}\n{shared}")).is_ok());
}

#[test]
fn seeded_inputs() {
    const SEED: &str = "\u{feff}a: &a [[é, 1.5e+06, yes], ['b', 0x1F, ~]]\r\n<<: {c: *a}\n? d\n: - - |\n      e\n    - !!int \"1\" # f\n";
    sextant_testkit::mutations(SEED, 5000).for_each(|input| fuzz_yaml(&input));
}
