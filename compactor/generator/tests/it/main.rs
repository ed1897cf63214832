//! The generator over fake shards, a fake sink and a bucket in memory.

mod fleet;
mod graph;
mod progress;
mod rounds;
mod simulation;
mod workers;
mod world;
