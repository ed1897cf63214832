//! Loads probes, and decides which processes they observe.
