//! The HTTP requests of one notification, and what their responses mean.

use std::time::Duration;

use async_trait::async_trait;
use chrono::{DateTime, Utc};
use reqwest::StatusCode;

use super::{Http, Request, Response};
use crate::{
    DeliveryError, Memo,
    access::Access,
    error::{Result, permanent},
    pace::{Lane, Limit},
};

/// A service cannot suspend a destination for longer.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

pub(crate) struct Call {
    /// Sent in order, until one fails.
    pub requests: Vec<Request>,
    /// Sent instead if a request is rejected.
    pub fallback: Option<Request>,
    /// What `limits` and the service's requests to wait apply to.
    pub destination: String,
    pub limits: &'static [Limit],
    pub judge: fn(&Response) -> Outcome,
    /// The fields of the last response to keep as the memo.
    pub remember: &'static [&'static str],
    /// Takes the place of `requests`.
    pub dialogue: Option<Box<dyn Dialogue>>,
}

/// Requests that depend on earlier responses. A retry starts again with the first.
#[async_trait]
pub(crate) trait Dialogue: Send + Sync {
    async fn run(&self, session: &Session<'_>) -> Result<()>;
}

/// Sends the requests of one attempt.
pub(crate) struct Session<'a> {
    pub http: &'a Http,
    pub access: &'a Access,
    lane: &'a Lane,
    idempotency_key: &'a str,
    judge: fn(&Response) -> Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Delivered,
    Retry,
    Rejected,
}

impl Outcome {
    pub fn of(status: StatusCode) -> Self {
        match status.as_u16() {
            200..300 => Self::Delivered,
            408 | 429 | 500..600 => Self::Retry,
            _ => Self::Rejected,
        }
    }
}

impl Call {
    /// One request, whose URL is the destination and whose status tells the outcome.
    pub fn new(request: Request, limits: &'static [Limit]) -> Self {
        Self {
            destination: request.url.to_string(),
            requests: vec![request],
            fallback: None,
            limits,
            judge: |response| Outcome::of(response.status),
            remember: &[],
            dialogue: None,
        }
    }

    pub fn of_dialogue(
        destination: String,
        dialogue: impl Dialogue + 'static,
        judge: fn(&Response) -> Outcome,
    ) -> Self {
        Self {
            destination,
            requests: Vec::new(),
            fallback: None,
            limits: &[],
            judge,
            remember: &[],
            dialogue: Some(Box::new(dialogue)),
        }
    }

    /// For a URL that accounts share, so that one's rate limit does not hold up the others.
    pub fn of_account(self, secret: &str) -> Self {
        Self { destination: format!("{} {secret}", self.destination), ..self }
    }

    pub async fn send(
        &self,
        http: &Http,
        access: &Access,
        lane: &Lane,
        idempotency_key: &str,
    ) -> Result<Memo> {
        let session = Session { http, access, lane, idempotency_key, judge: self.judge };
        if let Some(dialogue) = &self.dialogue {
            dialogue.run(&session).await?;
        }
        let mut memo = Memo::new();
        for request in &self.requests {
            let mut response = http.send(request, access, idempotency_key).await?;
            if let (Outcome::Rejected, Some(fallback)) = ((self.judge)(&response), &self.fallback) {
                lane.turn(self.limits).await;
                response = http.send(fallback, access, idempotency_key).await?;
            }
            let response = session.accept(response)?;
            let field =
                |name: &&str| Some(((*name).to_owned(), response.json.get(name)?.as_str()?.to_owned()));
            memo.extend(self.remember.iter().filter_map(field));
        }
        Ok(memo)
    }
}

impl Session<'_> {
    /// Fails unless the service accepts the request.
    pub async fn send(&self, request: &Request) -> Result<Response> {
        self.accept(self.http.send(request, self.access, self.idempotency_key).await?)
    }

    fn accept(&self, response: Response) -> Result<Response> {
        let outcome = (self.judge)(&response);
        // Discord announces the end of its allowance in advance.
        let is_exhausted = response.header("x-ratelimit-remaining") == Some("0");
        let pause = match outcome {
            Outcome::Retry => response.retry_after(),
            _ => response.header("x-ratelimit-reset-after").filter(|_| is_exhausted).and_then(seconds),
        };
        if let Some(pause) = pause {
            self.lane.hold(pause);
        }
        if outcome != Outcome::Delivered {
            return Err(response.error(outcome, self.access));
        }
        Ok(response)
    }
}

impl Response {
    pub(super) fn error(&self, outcome: Outcome, access: &Access) -> DeliveryError {
        let but = if self.status.is_success() { ", but did not accept the message" } else { "" };
        let reason = format!("{} responded with {}{but}{}", self.host, self.status, access.quote(&self.body));
        match outcome {
            Outcome::Retry => DeliveryError::Retryable { reason, after: self.retry_after() },
            _ => permanent(reason),
        }
    }

    /// The longest wait that the response asks for, in any service's way.
    fn retry_after(&self) -> Option<Duration> {
        let until = |date| {
            let wait = DateTime::parse_from_rfc2822(date)
                .ok()?
                .signed_duration_since(DateTime::<Utc>::from(sextant_model::clock::now()));
            Some(wait.to_std().unwrap_or_default().min(RETRY_AFTER_MAX))
        };
        let header = self.header("retry-after").and_then(|text| seconds(text).or_else(|| until(text)));
        let period = self
            .header("x-ratelimit-period-in-sec")
            .filter(|_| self.status.as_u16() == 429)
            .and_then(seconds);
        let body = ["/retry_after", "/parameters/retry_after"]
            .map(|path| bounded(self.json.pointer(path)?.as_f64()?));
        body.into_iter().chain([header.or(period)]).flatten().max()
    }
}

fn seconds(text: &str) -> Option<Duration> {
    bounded(text.trim().parse().ok()?)
}

fn bounded(seconds: f64) -> Option<Duration> {
    Duration::try_from_secs_f64(seconds.clamp(0.0, RETRY_AFTER_MAX.as_secs_f64())).ok()
}
