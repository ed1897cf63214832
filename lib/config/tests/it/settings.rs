//! The settings file.

use sextant_config::{Config, ConfigError, Key, Kind, parse_bytes};

const KEYS: &[Key] = &[
    Key::new("cluster.name", Kind::Text, "main", ""),
    Key::new("cluster.token", Kind::Secret, "", ""),
    Key::new("store.shards", Kind::Integer, "4", ""),
    Key::new("store.cache", Kind::Bytes, "1MiB", ""),
    Key::new("store.sync", Kind::Bool, "false", ""),
    Key::new("store.files", Kind::Text, "auto", "").list_of_phrases(),
    Key::new("store.limit", Kind::Text, "off", "").checked_by(|text| match text {
        "auto" | "off" | "true" | "false" => Ok(()),
        _ => Err("expected auto, off, true or false".to_owned()),
    }),
    Key::new("listen", Kind::Listen, "127.0.0.1:1", ""),
    Key::new("words", Kind::Text, "default", "").list_of_words(),
    Key::new("phrases", Kind::Secret, "", "").list_of_phrases(),
    Key::new("lines", Kind::Text, "", "").list_of_lines(),
    Key::new("document", Kind::Text, "", "").yaml(),
];

fn load(bytes: impl AsRef<[u8]>) -> Result<Config, ConfigError> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("settings.yaml");
    std::fs::write(&path, bytes).unwrap();
    Config::load(KEYS, path.to_str(), &[], |_| None)
}

#[test]
fn the_kind_of_a_key_decides_what_a_scalar_means() {
    for (text, key, expected) in [
        ("cluster: {name: 1.10}", "cluster.name", "1.10"),
        ("cluster.token: 0x1F", "cluster.token", "0x1F"),
        ("cluster.name:", "cluster.name", ""),
        ("cluster:\n  # name: a", "cluster.name", "main"),
        ("", "cluster.name", "main"),
        ("listen: off", "listen", "off"),
        ("store.sync: On", "store.sync", "true"),
        ("store.limit: True", "store.limit", "true"),
        ("store.limit: yes", "store.limit", "true"),
        ("store.limit: on", "store.limit", "true"),
        ("store.limit: Off", "store.limit", "false"),
        ("store.files: No", "store.files", "false"),
        ("store.files: 'no'", "store.files", "no"),
        ("cluster.name: No", "cluster.name", "No"),
        ("store.sync: 'true'", "store.sync", "true"),
        ("store.shards:", "store.shards", "4"),
        ("store.shards: 010", "store.shards", "010"),
        ("store.shards: 0x10", "store.shards", "16"),
        ("\u{feff}store: {<<: {shards: 1.5e+06}}\r\n", "store.shards", "1500000"),
        ("store.cache: 1.073741824e+09", "store.cache", "1073741824"),
    ] {
        assert_eq!(load(text).unwrap().text(key), expected, "{text}");
    }
    let utf16: Vec<u8> = "\u{feff}cluster.name: é\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(load(utf16).unwrap().text("cluster.name"), "é");
}

#[test]
fn a_document_may_be_nested_or_be_text() {
    let document = r#"[{name: "it's, {a=\"b\"}: #1", above: 0.5, off: true, text: '5', none: ~}]"#;
    let read = |text: &str| sextant_config::yaml::from_str::<serde_json::Value>(text).unwrap();
    for form in [format!("document: {document}"), format!("document: |\n  {document}")] {
        assert_eq!(read(load(&form).unwrap().text("document")), read(document), "{form}");
    }
}

