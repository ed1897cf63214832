//! Compares results with expectations.

use std::{collections::BTreeMap, fmt::Write};

use sextant_model::Labels;
use sextant_promql::{SequenceValue, format_float, parse_metric, parse_series};
use sextant_proto::InstantSample;
use sextant_rules::RuleAlert;

use super::format::{AlertCase, ExpectedAlert, ExpectedSample, QueryCase};

/// Says how the firing alerts differ from the expected ones, if they do.
pub fn alerts<'a>(
    case: &AlertCase,
    firing: impl Iterator<Item = &'a RuleAlert>,
    diff: bool,
) -> Result<(), String> {
    let text = |labels: &Labels, annotations: &BTreeMap<String, String>| {
        let annotations = annotations.iter().map(|(name, value)| format!("\n    {name}: {value:?}"));
        format!("{}{}", labels.pairs(), annotations.collect::<String>())
    };
    let expected = |alert: &ExpectedAlert| {
        let mut labels = Labels::from_pairs(&alert.exp_labels).map_err(|e| e.to_string())?.to_builder();
        Ok(text(&labels.set("alertname", &case.alertname).build(), &alert.exp_annotations))
    };
    let expected = case.exp_alerts.iter().map(expected).collect::<Result<_, String>>()?;
    lists(expected, firing.map(|alert| text(&alert.labels, &alert.annotations)).collect(), diff)
}

/// Says how the result of a query differs from the expected one, if it does. With `fuzzy`, the last bit of a value may.
pub fn samples(case: &QueryCase, mut got: Vec<InstantSample>, fuzzy: bool, diff: bool) -> Result<(), String> {
    let expected = case.exp_samples.iter().map(expected_sample).collect::<Result<Vec<_>, _>>()?;
    let values: BTreeMap<_, _> = expected.iter().map(|sample| (&sample.labels, sample.value)).collect();
    for sample in &mut got {
        let value = sample.value;
        let is_close =
            |near: &&f64| **near == value || (fuzzy && [near.next_down(), near.next_up()].contains(&value));
        sample.value = values.get(&sample.labels).filter(is_close).copied().unwrap_or(value);
    }
    let text = |sample: &InstantSample| {
        let value =
            sample.histogram.as_ref().map_or_else(|| format_float(sample.value), |h| h.test_expression());
        format!("{} {value}", sample.labels)
    };
    lists(expected.iter().map(text).collect(), got.iter().map(text).collect(), diff)
}

fn expected_sample(sample: &ExpectedSample) -> Result<InstantSample, String> {
    let labels = match sample.labels.trim() {
        "" => Labels::empty(),
        text => parse_metric(text).map_err(|e| format!("labels {text:?}: {e}"))?,
    };
    let histogram = match sample.histogram.trim() {
        "" => None,
        text => match parse_series(&format!("h {text}"))
            .map_err(|e| format!("histogram {text:?}: {e}"))?
            .1
            .as_slice()
        {
            [SequenceValue::Histogram(histogram, _)] => Some(histogram.clone()),
            _ => return Err(format!("{text:?} is not one histogram")),
        },
    };
    Ok(InstantSample { labels, value: sample.value, histogram })
}

/// Compares two lists in any order.
fn lists(mut expected: Vec<String>, mut got: Vec<String>, diff: bool) -> Result<(), String> {
    expected.sort();
    got.sort();
    if expected == got {
        return Ok(());
    }
    let mut text = "the results differ".to_owned();
    if diff {
        let mut surplus = BTreeMap::<_, isize>::new();
        expected.iter().for_each(|item| *surplus.entry(item).or_default() -= 1);
        got.iter().for_each(|item| *surplus.entry(item).or_default() += 1);
        text.push_str(" (- expected, + got)");
        for (item, count) in surplus {
            text += &format!("\n  {} {item}", if count < 0 { '-' } else { '+' }).repeat(count.unsigned_abs());
        }
        return Err(text);
    }
    for (title, items) in [("expected", expected), ("got", got)] {
        let items = if items.is_empty() { "nothing".to_owned() } else { items.join("\n") };
        let _ = write!(text, "\n  {title}:\n    {}", items.replace('\n', "\n    "));
    }
    Err(text)
}
