//! Serves the S3 stand-in to other programs, and groups its requests as a provider bills them.

use std::time::Duration;

use anyhow::Result;
use sextant_testkit_stores::MockStore;

#[derive(clap::Args)]
pub struct Args {
    /// The delay of each request.
    #[arg(long, default_value_t = 20)]
    latency_ms: u64,
    /// Serve at this address until killed, and ignore the input.
    #[arg(long)]
    listen: Option<String>,
}

/// Requests so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// PUTs of objects and of multipart upload parts.
    pub puts: u64,
    /// Listings.
    pub lists: u64,
    /// GETs and HEADs of objects.
    pub gets: u64,
    /// Single and bulk deletes.
    pub deletes: u64,
}

impl Counts {
    pub fn of(store: &MockStore) -> Self {
        Self {
            puts: store.count("put") + store.count("create") + store.count("part"),
            lists: store.count("list"),
            gets: store.count("get"),
            deletes: store.count("delete") + store.count("bulk delete") + store.count("abort"),
        }
    }
}

/// Prints the flags for a sextant. Then, for each line of input, prints the reads since the last one.
pub fn run(args: &Args) -> Result<()> {
    let address = args.listen.as_deref().unwrap_or("127.0.0.1:0");
    let server = MockStore::listen(address, Duration::from_millis(args.latency_ms))?;
    if args.listen.is_some() {
        loop {
            std::thread::park();
        }
    }
    println!("{}", server.sextant_flags().join(" "));
    for line in std::io::stdin().lines() {
        line?;
        let reads = server.take_reads();
        println!("{} {} {}", reads.requests, reads.in_sequence, reads.bytes);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Client;

    #[test]
    fn objects_are_stored_listed_and_counted() {
        let server = MockStore::start();
        let mut client = Client::new(server.endpoint.trim_start_matches("http://"));
        let create = &[("If-None-Match", "*")][..];
        for (method, path, headers, body, status, expected) in [
            ("PUT", "/bucket/a/b/1", create, "one", 200, ""),
            ("PUT", "/bucket/a/b/1", create, "two", 412, ""),
            ("GET", "/bucket/a/b/1", &[("Range", "bytes=1-9")], "", 206, "ne"),
            ("PUT", "/bucket/c?partNumber=2&uploadId=1", &[], "y", 200, ""),
            ("PUT", "/bucket/c?partNumber=1&uploadId=1", &[], "x", 200, ""),
            ("POST", "/bucket/c?uploadId=1", &[], "", 200, "ETag"),
            ("GET", "/bucket/c", &[], "", 200, "xy"),
            ("GET", "/bucket?list-type=2&prefix=a%2F&delimiter=%2F", &[], "", 200, "<Prefix>a/b/</Prefix>"),
            ("POST", "/bucket?delete", &[], "<Key>c</Key>", 200, "Deleted"),
            ("GET", "/bucket/c", &[], "", 404, ""),
        ] {
            let response = client.request(method, path, headers, body.as_bytes()).unwrap();
            assert_eq!(response.status, status, "{method} {path}");
            assert!(String::from_utf8_lossy(&response.body).contains(expected), "{method} {path}");
        }
        assert_eq!(Counts::of(&server), Counts { puts: 4, lists: 1, gets: 3, deletes: 1 });
    }
}
