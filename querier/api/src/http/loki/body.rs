//! JSON responses that count against the query's memory until they are sent.

use std::{
    convert::Infallible,
    ops::{Deref, DerefMut},
};

use axum::{
    body::{Body, Bytes},
    http::{StatusCode, header},
};
use sextant_model::Gaps;
use sextant_promql_eval::{EvalError, MemoryCharge, QueryMemory};

use super::{Answer, Ask};
use crate::http::{
    answers::{json_response, push_notes},
    json::push_string,
};

/// A response is kept in chunks of about this size, so that it is never copied whole.
const CHUNK_BYTES: usize = 256 << 10;

struct Chunk {
    text: Box<str>,
    _memory: MemoryCharge,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

/// A response under construction. It dereferences to its last chunk, for appending.
pub(super) struct JsonBody {
    chunks: Vec<Bytes>,
    last: String,
    memory: QueryMemory,
}

impl JsonBody {
    pub fn new(ask: &Ask, start: &str) -> Self {
        Self { chunks: Vec::new(), last: start.to_owned(), memory: ask.scope.results.memory().clone() }
    }

    /// Starts Loki's envelope, up to the value of `data`. Call it after the last read.
    pub fn success(ask: &Ask) -> Self {
        let mut body = Self::new(ask, r#"{"status":"success""#);
        push_notes(&mut body, &Gaps::warnings_of(&ask.scope.tenants), &[]);
        body.push_str(r#","data":"#);
        body
    }

    /// Appends an array, charging memory after each element.
    pub fn array<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), EvalError>,
    ) -> Result<(), EvalError> {
        self.push('[');
        for (i, item) in items.into_iter().enumerate() {
            if i > 0 {
                self.push(',');
            }
            write(self, item)?;
            if self.last.len() >= CHUNK_BYTES {
                self.end_chunk()?;
            }
        }
        self.push(']');
        Ok(())
    }

    /// Like `array`, for elements of bounded size.
    pub fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut String, T),
    ) -> Result<(), EvalError> {
        self.array(items, |out, item| {
            write(out, item);
            Ok(())
        })
    }

    pub fn strings<'a>(&mut self, items: impl IntoIterator<Item = &'a str>) -> Result<(), EvalError> {
        self.list(items, push_string)
    }

    fn end_chunk(&mut self) -> Result<(), EvalError> {
        let memory = self.memory.reserve(self.last.len())?;
        self.chunks
            .push(Bytes::from_owner(Chunk { text: std::mem::take(&mut self.last).into(), _memory: memory }));
        Ok(())
    }

    /// Appends `end` and returns the response.
    pub fn finish(mut self, end: &str) -> Answer {
        self.push_str(end);
        self.end_chunk()?;
        let length: usize = self.chunks.iter().map(Bytes::len).sum();
        let chunks = futures::stream::iter(self.chunks.into_iter().map(Ok::<_, Infallible>));
        let mut response = json_response(StatusCode::OK, Body::from_stream(chunks));
        response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
        Ok(response)
    }
}

impl Deref for JsonBody {
    type Target = String;

    fn deref(&self) -> &String {
        &self.last
    }
}

impl DerefMut for JsonBody {
    fn deref_mut(&mut self) -> &mut String {
        &mut self.last
    }
}
