//! Conversations in each protocol, and the requests that they must yield.

mod connection;
mod dns;
mod http1;
mod http2;
mod kafka;
mod mysql;
mod postgres;
mod redis;
mod routes;
mod script;
mod sql;
