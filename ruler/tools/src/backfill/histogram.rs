//! Rebuilds a native histogram from the query API's JSON, which lists the bounds of its populated buckets but not its schema.

use anyhow::Result;
use serde::Deserialize;
use sextant_model::{
    CUSTOM_BUCKETS_SCHEMA, EXPONENTIAL_SCHEMA_MAX, EXPONENTIAL_SCHEMA_MIN, Histogram, Span, bucket_bound,
};

/// The boundary rule of a bucket that includes both of its bounds.
const CLOSED: u8 = 3;

#[derive(Deserialize)]
pub struct JsonHistogram {
    count: String,
    sum: String,
    /// Boundary rule, lower bound, upper bound and count, in ascending order.
    #[serde(default)]
    buckets: Vec<(u8, String, String, String)>,
}

#[derive(Clone, Copy)]
struct Bucket {
    lower: f64,
    upper: f64,
    count: f64,
}

impl JsonHistogram {
    pub fn to_histogram(&self) -> Result<Histogram> {
        let mut h = Histogram { count: self.count.parse()?, sum: self.sum.parse()?, ..Histogram::default() };
        let mut buckets = Vec::new();
        for (rule, lower, upper, count) in &self.buckets {
            let bucket = Bucket { lower: lower.parse()?, upper: upper.parse()?, count: count.parse()? };
            if *rule == CLOSED && bucket.upper.is_finite() && bucket.lower == -bucket.upper {
                (h.zero_threshold, h.zero_count) = (bucket.upper, bucket.count);
            } else {
                buckets.push(bucket);
            }
        }
        // The finest schema first: adding a coarse histogram to others would coarsen them.
        let mut schemas = (EXPONENTIAL_SCHEMA_MIN..=EXPONENTIAL_SCHEMA_MAX).rev();
        Ok(schemas
            .find_map(|schema| exponential(&h, &buckets, schema))
            .unwrap_or_else(|| custom(h, &buckets)))
    }
}

/// `None` if a bucket is not one of the schema's.
fn exponential(base: &Histogram, buckets: &[Bucket], schema: i32) -> Option<Histogram> {
    let indexed = |inner: f64, outer: f64, count: f64| {
        let index = (outer.log2() * 2f64.powi(schema)).round();
        let index = (index.abs() < 1e6).then_some(index as i32)?;
        let start = bucket_bound(index - 1, schema, &[]).max(base.zero_threshold);
        (bucket_bound(index, schema, &[]) == outer
            && (start == inner || bucket_bound(index - 1, schema, &[]) == inner))
            .then_some((index, count))
    };
    let positive = buckets.iter().filter(|b| b.upper > 0.0).map(|b| indexed(b.lower, b.upper, b.count));
    let negative =
        buckets.iter().rev().filter(|b| b.upper <= 0.0).map(|b| indexed(-b.upper, -b.lower, b.count));
    let (positive_spans, positive_buckets) = spans(positive.collect::<Option<Vec<_>>>()?);
    let (negative_spans, negative_buckets) = spans(negative.collect::<Option<Vec<_>>>()?);
    Some(Histogram {
        schema,
        positive_spans,
        positive_buckets,
        negative_spans,
        negative_buckets,
        ..base.clone()
    })
}

fn custom(base: Histogram, buckets: &[Bucket]) -> Histogram {
    let mut bounds: Vec<_> =
        buckets.iter().flat_map(|b| [b.lower, b.upper]).filter(|b| b.is_finite()).collect();
    bounds.dedup();
    let indexed = buckets.iter().map(|b| (bounds.partition_point(|bound| *bound < b.upper) as i32, b.count));
    let (positive_spans, positive_buckets) = spans(indexed.collect());
    Histogram {
        schema: CUSTOM_BUCKETS_SCHEMA,
        custom_values: bounds,
        positive_spans,
        positive_buckets,
        ..base
    }
}

/// The layout of counts with ascending indexes.
fn spans(counts: Vec<(i32, f64)>) -> (Vec<Span>, Vec<f64>) {
    let (mut spans, mut next) = (Vec::<Span>::new(), 0);
    for (index, _) in &counts {
        match spans.last_mut() {
            Some(span) if *index == next => span.length += 1,
            _ => spans.push(Span { offset: index - next, length: 1 }),
        }
        next = index + 1;
    }
    (spans, counts.into_iter().map(|(_, count)| count).collect())
}
