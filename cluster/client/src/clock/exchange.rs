//! A process tells an ingester its clock, and learns every clock that the ingester knows.
//!
//! A delayed message would look like a clock that is behind. So each side accepts readings only in a prompt answer to a message of
//! its own, which takes two calls.

use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::{
    KEEPER, millis, steady_time,
    vote::{Reported, STORE},
};
use crate::{CallError, ClusterClient};

/// The method, in the service that only the data roles may call.
pub const PATH: &str = "/sextant.v1.AlertingState/Clocks";
const ROUND_TRIP_MS_MAX: i64 = 2_000;
const PATIENCE: Duration = Duration::from_secs(4);
/// All processes ask the same few ingesters, and further ones only if too few respond.
const ASKED_AT_ONCE: usize = 3;
const ANSWERS_MIN: usize = 2;

/// Sent after the cluster's id, as a JSON array.
#[derive(Default, Serialize, Deserialize)]
pub struct Request {
    /// The stamp of the previous reply.
    echo: Option<i64>,
    clocks: Vec<Reported>,
}

#[derive(Serialize, Deserialize)]
struct Reply {
    /// The ingester's steady clock.
    stamp: i64,
    clocks: Vec<Reported>,
}

/// An ingester's encoded reply.
pub fn answer(request: Request) -> Result<Vec<u8>, String> {
    let keeper = KEEPER.get().ok_or("this process compares no clocks")?;
    let reply = keeper.with(|clocks| {
        let stamp = clocks.steady_ms;
        let Some(echo) = request.echo else { return Reply { stamp, clocks: Vec::new() } };
        if is_prompt(echo, stamp) {
            clocks.hear(request.clocks);
        }
        Reply { stamp, clocks: clocks.reports().collect() }
    });
    serde_json::to_vec(&reply).map_err(|error| error.to_string())
}

fn is_prompt(sent_ms: i64, now_ms: i64) -> bool {
    (now_ms - ROUND_TRIP_MS_MAX..=now_ms).contains(&sent_ms)
}

impl ClusterClient {
    /// Compares clocks with some of these ingesters.
    pub async fn compare_clocks(&self, mut addresses: Vec<String>) {
        addresses.sort();
        let mut answers = 0;
        for chunk in addresses.chunks(ASKED_AT_ONCE) {
            let calls =
                chunk.iter().map(|address| self.within(address, PATIENCE, self.exchange_clocks(address)));
            for result in join_all(Vec::from_iter(calls)).await {
                answers += usize::from(result.is_ok());
            }
            if answers >= ANSWERS_MIN {
                return;
            }
        }
    }

    pub(crate) async fn exchange_clocks(&self, address: &str) -> Result<(), CallError> {
        let Some(keeper) = KEEPER.get() else { return Ok(()) };
        let echo = Some(self.ask_clocks(address, Request::default()).await?.stamp);
        let sent_ms = millis(steady_time());
        let clocks = keeper.with(|clocks| {
            clocks
                .reports()
                .filter(|report| report.owner == clocks.own || report.owner.role == STORE)
                .collect()
        });
        let reply = self.ask_clocks(address, Request { echo, clocks }).await?;
        keeper.with(|clocks| {
            if is_prompt(sent_ms, clocks.steady_ms) {
                clocks.hear(reply.clocks);
            }
        });
        Ok(())
    }

    async fn ask_clocks(&self, address: &str, request: Request) -> Result<Reply, CallError> {
        let malformed =
            |e: serde_json::Error| CallError::NoAnswer { address: address.to_owned(), reason: e.to_string() };
        let body = serde_json::to_vec(&(self.cluster(), request)).map_err(malformed)?;
        serde_json::from_slice(&self.unary(address, PATH, body.into()).await?).map_err(malformed)
    }
}