#[test]
fn errors_name_the_file_the_line_and_the_key() {
    for (text, key) in [
        ("store:\n  shards: 1.5", "store.shards"),
        ("store:\n  shards: [1]", "store.shards"),
        ("store:\n  shard: 1", "\"store.shard\""),
        ("store: {sync: true,\n  sync: false}", "store: duplicate key \"sync\""),
        ("cluster: {\n  token:hunter2}", "\"cluster.token…\""),
        ("cluster: {\n  token: a,hunter2}", "\"cluster…\""),
        ("cluster:\n  token: 'hunter2", "quote"),
        ("cluster:\n  token: [hunter2]", "cluster.token: expected a single value"),
        ("\nwords: {a: hunter2}", "words: expected a list"),
        ("\nlines: [a, pin: hunter2]", "lines: item 2"),
        ("\nlines: [hunter2, ~]", "lines: item 2"),
        ("\nphrases: ['a=b,hunter2']", "phrases: item 1"),
        ("\nlines:\n  a\\w+\n  hunter2", "lines: YAML joins"),
        ("\r\nlines: a b\r\n  hunter2\r\n", "lines: YAML joins"),
        ("\nlines: >-\n  a\n  hunter2", "lines: YAML joins"),
        ("\nphrases: 'a=b\n  c=hunter2'", "phrases: YAML joins"),
    ] {
        let error = load(text).unwrap_err().to_string();
        assert!(["settings.yaml", "line 2", key].iter().all(|part| error.contains(part)), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_list_has_one_meaning_in_every_form() {
    for (key, forms, expected) in [
        (
            "words",
            &["[a, 1.10]", "\n- a\n- '1.10'", "a, 1.10,", "a;1.10", "\n  a\n  1.10", "'[a 1.10]'"][..],
            "a,1.10",
        ),
        ("words", &["[]", ""], ""),
        ("words", &["'[::1]:1, [::2]:1'"], "[::1]:1,[::2]:1"),
        ("phrases", &["[a=b c, d=e]", "|\r\n  a=b c\r\n  d=e\r\n", "|\n  - a=b c\n  - d=e"], "a=b c,d=e"),
        ("phrases", &["a=b,\n  d=e"], "a=b, d=e"),
        ("phrases", &["['/a b/*.{c,d}', /e]", "/a b/*.{c,d} /e"], "/a b/*.{c,d},/e"),
        (
            "lines",
            &["['a{1,2}', 'b, c']", "|\n  a{1,2}\n  b, c\n", "|\n  - a{1,2}\n  - b, c\n"],
            "a{1,2}\nb, c\n",
        ),
        ("lines", &["'[a-z]{3}[0-9]'"], "[a-z]{3}[0-9]"),
        ("lines", &["'[a-z]x [0-9]'"], "[a-z]x [0-9]"),
        ("lines", &["a b\nwords: a"], "a b"),
    ] {
        for form in forms {
            assert_eq!(load(format!("{key}: {form}")).unwrap().text(key), expected, "{form}");
        }
    }
    // Helm wraps a long value.
    let long = "a".repeat(80);
    assert_eq!(load(format!("lines: {long}\n  b")).unwrap().text("lines"), format!("{long} b"));
    let env = |name: &str| (name == "SEXTANT_LINES").then(|| r#"["a", "b"]"#.to_owned());
    let config = Config::load(KEYS, None, &[("words".into(), "a b".into())], env).unwrap();
    assert_eq!((config.text("words"), config.text("lines")), ("a,b", "a\nb\n"));
}

#[test]
fn sizes() {
    for (text, bytes) in [
        ("7", 7),
        ("4 MB", 4_000_000),
        ("1.5GiB", 3 << 29),
        ("512Mi", 1 << 29),
        ("18446744073709551615", u64::MAX),
    ] {
        assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
    }
    for text in ["", "1.5", "-1", "GiB", "1.2.3MB", "1XB", "30m", "1Mb", "99999999TiB"] {
        assert!(parse_bytes(text).is_err(), "{text}");
    }
}

#[test]
fn a_removed_setting_names_its_replacement_wherever_it_is_set() {
    let command = sextant_config::cli::with_settings(clap::Command::new("sextant"), KEYS);
    let matches = command.get_matches_from(["sextant", "--upgraded-limits-file", "old.yaml"]);
    let flags = sextant_config::cli::Given::of(KEYS, &matches).flags;
    let variable = |name: &str| (name == "SEXTANT_UPGRADED_LIMITS_FILE").then(|| "old.yaml".to_owned());
    for (result, place) in [
        (load("\nupgraded_limits_file: old.yaml"), "line 2"),
        (Config::load(KEYS, None, &flags, |_| None), "flag --upgraded-limits-file"),
        (Config::load(KEYS, None, &[], variable), "environment variable SEXTANT_UPGRADED_LIMITS_FILE"),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.starts_with("upgraded_limits_file was removed: "), "{error}");
        assert!(error.contains("make it limits_file") && error.contains(place), "{error}");
    }
}
