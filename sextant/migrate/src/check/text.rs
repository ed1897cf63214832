//! A report as text: grouped by reason on one screen, or with every detail.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use regex::Regex;
use sextant_kubernetes::{ObjectStatus, Usage, clip};

use super::report::{Report, Skipped};

/// With the totals and the values, these fill about 50 lines.
const PROBLEM_LINES_MAX: usize = 22;
const REMARK_LINES_MAX: usize = 10;
const GAPS_MAX: usize = 2;
/// What one group shows.
const REASONS_MAX: usize = 5;
const NAMES_MAX: usize = 2;
const KINDS_MAX: usize = 4;
const REASON_CHARS_MAX: usize = 300;

/// Names and reasons come from the input, and must not control the terminal.
pub fn plain(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Objects that have the same status for the same reasons.
struct Group<'a> {
    status: Usage,
    /// Whether no object has one of these as its first reason, which is the one that decides its status.
    is_secondary: bool,
    objects: Vec<&'a ObjectStatus>,
    /// The wordings of each reason.
    reasons: Vec<BTreeSet<&'a str>>,
}

/// A reason without what differs between objects: the place before it, names and numbers.
fn cause(reason: &str) -> String {
    static PARTICULAR: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#""[^"]*"|\d+|\b(Secret|ConfigMap|add) \S+"#).expect("a valid constant")
    });
    let reason = PARTICULAR.replace_all(reason, "");
    reason.rsplit(": ").next().unwrap_or_default().to_owned()
}

/// The worst and largest come first.
fn groups(objects: &[ObjectStatus]) -> Vec<Group<'_>> {
    #[derive(Default)]
    struct Cause<'a> {
        objects: BTreeSet<usize>,
        wordings: BTreeSet<&'a str>,
        /// A verdict has its problems before its remarks.
        rank: usize,
    }
    let mut causes = BTreeMap::<_, Cause<'_>>::new();
    for (index, object) in objects.iter().enumerate() {
        for (rank, reason) in object.verdict.reasons.iter().enumerate() {
            let key = (object.verdict.status, cause(reason));
            let cause = causes.entry(key).or_insert_with(|| Cause { rank, ..Cause::default() });
            cause.objects.insert(index);
            cause.wordings.insert(reason);
            cause.rank = cause.rank.min(rank);
        }
    }
    let mut by_objects = BTreeMap::<_, Vec<_>>::new();
    for ((status, _), cause) in causes {
        by_objects.entry((status, cause.objects)).or_default().push((cause.rank, cause.wordings));
    }
    let mut sorted = Vec::from_iter(by_objects);
    sorted.iter_mut().for_each(|(_, reasons)| reasons.sort());
    sorted.sort_by_key(|((status, members), reasons)| {
        (reasons[0].0 > 0, Reverse(*status), Reverse(members.len()))
    });
    let group = |((status, members), reasons): ((Usage, BTreeSet<usize>), Vec<(usize, _)>)| Group {
        status,
        is_secondary: status != Usage::Used && reasons[0].0 > 0,
        objects: members.into_iter().map(|index| &objects[index]).collect(),
        reasons: reasons.into_iter().map(|(_, wordings)| wordings).collect(),
    };
    sorted.into_iter().map(group).collect()
}

fn name(object: &ObjectStatus) -> String {
    let slash = if object.namespace.is_empty() { "" } else { "/" };
    format!("{}{slash}{}", object.namespace, object.name)
}

fn heading(status: Usage) -> String {
    status.as_str().replace('_', " ")
}

/// The first items, and how many follow.
fn first(items: impl ExactSizeIterator<Item = String>, max: usize) -> String {
    let more = items.len().saturating_sub(max);
    let shown = Vec::from_iter(items.take(max)).join(", ");
    if more > 0 { format!("{shown} and {more} more") } else { shown }
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

impl Group<'_> {
    fn lines(&self) -> Vec<String> {
        let mut kinds = BTreeMap::<_, usize>::new();
        self.objects.iter().for_each(|object| *kinds.entry(&object.kind).or_default() += 1);
        let names = first(self.objects.iter().map(|object| name(object)), NAMES_MAX);
        let subject = match self.objects.as_slice() {
            [only] => format!("{} {names}", only.kind),
            _ => {
                format!("{}: {names}", first(kinds.iter().map(|(kind, n)| format!("{n} {kind}")), KINDS_MAX))
            }
        };
        let heading = if self.is_secondary { "also".to_owned() } else { heading(self.status) };
        let mut lines = vec![format!("{heading}: {subject}")];
        for wordings in self.reasons.iter().take(REASONS_MAX) {
            let example = clip(wordings.first().copied().unwrap_or_default(), REASON_CHARS_MAX);
            lines.push(match wordings.len() - 1 {
                0 => format!("  - {example}"),
                others => format!("  - {example} (and {others} similar)"),
            });
        }
        lines
    }
}

