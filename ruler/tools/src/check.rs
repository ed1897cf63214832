//! `sextant rules check`.

use std::{collections::BTreeMap, io::IsTerminal, process::ExitCode};

use anyhow::{Result, ensure};
use clap::{ArgMatches, Command};
use sextant_rule_pack::replacement_warning;
use sextant_rules::{RuleGroup, RuleKind, has_manifest};

use crate::{files, flag, manifests, print};

/// The exit code for duplicates, as in promtool.
const LINT_FAILED: u8 = 3;

pub fn command() -> Command {
    Command::new("check").about("Report every error of rule files").args([
        files::argument(
            "Rule files, PrometheusRule manifests, lists of them or glob patterns [default: standard input]",
        ),
        files::language_argument(),
        flag("lint-fatal", "Exit with code 3 if a file has duplicate rules"),
        flag("ignore-unknown-fields", "Accept keys that the ruler would reject"),
    ])
}

pub fn run(matches: &ArgMatches) -> Result<ExitCode> {
    let mut paths = files::given(matches)?;
    if paths.is_empty() {
        ensure!(!std::io::stdin().is_terminal(), "name a rule file, or pipe one to standard input");
        paths.push(files::STDIN.into());
    }
    let (mut failed, mut warned) = (false, false);
    for path in paths {
        let name = files::name(&path);
        let loaded = files::read(&path).and_then(|text| {
            let groups = files::parse(
                &path,
                &text,
                files::language(matches),
                matches.get_flag("ignore-unknown-fields"),
            )?;
            Ok((groups, has_manifest(&text) || manifests::of_lists(&text).is_some()))
        });
        match loaded {
            Ok((groups, is_object)) => {
                for duplicate in duplicates(&groups) {
                    eprintln!("warning: {name}: {duplicate}");
                    warned = true;
                }
                for (group, rule) in
                    groups.iter().flat_map(|group| std::iter::repeat(group).zip(&group.rules))
                {
                    let of_object = if is_object { rule.object_warnings() } else { Default::default() };
                    let others = group.warning(rule).into_iter().chain(replacement_warning(rule));
                    for warning in of_object.iter().map(String::as_str).chain(others) {
                        eprintln!("warning: {name}: {:?} {warning}", rule.name);
                    }
                }
                let rules: usize = groups.iter().map(|group| group.rules.len()).sum();
                print(format_args!(
                    "{name}: ok, {} in {}",
                    count(rules, "rule"),
                    count(groups.len(), "group")
                ));
            }
            Err(error) => {
                eprintln!("{error:#}");
                failed = true;
            }
        }
    }
    Ok(match (failed, warned && matches.get_flag("lint-fatal")) {
        (true, _) => ExitCode::FAILURE,
        (false, true) => ExitCode::from(LINT_FAILED),
        (false, false) => ExitCode::SUCCESS,
    })
}

pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Describes the rules that have the same name and labels.
fn duplicates(groups: &[RuleGroup]) -> Vec<String> {
    let mut counts = BTreeMap::<_, usize>::new();
    for group in groups {
        for rule in &group.rules {
            let verb = if rule.kind == RuleKind::Recording { "record" } else { "raise" };
            *counts.entry((verb, &rule.name, group.labels_of(rule), &group.cluster)).or_default() += 1;
        }
    }
    let repeated = counts.into_iter().filter(|(_, count)| *count > 1);
    repeated
        .map(|((verb, name, ..), count)| format!("{count} rules {verb} {name:?} with the same labels"))
        .collect()
}
