//! Finds and reads rule files.

use std::{
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgMatches};
use sextant_config::text;
use sextant_proto::QueryLanguage;
use sextant_rules::{RuleError, RuleErrors, RuleGroup, parse_file, parse_file_ignoring_unknown_keys};

use crate::manifests;

/// The name of standard input.
pub const STDIN: &str = "-";
/// More than the loader accepts, so that it reports the excess.
const STDIN_BYTES_MAX: u64 = 65 << 20;

pub fn argument(help: &'static str) -> Arg {
    Arg::new("files").value_name("FILE").num_args(1..).value_parser(clap::value_parser!(PathBuf)).help(help)
}

pub fn language_argument() -> Arg {
    Arg::new("language")
        .long("language")
        .value_parser(["promql", "logql"])
        .default_value("promql")
        .help("Language of an expression that declares none and is valid in both")
}

pub fn language(matches: &ArgMatches) -> QueryLanguage {
    let is_logql = matches.get_one::<String>("language").is_some_and(|language| language == "logql");
    if is_logql { QueryLanguage::LogQl } else { QueryLanguage::PromQl }
}

/// The files that the command line names. A pattern must match one.
pub fn given(matches: &ArgMatches) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for pattern in matches.get_many::<PathBuf>("files").into_iter().flatten() {
        let found = if pattern == STDIN { vec![pattern.clone()] } else { expand(Path::new(""), pattern)? };
        ensure!(!found.is_empty(), "no file matches {}", pattern.display());
        add_new(&mut files, found);
    }
    Ok(files)
}

pub fn add_new(files: &mut Vec<PathBuf>, found: Vec<PathBuf>) {
    for file in found {
        if !files.contains(&file) {
            files.push(file);
        }
    }
}

/// The paths that a name or glob pattern matches, relative to a directory.
pub fn expand(directory: &Path, pattern: &Path) -> Result<Vec<PathBuf>> {
    if directory.join(pattern).exists() {
        return Ok(vec![directory.join(pattern)]);
    }
    let whole = Path::new(&glob::Pattern::escape(&directory.to_string_lossy())).join(pattern);
    let paths = glob::glob(&whole.to_string_lossy()).with_context(|| pattern.display().to_string())?;
    Ok(paths.collect::<Result<_, _>>()?)
}

pub fn name(path: &Path) -> String {
    if path == STDIN { "standard input".to_owned() } else { path.display().to_string() }
}

pub fn read(path: &Path) -> Result<String> {
    if path != STDIN {
        return text::read(path).with_context(|| name(path));
    }
    let mut bytes = Vec::new();
    std::io::stdin().take(STDIN_BYTES_MAX).read_to_end(&mut bytes).with_context(|| name(path))?;
    Ok(text::decode(&bytes).with_context(|| name(path))?.into_owned())
}

pub fn load(path: &Path, default: QueryLanguage, ignore_unknown_keys: bool) -> Result<Vec<RuleGroup>> {
    parse(path, &read(path)?, default, ignore_unknown_keys)
}

pub fn parse(
    path: &Path,
    text: &str,
    default: QueryLanguage,
    ignore_unknown_keys: bool,
) -> Result<Vec<RuleGroup>> {
    let parse = if ignore_unknown_keys { parse_file_ignoring_unknown_keys } else { parse_file };
    let name = name(path);
    let Some(objects) = manifests::of_lists(text) else { return Ok(parse(&name, text, default)?) };
    let (mut groups, mut errors) = (Vec::new(), Vec::new());
    let mut with_rules = objects.iter().filter(|object| manifests::has_rules(object)).peekable();
    ensure!(objects.is_empty() || with_rules.peek().is_some(), "{name}: the list has no object with rules");
    // As in the ruler, each object stands alone, so two may have groups of the same name.
    for object in with_rules {
        let [namespace, own] =
            ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or_default());
        match parse(&format!("{name}: {namespace}/{own}"), &object.to_string(), default) {
            Ok(found) => groups.extend(found),
            Err(RuleErrors(found)) => {
                errors.extend(found.into_iter().map(|error| RuleError { line: None, ..error }))
            }
        }
    }
    if errors.is_empty() { Ok(groups) } else { Err(RuleErrors(errors).into()) }
}
