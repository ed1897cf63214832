//! `alertmanager.yml`: routes, matchers, inhibitions and time intervals.

#![forbid(unsafe_code)]
