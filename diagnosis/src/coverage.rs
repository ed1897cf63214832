//! Records how much of each signal a diagnosis saw, so that "no findings" is never mistaken for "could not check".

use serde::Serialize;
use sextant_model::ErrorClass;
use tokio::time::{Instant, timeout_at};

use crate::{QueryError, Result};

#[derive(Debug)]
pub struct Coverage {
    pub cluster: String,
    pub signal: &'static str,
    /// The rows in the snapshot.
    pub rows: usize,
    pub problems: Vec<String>,
    /// The limits that applied, but that every large cluster reaches.
    pub reduced: Vec<String>,
    pub first_error: Option<QueryError>,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Ok,
    Empty,
    Partial,
    Failed,
}

impl Coverage {
    pub fn new(cluster: &str, signal: &'static str) -> Self {
        Self {
            cluster: cluster.to_owned(),
            signal,
            rows: 0,
            problems: Vec::new(),
            reduced: Vec::new(),
            first_error: None,
        }
    }

    /// The value of a read, or else nothing and a recorded problem.
    pub fn accept<T: Default>(&mut self, what: &str, read: Result<T>) -> T {
        read.unwrap_or_else(|error| {
            let problem = format!("cannot read {what}: {error}");
            if !self.problems.contains(&problem) {
                self.problems.push(problem);
            }
            self.first_error.get_or_insert(error);
            T::default()
        })
    }

    pub fn status(&self) -> Status {
        match self.rows {
            0 if self.first_error.is_some() => Status::Failed,
            _ if !self.problems.is_empty() => Status::Partial,
            0 => Status::Empty,
            _ => Status::Ok,
        }
    }
}

/// Cancels a read at the deadline.
pub async fn until<T>(deadline: Instant, read: impl Future<Output = Result<T>>) -> Result<T> {
    let late = || QueryError {
        class: ErrorClass::Timeout,
        message: "it exceeded its share of the diagnosis' timeout".to_owned(),
    };
    if Instant::now() >= deadline {
        return Err(late());
    }
    timeout_at(deadline, read).await.map_err(|_| late())?
}

/// The end of the first of several equal parts of the remaining time.
pub fn share(deadline: Instant, parts: u32) -> Instant {
    let now = Instant::now();
    now + deadline.saturating_duration_since(now) / parts
}

pub fn internal(error: impl ToString) -> QueryError {
    QueryError { class: ErrorClass::Internal, message: error.to_string() }
}
