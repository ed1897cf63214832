//! `sextant rules test`.

use std::{fmt::Write, path::PathBuf, process::ExitCode};

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, ArgMatches, Command};
use regex::Regex;

use crate::{TestOptions, TestReport, check::count, files, flag, print, test_file};

const AT_MODIFIER: &str = "promql-at-modifier";
const NEGATIVE_OFFSET: &str = "promql-negative-offset";

pub fn command() -> Command {
    let list = |name: &'static str| Arg::new(name).long(name).action(ArgAction::Append);
    Command::new("test").about("Run unit tests of rules, in promtool's format").args([
        files::argument("Test files or glob patterns").required(true),
        list("run")
            .value_name("REGEX")
            .value_parser(Regex::new)
            .help("Run only the tests whose name has a match; may be repeated"),
        flag("diff", "Show only the results that differ"),
        flag("ignore-unknown-fields", "Accept keys in rule files that the ruler would reject"),
        Arg::new("junit")
            .long("junit")
            .value_name("FILE")
            .value_parser(clap::value_parser!(PathBuf))
            .help("Also write the results as JUnit XML"),
        list("disable-feature")
            .value_name("NAME")
            .value_delimiter(',')
            .value_parser([AT_MODIFIER, NEGATIVE_OFFSET])
            .help("Reject this syntax, as Prometheus did before 2.33"),
        // Scripts written for promtool pass it. Every feature is on anyway.
        list("enable-feature").hide(true),
    ])
}

pub fn run(matches: &ArgMatches) -> Result<ExitCode> {
    let disabled =
        |name| matches.get_many::<String>("disable-feature").into_iter().flatten().any(|f| f == name);
    let options = TestOptions {
        run: matches.get_many("run").into_iter().flatten().cloned().collect(),
        diff: matches.get_flag("diff"),
        ignore_unknown_fields: matches.get_flag("ignore-unknown-fields"),
        reject_at_modifier: disabled(AT_MODIFIER),
        reject_negative_offset: disabled(NEGATIVE_OFFSET),
    };
    let mut reports = Vec::new();
    for path in files::given(matches)? {
        let (name, report) = (files::name(&path), test_file(&path, &options));
        report.warnings.iter().for_each(|warning| eprintln!("warning: {name}: {warning}"));
        if report.passed() {
            print(format_args!("{name}: ok, {}", count(report.tests.len(), "test")));
        } else {
            eprintln!("{name}: FAILED\n{report}");
        }
        reports.push((name, report));
    }
    if let Some(path) = matches.get_one::<PathBuf>("junit") {
        std::fs::write(path, junit(&reports)?).with_context(|| path.display().to_string())?;
    }
    Ok(if reports.iter().all(|(_, report)| report.passed()) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn junit(reports: &[(String, TestReport)]) -> Result<String> {
    let mut xml = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n".to_owned();
    for (file, TestReport { error, tests, .. }) in reports {
        let (file, errors) = (escaped(file), usize::from(error.is_some()));
        let (all, failures) =
            (tests.len() + errors, tests.iter().filter(|test| !test.failures.is_empty()).count());
        writeln!(xml, r#"<testsuite name="{file}" tests="{all}" failures="{failures}" errors="{errors}">"#)?;
        if let Some(error) = error {
            writeln!(xml, r#"<testcase name="{file}"><error>{}</error></testcase>"#, escaped(error))?;
        }
        for test in tests {
            write!(xml, r#"<testcase name="{}">"#, escaped(&test.name))?;
            for failure in &test.failures {
                write!(xml, "<failure>{}</failure>", escaped(failure))?;
            }
            xml.push_str("</testcase>\n");
        }
        xml.push_str("</testsuite>\n");
    }
    Ok(xml + "</testsuites>\n")
}

fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;");
    text.replace(|c: char| c.is_control() && !c.is_ascii_whitespace(), "\u{fffd}")
}
