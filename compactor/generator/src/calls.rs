//! Adds spans to the span metrics. A counter cannot fall, so the next spans with the same labels correct a wrong count.

use sextant_span_metrics::{Buckets, Node, Tally, Totals};

use crate::span::{Kind, Span, Status};

/// The labels of a span, without its status.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub service: Node<'a>,
    pub name: &'a str,
    pub kind: Kind,
}

impl Call<'_> {
    pub(crate) fn totals<'t>(self, calls: &'t mut Tally<'_>, status: Status) -> &'t mut Totals {
        let Node { cluster, namespace, name: service } = self.service;
        calls.of(&[service, self.name, self.kind.label(), status.label(), cluster, namespace])
    }

    pub(crate) fn count(self, calls: &mut Tally<'_>, span: &Span) {
        let mut totals = self.totals(calls, span.status);
        if totals.excess > 0 {
            totals.excess -= 1;
            return;
        }
        let is_swapped = totals.late_errors > 0;
        if is_swapped {
            totals.late_errors -= 1;
            totals = self.totals(calls, Status::Error);
        }
        totals.count += 1;
        // The trace of a swapped span has no error to show.
        totals.histogram(0).observe(Buckets::SPANS, span.duration_ns(), (!is_swapped).then_some(&span.trace));
    }
}

/// Adds the totals of many spans, with the corrections that [`Call::count`] would have made for each.
pub(crate) fn absorb(calls: &mut Tally<'_>, mut labels: Vec<&str>, mut added: Totals) {
    let totals = calls.of(&labels);
    totals.excess -= added.split_off(totals.excess).count;
    let swapped = added.split_off(totals.late_errors);
    totals.late_errors -= swapped.count;
    totals.absorb(&added);
    if swapped.count > 0 {
        if let [_, _, _, status, ..] = &mut labels[..] {
            *status = Status::Error.label();
        }
        calls.of(&labels).absorb(&swapped);
    }
}
