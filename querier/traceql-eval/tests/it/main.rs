//! The operators against a naive evaluator, on seeded traces and queries.

mod operators;
