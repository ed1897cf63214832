//! Newline-delimited JSON: VictoriaLogs' `/insert/jsonline`.

use bytes::Bytes;
use http::HeaderMap;
use sextant_model::ErrorClass;
use sextant_proto::WriteError;

use super::{
    Intake, LogAnswer, Row,
    fuzz::fuzz_intake,
    gather::Gather,
    options::{Options, unsupported},
    shape::Shape,
};
use crate::{Caller, Distributor};

impl Distributor {
    /// Stores documents. Responds with 200 if all are stored, or 400 with the reasons if some were rejected and the
    /// rest stored. `query` is the URL's query string.
    pub async fn jsonline(
        &self,
        caller: Caller<'_>,
        query: &str,
        headers: &HeaderMap,
        body: Bytes,
    ) -> LogAnswer {
        let tenant = caller.tenant;
        self.usage().received(tenant, body.len());
        let decode = |intake: &mut Intake| {
            let options = Options::parse(query, headers, |name, _| Err(unsupported(name)))?;
            let raw = intake.decompress(headers, &body)?;
            intake.identify(&[b"jsonline", &options.hash.to_le_bytes(), &raw]);
            read(&raw, &options, intake)
        };
        match self.ingest_lines(caller, decode).await {
            Ok((sent, mut intake, ())) => {
                if !sent.summary.refused.is_empty() {
                    intake.identity.partly_rejected();
                }
                LogAnswer::of_summary(&sent.summary, 200)
            }
            Err(e) => LogAnswer::of_error(&e),
        }
    }
}

fn read(raw: &[u8], options: &Options, intake: &mut Intake) -> Result<(), WriteError> {
    let text = intake.body_text(raw)?;
    let shape = Shape {
        options,
        time_fields: &["_time"],
        now_ns: intake.now_ns,
        is_scoped: intake.header.tenant.scope().is_some(),
    };
    let (mut metadata, mut labels) = (Vec::new(), Vec::new());
    let mut gather = Gather::default();
    for (i, json) in text.split('\n').enumerate().filter(|(_, json)| !json.trim().is_empty()) {
        if !intake.reserve_record(json.len()) {
            break;
        }
        match shape.apply(json, &intake.limits, &mut metadata, &mut labels) {
            Ok(shaped) => {
                let (timestamp_ns, key) = intake.identity.next(shaped.timestamp_ns, None);
                gather.set_place(&shaped.place);
                gather.add(Row { timestamp_ns, key, item: None }, shaped.line, &mut labels, &mut metadata);
            }
            Err(e) => {
                intake.summary.refused_lines += 1;
                intake.name(ErrorClass::BadRequest, |_| (String::new(), format!("line {} {e}", i + 1)));
            }
        }
        if gather.is_full() {
            gather.flush(intake, |_, _| {});
        }
    }
    gather.flush(intake, |_, _| {});
    Ok(())
}

/// Fuzz target: decodes arbitrary bytes as documents, also using the first line as parameters, and checks that the
/// batches parse.
#[doc(hidden)]
pub fn fuzz_jsonline(data: &[u8]) {
    let all =
        "_stream_fields=a,b&ignore_fields=c*,a.b&extra_fields=d=e&decolorize_fields=*&preserve_json_keys=a";
    let text = super::decoded(data);
    for query in ["", all, text.lines().next().unwrap_or_default()] {
        if let Ok(options) = Options::parse(query, &HeaderMap::new(), |name, _| Err(unsupported(name))) {
            fuzz_intake(|intake| _ = read(data, &options, intake));
        }
    }
}
