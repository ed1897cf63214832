//! Tests of rulers on a store in memory, with a paused clock.
