//! Sends samples by remote write 1.0. One request is in flight at a time, so they arrive in order and memory is bounded.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use anyhow::Result;
use bytes::Bytes;
use prost::{
    Message,
    encoding::{bytes as bytes_field, double, int64, message},
};
use sextant_proto::remote_write::Label;
use sextant_runtime::fault;
use tokio::task::JoinHandle;

use crate::{
    chunk::Point,
    endpoint::{Backoff, Endpoint},
};

/// A request ends with the sample that reaches this size, uncompressed.
const REQUEST_BYTES: usize = 512 << 10;

/// Field numbers of `WriteRequest`, `TimeSeries`, `Sample` and `Histogram`.
const SERIES: u32 = 1;
const LABELS: u32 = 1;
const SAMPLES: u32 = 2;
const HISTOGRAMS: u32 = 4;
const VALUE: u32 = 1;
const TIMESTAMP: u32 = 2;
const SUM: u32 = 3;

pub struct Writer {
    endpoint: Arc<Endpoint>,
    added: BTreeMap<String, String>,
    dropped: BTreeSet<String>,
    /// The complete series of the next request.
    request: Vec<u8>,
    /// The current series: `label_bytes` of labels, then its samples.
    series: Vec<u8>,
    label_bytes: usize,
    item: Vec<u8>,
    /// Of the points of the next request.
    times: Vec<i64>,
    in_flight: Option<JoinHandle<Result<u64>>>,
    /// The acknowledged points that are beyond retention, since the last [`Self::finish`].
    expired: u64,
}

impl Writer {
    pub fn new(endpoint: Endpoint, added: BTreeMap<String, String>, dropped: BTreeSet<String>) -> Self {
        let (request, series, item) = Default::default();
        Self {
            endpoint: Arc::new(endpoint),
            added,
            dropped,
            request,
            series,
            label_bytes: 0,
            item,
            times: Vec::new(),
            in_flight: None,
            expired: 0,
        }
    }

    /// Sets the labels of the following points.
    pub fn begin_series(&mut self, mut labels: Vec<Label>) {
        self.end_series();
        labels.retain(|label| !label.value.is_empty() && !self.dropped.contains(&label.name));
        for (name, value) in &self.added {
            // Replacing a value could merge two series.
            if labels.iter().all(|label| label.name != *name) {
                labels.push(Label { name: name.clone(), value: value.clone() });
            }
        }
        labels.sort_by(|a, b| a.name.cmp(&b.name));
        self.series.clear();
        message::encode_repeated(LABELS, &labels, &mut self.series);
        self.label_bytes = self.series.len();
    }

    fn end_series(&mut self) {
        if self.series.len() > self.label_bytes {
            bytes_field::encode(SERIES, &self.series, &mut self.request);
            self.series.truncate(self.label_bytes);
        }
    }

    /// Adds a point. Floats are encoded here, since `prost` omits a field that holds -0.
    pub fn push(&mut self, point: &Point) {
        self.times.push(point.time());
        self.item.clear();
        let field = match point {
            Point::Float(time, value) => {
                double::encode(VALUE, value, &mut self.item);
                int64::encode(TIMESTAMP, time, &mut self.item);
                SAMPLES
            }
            Point::Histogram(histogram) => {
                self.item = histogram.encode_to_vec();
                if histogram.sum == 0.0 {
                    double::encode(SUM, &histogram.sum, &mut self.item);
                }
                HISTOGRAMS
            }
        };
        bytes_field::encode(field, &self.item, &mut self.series);
    }

    pub fn is_full(&self) -> bool {
        self.request.len() + self.series.len() >= REQUEST_BYTES
    }

    /// Waits for the request in flight, and starts the next one.
    pub async fn send(&mut self) -> Result<()> {
        self.end_series();
        if let Some(previous) = self.in_flight.take() {
            self.expired += previous.await??;
        }
        if !self.request.is_empty() {
            let body = snap::raw::Encoder::new().compress_vec(&self.request)?;
            self.request.clear();
            let times = std::mem::take(&mut self.times);
            self.in_flight = Some(tokio::spawn(write(self.endpoint.clone(), body.into(), times)));
        }
        Ok(())
    }

    /// Waits until every point is acknowledged. Returns how many were beyond retention.
    pub async fn finish(&mut self) -> Result<u64> {
        self.send().await?;
        self.send().await?;
        Ok(std::mem::take(&mut self.expired))
    }
}

/// Returns how many of the times are beyond retention.
async fn write(endpoint: Arc<Endpoint>, body: Bytes, times: Vec<i64>) -> Result<u64> {
    fault::hit("import.write")?;
    let mut backoff = Backoff::default();
    loop {
        match endpoint.classify(endpoint.api.write_counting_expired("", body.clone(), &times).await) {
            Ok(expired) => return Ok(expired as u64),
            Err(failure) => backoff.wait(&endpoint, failure).await?,
        }
    }
}
