//! A network that delays, drops, duplicates and reorders messages, and can be partitioned.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use rand::{RngExt as _, rngs::StdRng};
use sextant_replication::{GroupId, Handler, Member, Network, NoAnswer, NodeId, Reply, Request};

use super::{disk::Machine, world::World};

/// The receiver of a node's messages: its current incarnation, until it goes down.
#[derive(Clone)]
pub struct Receiver {
    pub handler: Arc<dyn Handler>,
    pub machine: Machine,
    pub start: u64,
}

/// The network's current fault rates.
#[derive(Debug, Clone, Copy)]
pub struct Weather {
    /// Probability that a message is lost in one direction.
    pub loss: f64,
    pub doubling: f64,
    /// Probability that a message is much slower than others.
    pub straggling: f64,
    pub delay_ms_max: u64,
}

impl Weather {
    pub const FINE: Self = Self { loss: 0.0, doubling: 0.0, straggling: 0.001, delay_ms_max: 4 };
}

pub struct Wires {
    weather: Weather,
    /// Links that are cut, as (from, to).
    cut: BTreeSet<(u64, u64)>,
    receivers: BTreeMap<(u64, GroupId), Receiver>,
    /// One generator per link and group, so that messages on different links do not affect each other.
    random: BTreeMap<(u64, u64, GroupId), StdRng>,
}

/// What happens to one message.
struct Fate {
    there: Duration,
    back: Duration,
    lost: bool,
    answer_lost: bool,
    /// It arrives a second time, after this delay.
    again: Option<Duration>,
}

impl Default for Wires {
    fn default() -> Self {
        let (cut, receivers, random) = Default::default();
        Self { weather: Weather::FINE, cut, receivers, random }
    }
}

impl Wires {
    pub fn set_weather(&mut self, weather: Weather) {
        self.weather = weather;
    }

    pub fn connect(&mut self, node: u64, group: GroupId, receiver: Receiver) {
        self.receivers.insert((node, group), receiver);
    }

    pub fn disconnect(&mut self, node: u64) {
        self.receivers.retain(|(known, _), _| *known != node);
    }

    pub fn cut(&mut self, from: u64, to: u64) {
        self.cut.insert((from, to));
    }

    pub fn heal(&mut self) {
        self.cut.clear();
        self.weather = Weather::FINE;
    }

    fn receiver(&self, from: u64, to: u64, group: GroupId) -> Option<Receiver> {
        let receiver = self.receivers.get(&(to, group)).filter(|_| !self.cut.contains(&(from, to)))?;
        (!receiver.machine.is_dead()).then(|| receiver.clone())
    }

    fn fate(&mut self, from: u64, to: u64, group: GroupId, new_random: impl FnOnce() -> StdRng) -> Fate {
        let weather = self.weather;
        let random = self.random.entry((from, to, group)).or_insert_with(new_random);
        let mut delay = || {
            let straggles = random.random_bool(weather.straggling);
            let ms_max = if straggles { 1500 } else { weather.delay_ms_max };
            Duration::from_millis(random.random_range(1..=ms_max))
        };
        let (there, back, later) = (delay(), delay(), delay());
        Fate {
            there,
            back,
            lost: random.random_bool(weather.loss),
            answer_lost: random.random_bool(weather.loss),
            again: random.random_bool(weather.doubling).then_some(later * 4),
        }
    }
}

/// The network as one incarnation of a node sees it.
pub struct SimNetwork {
    pub from: u64,
    pub start: u64,
    pub machine: Machine,
    pub world: Weak<World>,
}

fn lost(reason: &str) -> NoAnswer {
    NoAnswer::Unreachable(reason.to_owned())
}

fn kind(request: &Request) -> String {
    match request {
        Request::Append(a) if a.entries.is_empty() => "beat".to_owned(),
        Request::Append(a) => {
            format!("append {} behind {:?}", a.entries.len(), a.prev_log_id.map(|l| l.index))
        }
        Request::Ballot(b) => {
            format!("ballot of {}{}", b.request.vote, if b.hand_over { " by hand" } else { "" })
        }
        Request::Checkpoint(c) => format!("checkpoint of {} bytes", c.file.len()),
        Request::HandOver(h) => format!("hand-over by {}", h.vote),
        Request::ReadIndex => "read index".to_owned(),
    }
}

#[async_trait]
impl Network for SimNetwork {
    async fn send(
        &self,
        group: GroupId,
        to: NodeId,
        _: &Member,
        request: Request,
    ) -> Result<Reply, NoAnswer> {
        let Some(world) = self.world.upgrade() else { return Err(lost("the world has ended")) };
        if self.machine.is_down(self.start) {
            return Err(lost("the sender is down"));
        }
        let (from, to) = (self.from, to.0);
        let fate =
            world.wires.lock().fate(from, to, group, || world.random(&format!("way {from} {to} {group}")));
        world.count(|c| c.messages += 1);
        let (machine, start) = (self.machine.clone(), self.start);
        // A separate task, so that a message in flight arrives even if the sender stops waiting.
        let answer = tokio::spawn(async move {
            tokio::time::sleep(fate.there).await;
            if fate.lost {
                world.count(|c| c.lost += 1);
                tokio::time::sleep(fate.back * 8).await;
                return Err(lost("lost"));
            }
            let receiver = world.wires.lock().receiver(from, to, group);
            let Some(receiver) = receiver else { return Err(lost("cut, or nobody there")) };
            world.note(|| format!("{from}>{to} {group} {}", kind(&request)));
            if let Some(later) = fate.again {
                world.count(|c| c.doubled += 1);
                let (again, world, request) = (receiver.clone(), Arc::clone(&world), request.clone());
                tokio::spawn(async move {
                    tokio::time::sleep(later).await;
                    if !again.machine.is_down(again.start) {
                        world.note(|| format!("{from}>{to} {group} again {}", kind(&request)));
                        drop(again.handler.handle(request).await);
                    }
                });
            }
            let answer = receiver.handler.handle(request).await;
            // A node that went down meanwhile sends no response.
            if receiver.machine.is_down(receiver.start) {
                return Err(lost("the receiver went down"));
            }
            tokio::time::sleep(fate.back).await;
            let is_cut = world.wires.lock().cut.contains(&(to, from));
            if is_cut || fate.answer_lost || machine.is_down(start) {
                world.count(|c| c.lost += 1);
                return Err(lost("the answer was lost"));
            }
            answer
        });
        answer.await.unwrap_or_else(|e| Err(lost(&e.to_string())))
    }
}
