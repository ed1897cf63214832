//! Runs the benchmarks against a tiny server that stores lines.

use std::sync::Mutex;

use clap::Parser;
use serde_json::json;

use super::{push::tests::read, *};
use crate::fake::{Request, Seen, serve};

#[derive(Parser)]
enum Cli {
    Generate(GenerateArgs),
    Files(files::Args),
}

/// Stream, time and text.
type Line = (String, i64, String);

fn unescaped(text: &str) -> String {
    let mut parts = text.split('%');
    let mut out = parts.next().unwrap().as_bytes().to_vec();
    for part in parts {
        out.push(u8::from_str_radix(&part[..2], 16).unwrap());
        out.extend_from_slice(&part.as_bytes()[2..]);
    }
    String::from_utf8(out).unwrap()
}

/// An argument of a request's URL.
fn argument<'a>(line: &'a str, name: &str) -> &'a str {
    let all = line.split(['?', ' ']).nth(2).unwrap().split('&');
    all.filter_map(|a| a.split_once('=')).find(|(n, _)| *n == name).map_or("", |(_, value)| value)
}

/// Responds to `{labels}`.
fn found(lines: &[Line], line: &str) -> (u16, String) {
    let number = |name| argument(line, name).parse::<i64>().unwrap();
    let query = unescaped(argument(line, "query"));
    let (start, end) = (number("start"), number("end"));
    let is = |(stream, at_ns, _): &&Line| *stream == query && (start..end).contains(at_ns);
    let mut found: Vec<&Line> = lines.iter().filter(is).collect();
    found.sort_by_key(|(_, at_ns, _)| if argument(line, "direction") == "forward" { *at_ns } else { -at_ns });
    let values =
        found.iter().take(number("limit") as usize).map(|(_, at, text)| json!([at.to_string(), text]));
    let answer = json!({"data": {
        "resultType": "streams",
        "result": [{"stream": {}, "values": values.collect::<Vec<_>>()}],
        "stats": {"summary": {"totalBytesProcessed": 4096}},
    }});
    (200, answer.to_string())
}

/// Accepts each request on its second attempt.
fn fake() -> (String, Seen) {
    let kept: Mutex<(Vec<Line>, Vec<Vec<u8>>)> = Mutex::default();
    serve(move |Request { line, body }| {
        let (lines, refused) = &mut *kept.lock().unwrap();
        if !line.starts_with("POST") {
            return found(lines, line);
        }
        if !refused.contains(body) {
            refused.push(body.clone());
            return (429, "later".to_owned());
        }
        let streams = read(body).into_iter();
        lines.extend(
            streams.flat_map(|(s, all)| all.into_iter().map(move |(at, text)| (s.clone(), at, text))),
        );
        (204, String::new())
    })
}

#[sextant_testkit::needs(program = "gzip")]
#[test]
fn lines_of_files_come_back_or_are_missed() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &[u8]| std::fs::write(dir.path().join(name), text).unwrap();
    let many: String = (0..12_000).map(|i| format!("2026-08-28 10:12:13 line {i}\n")).collect();
    file("a.log", many.as_bytes());
    file("b.log.1", b"Aug 28 10:12:13 one\r\n\n\xff two\n three");
    file("binary.log", b"a\0b");
    file("empty.log", b"");
    file("notes.txt", b"not a log\n");
    let gzip = std::process::Command::new("gzip").arg("-k").arg(dir.path().join("a.log")).status();
    assert!(gzip.unwrap().success());
    let (address, _) = fake();
    let report = dir.path().join("report.md");
    let cli = Cli::parse_from([
        "x",
        "files",
        &dir.path().display().to_string(),
        &format!("--dir={}", dir.path().join("data").display()),
        &format!("--peer=fake=http://{address}"),
        &format!("--report={}", report.display()),
    ]);
    let Cli::Files(args) = cli else { panic!("another command") };
    files::run(&args).unwrap();
    let text = std::fs::read_to_string(&report).unwrap();
    for part in ["24003 lines, 0.001 GB of text, of 3 files", "| files read back unchanged | 3 |"] {
        assert!(text.contains(part), "{part:?} is not in\n{text}");
    }
}

#[test]
fn requests_and_lines_are_written_to_files() {
    let dir = tempfile::tempdir().unwrap();
    let run = |more: &[&str]| {
        let out = format!("--out={}", dir.path().display());
        let cli =
            Cli::parse_from(["x", "generate", "--gigabytes=0.001", "--start=7", &out].iter().chain(more));
        let Cli::Generate(args) = cli else { panic!("another command") };
        generate(&args).unwrap();
        args.shape.shape()
    };
    let shape = run(&[]);
    assert_eq!((shape.start_s, shape.end_ns()), (0, 6 * 3600 * 1_000_000_000));
    let mut text = 0;
    for connection in 0..2 {
        let file = std::fs::read(dir.path().join(format!("requests-{connection}.bin"))).unwrap();
        let mut rest = file.as_slice();
        while let Some((length, more)) = rest.split_first_chunk() {
            let (body, more) = more.split_at(u32::from_le_bytes(*length) as usize);
            text += read(body).iter().flat_map(|s| &s.1).map(|(_, line)| line.len() + 1).sum::<usize>();
            rest = more;
        }
    }
    run(&["--text"]);
    let files = std::fs::read_dir(dir.path())
        .unwrap()
        .flatten()
        .filter(|f| f.file_name().to_string_lossy().ends_with(".log"));
    let sizes: Vec<usize> = files.map(|f| f.metadata().unwrap().len() as usize).collect();
    assert_eq!((sizes.len(), sizes.iter().sum()), (200, text));
}

#[test]
fn a_running_peer_is_described_by_one_argument() {
    let p = running("loki=http://127.0.0.1:3100").unwrap();
    assert_eq!((p.address.as_str(), p.write_path.as_str(), p.pid()), ("127.0.0.1:3100", PUSH_PATH, None));
    let p = running("vl=http://h:9428/insert/,77,/data/vl").unwrap();
    assert_eq!((p.write_path.as_str(), p.pid()), ("/insert/loki/api/v1/push", Some(77)));
    for bad in ["x", "x=https://h", "x=http://h,seven"] {
        assert!(running(bad).is_err(), "{bad}");
    }
    let none = Cli::parse_from(["x", "files", "Cargo.toml"]);
    assert!(matches!(none, Cli::Files(args) if files::run(&args).is_err()));
}
