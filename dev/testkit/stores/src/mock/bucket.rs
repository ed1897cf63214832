//! The subset of the S3 and GCS XML APIs that Sextant uses. It checks no signature, and does not paginate or escape listings.

use std::collections::{BTreeMap, BTreeSet};

use axum::{
    body::Bytes,
    http::{Response, request::Parts, response::Builder},
};
use chrono::{DateTime, Utc};

pub(super) struct Request {
    pub operation: &'static str,
    pub key: String,
    pub query: BTreeMap<String, String>,
    range: Option<String>,
    body: Bytes,
}

#[derive(Default)]
pub(super) struct Bucket {
    /// With the time of the write, by which a compactor tells orphans from uploads in progress.
    pub objects: BTreeMap<String, (Bytes, DateTime<Utc>)>,
    /// Parts by key and number.
    uploads: BTreeMap<String, BTreeMap<u32, Bytes>>,
}

impl Request {
    pub(super) fn new(head: &Parts, body: Bytes) -> Self {
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let query: BTreeMap<_, _> = query.into_owned().collect();
        let has = |name: &str| query.contains_key(name);
        let conditions = ["if-none-match", "x-goog-if-generation-match"];
        let operation = match head.method.as_str() {
            "PUT" if has("uploadId") => "part",
            "PUT" if conditions.iter().any(|name| head.headers.contains_key(*name)) => "create",
            "PUT" => "put",
            "POST" if has("uploadId") => "complete",
            "POST" if has("uploads") => "initiate",
            "POST" => "bulk delete",
            "DELETE" if has("uploadId") => "abort",
            "DELETE" => "delete",
            _ if has("list-type") => "list",
            _ => "get",
        };
        let key = head.uri.path().splitn(3, '/').nth(2).unwrap_or_default();
        let key = percent_encoding::percent_decode_str(key).decode_utf8_lossy().into_owned();
        let range = head.headers.get("range").and_then(|range| range.to_str().ok()).map(str::to_owned);
        // A small body would keep the connection's whole read buffer alive.
        Self { operation, key, query, range, body: Bytes::copy_from_slice(&body) }
    }
}

impl Bucket {
    pub(super) fn apply(&mut self, request: Request) -> (Builder, Bytes) {
        let Request { operation, key, query, range, body } = request;
        let parameter = |name: &str| query.get(name).map_or("", String::as_str);
        match operation {
            "get" => return self.get(&key, range.as_deref()),
            "list" => {
                return self.list(
                    parameter("prefix"),
                    parameter("start-after"),
                    query.contains_key("delimiter"),
                );
            }
            "create" if self.objects.contains_key(&key) => return empty(412),
            "create" | "put" => drop(self.objects.insert(key, (body, Utc::now()))),
            "initiate" => return xml("InitiateMultipartUploadResult", "<UploadId>1</UploadId>"),
            "part" => {
                let Ok(number) = parameter("partNumber").parse() else { return empty(400) };
                self.uploads.entry(key).or_default().insert(number, body);
            }
            "complete" => {
                let Some(parts) = self.uploads.remove(&key) else { return empty(404) };
                self.objects.insert(key, (Vec::from_iter(parts.into_values()).concat().into(), Utc::now()));
                return xml("CompleteMultipartUploadResult", "<ETag>1</ETag>");
            }
            "abort" => drop(self.uploads.remove(&key)),
            "delete" => drop(self.objects.remove(&key)),
            _ => return self.delete_all(&String::from_utf8_lossy(&body)),
        }
        empty(200)
    }

    fn get(&self, key: &str, range: Option<&str>) -> (Builder, Bytes) {
        let Some((object, time)) = self.objects.get(key) else { return empty(404) };
        let found = status(200).header("last-modified", time.format("%a, %d %b %Y %T GMT").to_string());
        let Some(range) = range else { return (found, object.clone()) };
        let Some((first, last)) = bounds(range, object.len()) else { return empty(416) };
        let range = format!("bytes {first}-{last}/{}", object.len());
        (found.status(206).header("content-range", range), object.slice(first..=last))
    }

    fn list(&self, prefix: &str, after: &str, is_delimited: bool) -> (Builder, Bytes) {
        let found = self.objects.range(prefix.to_owned()..).take_while(|(key, _)| key.starts_with(prefix));
        let entries = found.filter(|(key, _)| key.as_str() > after).map(|(key, (object, time))| {
            match key[prefix.len()..].split_once('/').filter(|_| is_delimited) {
                Some((name, _)) => {
                    format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>")
                }
                None => format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>{}</LastModified></Contents>",
                    object.len(),
                    time.format("%FT%T%.3fZ")
                ),
            }
        });
        xml("ListBucketResult", &String::from_iter(BTreeSet::from_iter(entries)))
    }

    fn delete_all(&mut self, request: &str) -> (Builder, Bytes) {
        let mut deleted = String::new();
        for (key, _) in request.split("<Key>").filter_map(|rest| rest.split_once("</Key>")) {
            self.objects.remove(key);
            deleted += &format!("<Deleted><Key>{key}</Key></Deleted>");
        }
        xml("DeleteResult", &deleted)
    }
}

/// The first and last byte of a `Range` header, if the object has any of them.
fn bounds(range: &str, size: usize) -> Option<(usize, usize)> {
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    let first = first.parse().ok()?;
    let last = last.parse().unwrap_or(usize::MAX).min(size.checked_sub(1)?);
    (first <= last).then_some((first, last))
}

fn status(code: u16) -> Builder {
    Response::builder().status(code).header("etag", "\"1\"")
}

fn empty(code: u16) -> (Builder, Bytes) {
    (status(code), Bytes::new())
}

/// It has no ETag, by which a client would take a listing for a download that it can resume.
fn xml(root: &str, content: &str) -> (Builder, Bytes) {
    (Response::builder(), format!("<{root}>{content}</{root}>").into())
}
