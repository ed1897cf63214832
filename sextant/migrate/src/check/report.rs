//! The verdicts, and what was not checked. Its fields are those of the JSON.

use serde::Serialize;
use sextant_kubernetes::{ObjectStatus, Usage, Verdict};

use super::values::Values;

#[derive(Default, Serialize)]
pub struct Report {
    /// A file has its format as its kind.
    pub objects: Vec<ObjectStatus>,
    /// What concerns no single object.
    pub notes: Vec<String>,
    /// The notes about something that the input refers to, and that was not found.
    #[serde(skip)]
    pub gaps: Vec<String>,
    pub skipped: Skipped,
    #[serde(flatten)]
    pub values: Values,
}

/// The names of what has no verdict.
#[derive(Default, Serialize)]
pub struct Skipped {
    pub other_files: Vec<String>,
    /// The other files that seem to configure monitoring.
    pub monitoring_files: Vec<String>,
    pub templates: Vec<String>,
    /// The templates that seem to configure monitoring.
    pub monitoring_templates: Vec<String>,
    /// Objects such as a HelmRelease.
    pub installers: Vec<String>,
}

/// The verdict of something that two loaders read.
pub fn merge(mut first: Verdict, second: Verdict) -> Verdict {
    first.status = first.status.max(second.status);
    first.with_remarks(second.reasons)
}

impl Report {
    pub fn add(&mut self, kind: &str, namespace: &str, name: &str, verdict: Verdict) {
        self.objects.push(verdict.of("", kind, namespace, name));
    }

    pub fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    pub fn gap(&mut self, note: String) {
        if !self.gaps.contains(&note) {
            self.gaps.push(note.clone());
            self.notes.push(note);
        }
    }

    pub fn skip_other_file(&mut self, name: &str, has_monitoring: bool) {
        self.notes.push(format!("{name} has no known format, and was skipped."));
        self.skipped.other_files.push(name.to_owned());
        self.skipped.monitoring_files.extend(has_monitoring.then(|| name.to_owned()));
    }

    pub fn skip_template(&mut self, name: &str, has_monitoring: bool) {
        self.notes.push(format!("{name} is a template, and was skipped."));
        self.skipped.templates.push(name.to_owned());
        if has_monitoring {
            self.skipped.monitoring_templates.push(name.to_owned());
        }
    }

    pub fn has_problems(&self) -> bool {
        self.count(Usage::Used) < self.objects.len()
    }

    pub fn count(&self, status: Usage) -> usize {
        self.objects.iter().filter(|object| object.verdict.status == status).count()
    }
}
