//! Simulated services, and the pages that the built-in rules make of them.
//!
//! An [`App`] describes services and their faults. A [`Player`] draws their requests, and counts them as each sender would. The `simulation`
//! gives those counts to the rules in simulated time, and the test of agreement in `dev/e2e` sends them to a real backend.
//!
//! **Architecture Invariant:** neither the requests nor their metrics depend on the rules or on Sextant's table of sources.

#![forbid(unsafe_code)]
#![deny(unreachable_pub)]

mod app;
mod incidents;
mod player;
mod requests;
mod rules;
mod senders;
mod series;
mod simulation;
mod store;
mod week;

pub use app::{App, CLUSTER, Effect, Event, Pod, Service, Timing, Workload};
pub use incidents::{Incident, Trial, lone_failures};
pub use player::{Counts, Observer, Player, Reading};
pub use requests::Request;
pub use rules::Rules;
pub use senders::{Convention, Kind, Metric, OWN_SOURCE, Reporter, Transport, pairs};
pub use simulation::{Outcome, Page};
pub use week::Week;
