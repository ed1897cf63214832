//! Unit tests of rules, in promtool's format.

mod compare;
mod format;
mod memory;
mod scenario;

use std::{collections::HashSet, fmt, path::Path, sync::Arc};

use anyhow::{Result, bail};
use regex::Regex;
use sextant_config::yaml::{self, Document};
use sextant_proto::QueryLanguage;
use sextant_rules::RuleGroup;

use self::{format::TestFile, scenario::Scenario};
use crate::files;

#[derive(Clone, Debug, Default)]
pub struct TestOptions {
    /// If there are any, only tests whose name one of them matches run.
    pub run: Vec<Regex>,
    /// Failures list only the results that differ.
    pub diff: bool,
    /// Of rule files.
    pub ignore_unknown_fields: bool,
    pub reject_at_modifier: bool,
    pub reject_negative_offset: bool,
}

/// The results of a test file. It prints as its failures.
#[derive(Debug, Default)]
pub struct TestReport {
    /// Why no test ran.
    pub error: Option<String>,
    pub warnings: Vec<String>,
    pub tests: Vec<TestOutcome>,
}

#[derive(Debug)]
pub struct TestOutcome {
    pub name: String,
    /// Empty if it passed.
    pub failures: Vec<String>,
}

impl TestReport {
    pub fn passed(&self) -> bool {
        self.error.is_none() && self.tests.iter().all(|test| test.failures.is_empty())
    }

    fn of(run: impl FnOnce(&mut Self) -> Result<()>) -> Self {
        let mut report = Self::default();
        report.error = run(&mut report).err().map(|error| format!("{error:#}"));
        report
    }
}

impl fmt::Display for TestReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failures = self.tests.iter().flat_map(|test| {
            test.failures.iter().map(move |failure| format!("test {:?}: {failure}", test.name))
        });
        for text in self.error.iter().cloned().chain(failures) {
            text.lines().try_for_each(|line| writeln!(f, "  {line}"))?;
        }
        Ok(())
    }
}

/// Runs a test file on its `rule_files`. It starts a Tokio runtime, so it must not run in one.
pub fn test_file(path: &Path, options: &TestOptions) -> TestReport {
    TestReport::of(|report| {
        let document = Document::parse(&files::read(path)?)?;
        let file: TestFile = document.deserialize()?;
        let mut paths = Vec::new();
        for pattern in &file.rule_files {
            let found = files::expand(path.parent().unwrap_or(Path::new("")), Path::new(pattern))?;
            report.warnings.extend(found.is_empty().then(|| format!("no rule file matches {pattern}")));
            files::add_new(&mut paths, found);
        }
        let mut groups = Vec::new();
        for path in paths {
            groups.extend(files::load(&path, QueryLanguage::PromQl, options.ignore_unknown_fields)?);
        }
        run(&document, &file, groups, options, report)
    })
}

/// Like [`test_file`], but runs the text of a test file on these groups, and ignores its `rule_files`.
pub fn test_groups(text: &str, groups: &[RuleGroup], options: &TestOptions) -> TestReport {
    TestReport::of(|report| {
        let document = Document::parse(text)?;
        run(&document, &document.deserialize()?, groups.to_vec(), options, report)
    })
}

fn run(
    document: &Document,
    file: &TestFile,
    mut groups: Vec<RuleGroup>,
    options: &TestOptions,
    report: &mut TestReport,
) -> Result<()> {
    let mut listed = HashSet::new();
    if let Some(name) = file.group_eval_order.iter().find(|name| !listed.insert(*name)) {
        bail!("{}: the group {name:?} is repeated", document.place("group_eval_order").describe(""));
    }
    groups.sort_by_cached_key(|group| {
        file.group_eval_order.iter().position(|name| *name == group.name).unwrap_or(0)
    });
    let groups: Vec<_> = groups.into_iter().map(Arc::new).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    for (index, test) in file.tests.iter().enumerate() {
        if options.run.is_empty() || options.run.iter().any(|pattern| pattern.is_match(&test.name)) {
            let name = if test.name.is_empty() { format!("unnamed#{index}") } else { test.name.clone() };
            let scenario = Scenario { document, file, test, index, options };
            report.tests.push(TestOutcome { name, failures: runtime.block_on(scenario.run(&groups)) });
        }
    }
    report.warnings.extend(report.tests.is_empty().then(|| "no test ran".to_owned()));
    Ok(())
}

/// Runs arbitrary bytes as a test file without rules.
pub fn fuzz_rule_test(bytes: &[u8]) {
    if let Ok(text) = yaml::decode(bytes) {
        let report = test_groups(&text, &[], &TestOptions::default());
        assert_eq!(report.passed(), report.to_string().is_empty());
    }
}
