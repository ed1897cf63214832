//! Pyroscope's `/ingest`, independent of the server. The body is a file or a multipart form.

use std::convert::Infallible;

use bytes::Bytes;
use futures::{executor::block_on, stream};
use http::{
    HeaderMap,
    header::{CONTENT_ENCODING, CONTENT_TYPE},
};
use sextant_model::ErrorClass;
use sextant_profiles::{
    Limits,
    ingest::{self, Options, Upload},
};
use sextant_proto::WriteError;

use super::receive::undecodable;
use crate::{
    Caller, Distributor,
    body::{EVERY_ENCODING, Encoding, decompress_within, media_type, text_of},
    memory::Budget,
};

const PARTS_MAX: usize = 16;

impl Distributor {
    pub(crate) async fn ingest_profile(
        &self,
        caller: Caller<'_>,
        query: &str,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<(), WriteError> {
        let tenant = caller.tenant;
        self.usage().received(tenant, body.len());
        let bytes_max = self.max_request_bytes(tenant);
        let decode = move |limits: &Limits<'_>, budget: &Budget| {
            let parameters: Vec<_> = form_urlencoded::parse(query.as_bytes()).collect();
            let options = Options::parse(&parameters).map_err(undecodable)?;
            let encoding = Encoding::of(text_of(headers, CONTENT_ENCODING), EVERY_ENCODING)?;
            let raw = decompress_within(encoding, body.clone(), bytes_max, budget)?;
            let content_type = text_of(headers, CONTENT_TYPE);
            let [profile, prev_profile, sample_type_config, labels] = &match &*media_type(content_type) {
                "multipart/form-data" => {
                    // The parser copies the body, and then each part.
                    budget.charge(2 * raw.len())?;
                    block_on(parts(raw, content_type.unwrap_or("")))?
                }
                old @ ("binary/octet-stream+trie" | "binary/octet-stream+tree") => {
                    let reason =
                        format!("content type {old} is not accepted; send pprof, JFR or folded stacks");
                    return Err(WriteError::new(ErrorClass::UnsupportedMediaType, reason));
                }
                _ => [raw, Bytes::new(), Bytes::new(), Bytes::new()],
            };
            let upload = Upload { profile, prev_profile, sample_type_config, labels };
            Ok(ingest::decode(&options, upload, limits).map_err(undecodable)?.into())
        };
        self.receive_profiles(caller, decode).await?.into_error()
    }
}

/// The parts of a form, in the order of [`Upload`]. The body is in memory, so this never waits.
async fn parts(body: Bytes, content_type: &str) -> Result<[Bytes; 4], WriteError> {
    let invalid = |reason: &dyn std::fmt::Display| {
        WriteError::new(ErrorClass::BadRequest, format!("invalid multipart form: {reason}"))
    };
    let boundary = multer::parse_boundary(content_type).map_err(|e| invalid(&e))?;
    let mut form = multer::Multipart::new(stream::iter([Ok::<_, Infallible>(body)]), boundary);
    let mut parts: [Option<Bytes>; 4] = Default::default();
    for _ in 0..=PARTS_MAX {
        let Some(part) = form.next_field().await.map_err(|e| invalid(&e))? else {
            return match parts[0] {
                Some(_) => Ok(parts.map(Option::unwrap_or_default)),
                None => Err(invalid(&"it has no part named profile or jfr")),
            };
        };
        let index = match part.name() {
            Some("profile" | "jfr") => 0,
            Some("prev_profile") => 1,
            Some("sample_type_config") => 2,
            Some("labels") => 3,
            _ => continue,
        };
        if parts[index].replace(part.bytes().await.map_err(|e| invalid(&e))?).is_some() {
            return Err(invalid(&"a part is repeated"));
        }
    }
    Err(invalid(&format_args!("it has more than {PARTS_MAX} parts")))
}
