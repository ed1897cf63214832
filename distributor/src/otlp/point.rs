//! The labels of one data point. Most are those of its resource, so they are borrowed, which a `LabelsBuilder` cannot do.

use std::borrow::Cow;

use sextant_model::{Labels, LabelsBuilder, METRIC_NAME};

use crate::place::put_merged;

/// Sorted by name, with unique names and no empty value.
#[derive(Debug, Default)]
pub(super) struct PointLabels<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

impl<'a> PointLabels<'a> {
    /// Starts with `base`, and has room for `more` labels.
    pub(super) fn over(base: &'a LabelsBuilder, more: usize) -> Self {
        let mut pairs = Vec::with_capacity(base.iter().count() + more);
        pairs.extend(base.iter().map(|(name, value)| (name.into(), value.into())));
        Self(pairs)
    }

    fn find(&self, wanted: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|(name, _)| str::cmp(name, wanted))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.find(name).ok().map(|at| &*self.0[at].1)
    }

    /// An empty value removes the label.
    pub(super) fn set(&mut self, name: impl Into<Cow<'a, str>>, value: impl Into<Cow<'a, str>>) {
        let (name, value) = (name.into(), value.into());
        match self.find(&name) {
            Ok(at) if value.is_empty() => drop(self.0.remove(at)),
            Ok(at) => self.0[at].1 = value,
            Err(_) if value.is_empty() => {}
            Err(at) => self.0.insert(at, (name, value)),
        }
    }

    /// Sets a label, moving a different existing value to a new name.
    pub(super) fn overrule(&mut self, name: &'a str, value: &'a str) {
        match self.find(name) {
            _ if value.is_empty() => {}
            Ok(at) if self.0[at].1 == value => {}
            Ok(_) => {
                self.displace(name);
                self.set(name, value);
            }
            Err(at) => self.0.insert(at, (name.into(), value.into())),
        }
    }

    /// Frees a label name by prefixing `exported_`, as a scrape does. Dropping the label would merge distinct series.
    pub(super) fn displace(&mut self, name: &str) {
        let Ok(at) = self.find(name) else { return };
        let mut free = name.to_owned();
        while self.get(&free).is_some() {
            free.insert_str(0, "exported_");
        }
        let (_, value) = self.0.remove(at);
        self.set(free, value);
    }

    /// The labels of the point's series with this metric name.
    pub(super) fn named(&self, metric: &str) -> Labels {
        let pairs = self.0.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        let all = pairs.clone().chain([(METRIC_NAME.as_bytes(), metric.as_bytes())]);
        let mut encoded = Vec::with_capacity(all.map(|(name, value)| name.len() + value.len() + 2).sum());
        put_merged(pairs, [(METRIC_NAME, metric)], &mut encoded);
        Labels::from_trusted(encoded.into())
    }

    pub(super) fn to_builder(&self) -> LabelsBuilder {
        let mut labels = LabelsBuilder::default();
        for (name, value) in &self.0 {
            labels.set(name, value);
        }
        labels
    }
}
