//! Classifies and prints the errors of `object_store`.

use std::error::Error as _;

use object_store::Error;

/// The response to a DELETE that we sent ourselves.
#[derive(Debug, thiserror::Error)]
#[error("DELETE {0} failed with status code: {1}")]
pub(super) struct DeleteFailed(pub String, pub http::StatusCode);

pub(super) fn generic(reason: String) -> Error {
    Error::Generic { store: "sextant", source: reason.into() }
}

/// Whether the store responded and rejected the request, as opposed to being unreachable or overloaded.
pub(super) fn is_rejection(error: &Error) -> bool {
    let Error::Generic { source, .. } = error else { return !matches!(error, Error::JoinError { .. }) };
    let causes = std::iter::successors(error.source(), |&e| e.source());
    let status = match source.downcast_ref() {
        Some(DeleteFailed(_, status)) => Some(status.as_u16()),
        None => causes.last().and_then(|cause| status_from_library_text(&cause.to_string())),
    };
    matches!(status, Some(300..=498 | 501)) && !matches!(status, Some(408 | 429))
}

/// The types that hold the status are private to `object_store`. Only the fixed ends of their messages count, never a path.
fn status_from_library_text(cause: &str) -> Option<u16> {
    match cause.strip_prefix("Server returned non-2xx status code: ") {
        // S3 reports an idle connection with 400.
        Some(response) if response.contains("<Code>RequestTimeout</Code>") => Some(408),
        Some(response) => response.get(..3)?.parse().ok(),
        // A wrong region, and the per-object error of a bulk delete.
        None if cause.starts_with("Received redirect without LOCATION") => Some(301),
        None => cause.ends_with("(code: AccessDenied)").then_some(403),
    }
}

/// The message with its root cause, and without the signature of an Azure SAS token.
pub fn describe_store_error(error: &Error) -> String {
    let mut text = error.to_string();
    let cause = std::iter::successors(error.source(), |&e| e.source()).last().map(ToString::to_string);
    if let Some(cause) = cause.filter(|cause| !text.contains(cause)) {
        text = format!("{text}: {cause}");
    }
    if text.contains("Object Lock") {
        text += "; a bucket with Object Lock needs checksum_algorithm=sha256 in store.options or --backup-options";
    }
    let mut parts = text.split("sig=");
    let first = parts.next().unwrap_or_default();
    let rest = parts.flat_map(|part| ["sig=REDACTED", part.trim_start_matches(|c| c != '&' && c != ' ')]);
    std::iter::once(first).chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sas_signatures_are_redacted() {
        let text = describe_store_error(&generic("POST /c?sv=1&sig=a%2Fb&sp=rw and /c?sig=cd in 1s".into()));
        assert!(text.ends_with("POST /c?sv=1&sig=REDACTED&sp=rw and /c?sig=REDACTED in 1s"), "{text}");
    }

    #[test]
    fn the_refusal_of_a_locked_bucket_names_the_option() {
        let refusal = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters";
        assert!(describe_store_error(&generic(refusal.into())).contains("checksum_algorithm=sha256"));
    }

    #[test]
    fn a_tenant_that_is_named_like_an_error_changes_nothing() {
        assert!(!is_rejection(&generic("GET /AccessDenied/manifest timed out".into())));
        let denied = "Server returned non-2xx status code: 403 Forbidden: <Key>RequestTimeout/manifest</Key>";
        assert!(is_rejection(&generic(denied.into())));
    }
}
