//! Tests of `alertmanager.yml`, mostly against Prometheus' `amtool`.

mod conformance;
mod files;
mod matchers;
mod routes;

use std::{fs, process::Command};

use sextant_model::Labels;
use sextant_testkit::kube::output;

/// Runs `amtool`, with a file of this text as the last argument.
fn amtool(args: &[&str], text: &str) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    output(Command::new(sextant_testkit::program("amtool")).args(args).arg(file.path()), "")
}

/// Parses `a=b c=d`.
fn labels(text: &str) -> Labels {
    Labels::from_pairs(text.split(' ').filter_map(|pair| pair.split_once('='))).unwrap()
}
