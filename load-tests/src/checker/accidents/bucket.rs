//! The objects of the S3 stand-in, which needs no signature and does not paginate.

use anyhow::{Context, Result, ensure};

use crate::{
    client::{Client, percent_encoded},
    cluster::ObjectStore,
};

pub struct Bucket {
    client: Client,
    name: String,
    prefix: String,
}

impl Bucket {
    pub fn open(store: &ObjectStore) -> Result<Self> {
        let address = store.direct.as_deref().context("no S3 server")?.trim_start_matches("http://");
        let (name, prefix) = store.url.trim_start_matches("s3://").split_once('/').context("no prefix")?;
        Ok(Self { client: Client::new(address), name: name.to_owned(), prefix: prefix.to_owned() })
    }

    /// The keys, without the cluster's prefix.
    pub fn keys(&mut self) -> Result<Vec<String>> {
        let answer = self.client.request("GET", &format!("/{}?list-type=2", self.name), &[], b"")?;
        ensure!(answer.status == 200, "a backup needs xtask cluster --store light: {}", answer.summary());
        let text = String::from_utf8(answer.body)?;
        let start = format!("<Key>{}/", self.prefix);
        Ok(text
            .split(&start)
            .skip(1)
            .filter_map(|rest| Some(rest.split_once("</Key>")?.0.to_owned()))
            .collect())
    }

    /// Returns the response's body, or `None` if there is no such object.
    pub fn request(&mut self, method: &str, key: &str, body: &[u8]) -> Result<Option<Vec<u8>>> {
        let path = format!("/{}/{}/{}", self.name, self.prefix, percent_encoded(key));
        let answer = self.client.request(method, &path, &[], body)?;
        ensure!(answer.status < 300 || answer.status == 404, "{method} {key}: {}", answer.summary());
        Ok((answer.status != 404).then_some(answer.body))
    }
}
