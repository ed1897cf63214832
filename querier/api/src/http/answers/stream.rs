//! Streams JSON responses. Each chunk is written after the previous one has been sent.

use axum::{BoxError, body::Body, http::StatusCode, response::Response};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use sextant_promql_eval::{Cell, QueryResult};

use super::{
    super::json::{
        push_float, push_histogram_point, push_labels, push_point, push_scalar, push_string, push_time,
    },
    json_response,
};

/// Chunk size of a streamed response, in bytes.
const PIECE: usize = 64 * 1024;

/// Points written between checks of the chunk size.
const POINTS: usize = 512;

/// Builds a JSON response by calling `write` until it returns false. A response that fits in one chunk is sent with its
/// length. Larger ones are streamed.
pub fn streamed(mut write: impl FnMut(&mut String) -> bool + Send + 'static) -> Response {
    let (first, more) = piece(String::with_capacity(1024), &mut write);
    let body = if more {
        let rest = futures::stream::unfold(Some(write), |state| async move {
            let mut write = state?;
            // A single write may exceed the chunk size.
            let (bytes, more) = piece(String::with_capacity(PIECE * 5 / 4), &mut write);
            Some((bytes, more.then_some(write)))
        });
        let all = futures::stream::once(std::future::ready(first)).chain(rest);
        yielding_body(all.map(Ok::<_, std::convert::Infallible>))
    } else {
        Body::from(first)
    };
    json_response(StatusCode::OK, body)
}

