//! The Pyroscope query API.
