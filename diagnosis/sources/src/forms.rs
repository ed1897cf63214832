//! Derives the names that an OTLP metric gets under each of Prometheus' translation strategies.
//!
//! A row whose metric has a dot is of OTLP. It becomes one row for each form, and a tenant gets those whose metric it has.

use crate::{End, Source, table::Unit};

/// How names are translated.
#[derive(Clone, Copy)]
struct Form {
    keeps_dots: bool,
    has_suffixes: bool,
}

impl Form {
    /// The default first.
    const ALL: [Self; 4] = [
        Self { keeps_dots: false, has_suffixes: true },
        Self { keeps_dots: false, has_suffixes: false },
        Self { keeps_dots: true, has_suffixes: true },
        Self { keeps_dots: true, has_suffixes: false },
    ];

    fn rename(self, name: &mut String, suffix: &str) {
        if !self.keeps_dots {
            *name = name.replace('.', "_");
        }
        if self.has_suffixes {
            name.push_str(suffix);
        }
    }
}

impl Source {
    /// The rows for all of its names, with the labels of the ends that it omits.
    pub(crate) fn forms(mut self) -> Vec<Self> {
        self.target = End::of_target();
        self.is_otlp = self.count.iter().chain(&self.duration).any(|name| name.contains('.'));
        if !self.is_otlp {
            self.target.labels_mut().for_each(|name| Form::ALL[0].rename(name, ""));
            return vec![self];
        }
        let mut forms = Vec::from_iter(Form::ALL.map(|form| self.translated(form)));
        // Only a suffix can show that a sender uses another unit than its convention. Its counter does not, so that is left out.
        if self.duration.is_some() {
            let unit = if self.unit == Unit::Seconds { Unit::Milliseconds } else { Unit::Seconds };
            let other = Self { unit, count: None, has_other_unit: true, ..self };
            forms.extend(
                Form::ALL.into_iter().filter(|form| form.has_suffixes).map(|form| other.translated(form)),
            );
        }
        forms
    }

    fn translated(&self, form: Form) -> Self {
        let mut row = Self { keeps_dots: form.keeps_dots, ..self.clone() };
        let selectors =
            [&mut row.failures, &mut row.unknown, &mut row.known_if, &mut row.mistakes, &mut row.unreachable];
        for selector in selectors.into_iter().flatten().chain([&mut row.matchers]) {
            selector.metric.iter_mut().for_each(|name| form.rename(name, "_total"));
            selector.parts.iter_mut().for_each(|matcher| form.rename(&mut matcher.name, ""));
        }
        let ends = row.client.iter_mut().chain(&mut row.server).chain([&mut row.target]);
        ends.flat_map(End::labels_mut)
            .chain(row.dimensions.values_mut())
            .for_each(|name| form.rename(name, ""));
        let counter = if self.side == crate::Kind::Backlog { "" } else { "_total" };
        row.count.iter_mut().for_each(|name| form.rename(name, counter));
        row.duration.iter_mut().for_each(|name| form.rename(name, &format!("_{}", self.unit.name())));
        if let Some(newer) = &mut row.unless {
            form.rename(newer, "_seconds");
            newer.push_str("_count");
        }
        row
    }

    /// The label of a resource's attribute.
    pub fn attribute(&self, name: &str) -> String {
        if self.keeps_dots { name.to_owned() } else { name.replace('.', "_") }
    }
}