/// Adds the groups that fit, and says how many reasons remain.
fn fit(groups: &[Group<'_>], lines_max: usize, noun: &str, out: &mut Vec<String>) {
    let (end, mut omitted) = (out.len() + lines_max, 0);
    for group in groups {
        let lines = group.lines();
        omitted += group.reasons.len();
        if out.len() + lines.len() <= end {
            omitted -= lines.len() - 1;
            out.extend(lines);
        }
    }
    if omitted > 0 {
        out.push(format!("… and {}.", count(omitted, &format!("more {noun}"))));
    }
}

impl Report {
    pub fn summary(&self) -> String {
        let (remarks, problems): (Vec<_>, Vec<_>) =
            groups(&self.objects).into_iter().partition(|group| group.status == Usage::Used);
        let mut lines = Vec::new();
        fit(&problems, PROBLEM_LINES_MAX, "reason", &mut lines);
        fit(&remarks, REMARK_LINES_MAX, "remark", &mut lines);
        lines.extend(self.gaps.iter().take(GAPS_MAX).map(|gap| format!("note: {gap}")));
        let notes = self.notes.len() - self.skipped.other_files.len() - self.skipped.templates.len();
        if !lines.is_empty() || !self.notes.is_empty() {
            let more = match notes - self.gaps.len().min(GAPS_MAX) {
                0 => String::new(),
                more => format!(", and {}", count(more, "more note")),
            };
            lines.push(format!("--details lists every object and file{more}."));
        }
        self.finish(lines)
    }

    pub fn details(&self) -> String {
        let mut shown =
            Vec::from_iter(self.objects.iter().filter(|object| !object.verdict.reasons.is_empty()));
        shown.sort_by_key(|object| {
            (Reverse(object.verdict.status), &object.kind, &object.namespace, &object.name)
        });
        let mut lines = Vec::new();
        for object in shown {
            lines.push(format!("{}: {} {}", heading(object.verdict.status), object.kind, name(object)));
            lines.extend(object.verdict.reasons.iter().map(|reason| format!("  - {reason}")));
        }
        lines.extend(self.notes.iter().map(|note| format!("note: {note}")));
        self.finish(lines)
    }

    /// Appends what was skipped, the totals and the values.
    fn finish(&self, mut lines: Vec<String>) -> String {
        let Skipped { other_files, monitoring_files, templates, monitoring_templates, installers } =
            &self.skipped;
        let counts =
            [(templates, "unrendered template"), (installers, "Helm release or Argo CD application")];
        for (names, noun) in counts.into_iter().filter(|(names, _)| !names.is_empty()) {
            let noun = if names.len() > 1 { noun.replace(" or", "s or") } else { noun.to_owned() };
            lines.push(format!(
                "Not checked: {}. Render such input, or use --kubeconfig.",
                count(names.len(), &noun)
            ));
        }
        if !monitoring_templates.is_empty() {
            let names = first(monitoring_templates.iter().cloned(), NAMES_MAX);
            lines.push(format!("Templates that configure monitoring: {names}."));
        }
        if !other_files.is_empty() {
            let mut line = format!("Skipped: {} of other programs.", count(other_files.len(), "file"));
            if !monitoring_files.is_empty() {
                line += &format!(
                    " These seem to configure monitoring: {}.",
                    first(monitoring_files.iter().cloned(), NAMES_MAX)
                );
            }
            lines.push(line);
        }
        let [used, partly, rejected] =
            [Usage::Used, Usage::PartlyUsed, Usage::Rejected].map(|status| self.count(status));
        lines.push(format!(
            "Checked: {}. Used: {used}. Partly used: {partly}. Rejected: {rejected}.",
            self.objects.len()
        ));
        format!("{}{}", String::from_iter(lines.iter().map(|line| plain(line) + "\n")), self.values)
    }
}