/// A body that lets other tasks run between its chunks. These are encoded and compressed on the server's threads, and one poll of a
/// connection would otherwise do that for as many as its socket takes.
pub fn yielding_body<T, E>(chunks: impl Stream<Item = Result<T, E>> + Send + 'static) -> Body
where
    T: Into<Bytes> + Send + 'static,
    E: Into<BoxError> + Send + 'static,
{
    let chunks = chunks.then(|chunk| async move {
        tokio::task::yield_now().await;
        chunk
    });
    // The compression layer polls the body again after its end.
    Body::from_stream(chunks.fuse())
}

fn piece(mut text: String, write: &mut impl FnMut(&mut String) -> bool) -> (Bytes, bool) {
    while text.len() < PIECE {
        if !write(&mut text) {
            return (Bytes::from(text), false);
        }
    }
    (Bytes::from(text), true)
}

/// Writes a query's result some points at a time.
pub struct ResultWriter {
    result: QueryResult,
    /// The number of rows in the result, and the number that are returned.
    rows: usize,
    shown: usize,
    row: usize,
    place: Place,
    /// For a matrix, `,[time,"` of each step, which all its rows repeat.
    prefixes: Vec<String>,
}

/// The writer's position within a row.
#[derive(Clone, Copy)]
enum Place {
    Begin,
    /// The next float, and whether there was one before it.
    Floats(usize, bool),
    /// The next histogram, and whether there was one before it.
    Histograms(usize, bool),
    End,
}

impl ResultWriter {
    /// A writer of a result's first `limit` series.
    pub fn new(result: QueryResult, limit: Option<usize>) -> Self {
        let rows = match &result {
            QueryResult::Vector(b) | QueryResult::Matrix(b) => b.len(),
            QueryResult::Raw(set) => set.len(),
            QueryResult::Scalar { .. } | QueryResult::String { .. } => 0,
        };
        let shown = limit.unwrap_or(usize::MAX).min(rows);
        let prefixes = match &result {
            QueryResult::Matrix(b) if shown > 0 => {
                (0..b.steps.count).map(|i| prefix(b.steps.at(i))).collect()
            }
            _ => Vec::new(),
        };
        Self { result, rows, shown, row: 0, place: Place::Begin, prefixes }
    }

    /// The result.
    pub fn result(&self) -> &QueryResult {
        &self.result
    }

    /// Whether the limit truncates the result.
    pub fn is_cut(&self) -> bool {
        self.shown < self.rows
    }

    /// Appends the next part; false at the end.
    pub fn write(&mut self, out: &mut String) -> bool {
        match &self.result {
            QueryResult::Scalar { t_ms, v } => {
                begin_seconds(out, *t_ms);
                push_scalar(out, *v);
                out.push(']');
                return false;
            }
            QueryResult::String { t_ms, s } => {
                begin_seconds(out, *t_ms);
                push_string(out, s);
                out.push(']');
                return false;
            }
            _ => {}
        }
        if let Place::Begin = self.place {
            if self.row == 0 {
                out.push('[');
            }
            if self.row >= self.shown {
                out.push(']');
                return false;
            }
            out.push_str(if self.row > 0 { ",{\"metric\":" } else { "{\"metric\":" });
        }
        self.place = match &self.result {
            QueryResult::Matrix(_) => self.matrix_part(out),
            QueryResult::Raw(_) => self.raw_part(out),
            _ => self.vector_row(out),
        };
        if let Place::End = self.place {
            out.push('}');
            self.row += 1;
            self.place = Place::Begin;
        }
        true
    }

    fn vector_row(&self, out: &mut String) -> Place {
        let QueryResult::Vector(block) = &self.result else { return Place::End };
        push_labels(out, &block.labels[self.row]);
        let t = block.steps.at(0);
        match block.row(self.row).get(0) {
            Some(Cell::Float(v)) => {
                out.push_str(",\"value\":");
                push_point(out, t, v);
            }
            Some(Cell::Histogram(h)) => {
                out.push_str(",\"histogram\":");
                push_histogram_point(out, t, &h);
            }
            None => {}
        }
        Place::End
    }

    fn matrix_part(&self, out: &mut String) -> Place {
        let QueryResult::Matrix(block) = &self.result else { return Place::End };
        let cells = block.row(self.row);
        let has_histograms = cells.has_histogram();
        let steps = block.steps.count;
        match self.place {
            Place::Floats(from, mut any) => {
                let to = (from + POINTS).min(steps);
                for step in from..to {
                    let present = cells.present[step / 64] >> (step % 64) & 1 == 1;
                    if !present || (has_histograms && cells.histogram(step).is_some()) {
                        continue;
                    }
                    if !any {
                        out.push_str(",\"values\":[");
                    }
                    out.push_str(&self.prefixes[step][usize::from(!any)..]);
                    any = true;
                    push_float(out, cells.values[step]);
                    out.push_str("\"]");
                }
                let after = if has_histograms { Place::Histograms(0, false) } else { Place::End };
                go_on(out, to < steps, any, Place::Floats(to, any), after)
            }
            Place::Histograms(from, mut any) => {
                let to = (from + POINTS).min(steps);
                for step in from..to {
                    if let Some(h) = cells.histogram(step) {
                        out.push_str(if any { "," } else { ",\"histograms\":[" });
                        any = true;
                        push_histogram_point(out, block.steps.at(step), h);
                    }
                }
                go_on(out, to < steps, any, Place::Histograms(to, any), Place::End)
            }
            Place::Begin | Place::End => {
                push_labels(out, &block.labels[self.row]);
                Place::Floats(0, false)
            }
        }
    }

    fn raw_part(&self, out: &mut String) -> Place {
        let QueryResult::Raw(set) = &self.result else { return Place::End };
        match self.place {
            Place::Floats(from, mut any) => {
                let (t, v) = set.floats(self.row);
                let to = (from + POINTS).min(t.len());
                for (&t, &v) in t[from..to].iter().zip(&v[from..to]) {
                    out.push_str(if any { "," } else { ",\"values\":[" });
                    any = true;
                    push_point(out, t, v);
                }
                go_on(out, to < t.len(), any, Place::Floats(to, any), Place::Histograms(0, false))
            }
            Place::Histograms(from, mut any) => {
                let all = set.histograms(self.row);
                let to = (from + POINTS).min(all.len());
                for h in &all[from..to] {
                    out.push_str(if any { "," } else { ",\"histograms\":[" });
                    any = true;
                    push_histogram_point(out, h.t, &h.h);
                }
                go_on(out, to < all.len(), any, Place::Histograms(to, any), Place::End)
            }
            Place::Begin | Place::End => {
                push_labels(out, &set.labels[self.row]);
                Place::Floats(0, false)
            }
        }
    }
}

fn prefix(t_ms: i64) -> String {
    let mut text = String::with_capacity(24) + ",[";
    push_time(&mut text, t_ms);
    text + ",\""
}

/// Returns the next position: `same` if the list continues, otherwise `next`, after closing the list if it was opened.
fn go_on(out: &mut String, more: bool, any: bool, same: Place, next: Place) -> Place {
    if more {
        return same;
    }
    if any {
        out.push(']');
    }
    next
}

/// Appends `[seconds,`. Scalars and strings have their time as a JSON number, without the trailing zeros that points
/// have.
fn begin_seconds(out: &mut String, t_ms: i64) {
    out.push('[');
    push_float(out, t_ms as f64 / 1000.0);
    out.push(',');
}

#[cfg(test)]
mod tests {
    use sextant_model::{Labels, SeriesBuf, SeriesSet};

    use super::*;

    #[tokio::test]
    async fn other_tasks_run_between_the_chunks_of_a_response() {
        let response = streamed(|out| {
            out.push_str(&" ".repeat(PIECE));
            true
        });
        let mut chunks = response.into_body().into_data_stream();
        for _ in 0..3 {
            chunks.next().await.unwrap().unwrap();
            assert!(futures::FutureExt::now_or_never(chunks.next()).is_none());
        }
    }

    async fn text(mut response: Response) -> (usize, String) {
        let mut stream = std::mem::take(response.body_mut()).into_data_stream();
        let (mut pieces, mut text) = (0, String::new());
        while let Some(piece) = stream.next().await {
            pieces += 1;
            text.push_str(std::str::from_utf8(&piece.unwrap()).unwrap());
        }
        assert!(stream.next().await.is_none());
        (pieces, text)
    }

    #[tokio::test]
    async fn a_long_series_is_sent_in_pieces() {
        let n = 20_000;
        let mut set = SeriesSet::new();
        for name in ["a", "b"] {
            let t: Vec<i64> = (0..n).map(|i| i * 1000).collect();
            let v = t.iter().map(|&t| t as f64).collect();
            let labels = Labels::from_pairs([("__name__", name)]).unwrap();
            set.push(labels, &SeriesBuf { t, v, ..SeriesBuf::default() });
        }
        let mut writer = ResultWriter::new(QueryResult::Raw(std::sync::Arc::new(set)), Some(1));
        assert!(writer.is_cut());
        let (pieces, text) = text(streamed(move |out| writer.write(out))).await;
        assert!(pieces > 4, "{pieces}");
        let json: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!((json.as_array().unwrap().len(), &json[0]["metric"]["__name__"]), (1, &"a".into()));
        let values = json[0]["values"].as_array().unwrap();
        assert_eq!((values.len(), &values[19_999][1]), (n as usize, &"19999000".into()));
    }

    #[tokio::test]
    async fn an_empty_answer_is_a_list() {
        let mut writer = ResultWriter::new(QueryResult::Raw(std::sync::Arc::new(SeriesSet::new())), None);
        assert_eq!(text(streamed(move |out| writer.write(out))).await, (1, "[]".to_owned()));
    }
}
