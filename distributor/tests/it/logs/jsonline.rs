//! Newline-delimited JSON ingestion.

use sextant_model::TenantId;

use super::stored::{headers, jsonline, lines, plain};
use crate::send::Bench;

#[tokio::test]
async fn documents_with_parameters_and_with_headers() {
    let body = "{\"date\":\"2023-11-14T22:13:20Z\",\"log\":{\"message\":\"hello\",\"level\":\"info\"},\"stream\":\"s1\"}\n\n\
                {\"date\":\"2023-11-14T22:13:20.5Z\",\"log\":{\"message\":\"oh no\"},\"stream\":\"s2\"}\r\n";
    let query = "_stream_fields=stream&_time_field=date&_msg_field=log.message&extra_fields=dc=eu";
    let named = [
        ("vl-stream-fields", "stream"),
        ("vl-time-field", "date"),
        ("vl-msg-field", "log.message"),
        ("vl-extra-fields", "dc=eu"),
    ];
    for (query, of) in [(query, &[][..]), ("", &named)] {
        let bench = Bench::with_limits(plain());
        for _ in 0..2 {
            let answer = bench
                .distributor
                .jsonline((&TenantId::anonymous().unrestricted()).into(), query, &headers(of), body.into())
                .await;
            assert_eq!((answer.status, answer.body.as_str()), (200, ""));
        }
        assert_eq!(
            lines(&bench),
            [r#"{stream="s1"} 0|hello|dc=eu log_level=info"#, r#"{stream="s2"} 500000000|oh no|dc=eu"#]
        );
    }
}

#[tokio::test]
async fn lines_that_are_no_documents_are_named_and_the_rest_is_stored() {
    let bench = Bench::with_limits(plain());
    let body = "{\"_msg\":\"a\",\"_time\":\"0\"}\nplain\n[1]\n";
    let none = headers(&[]);
    let answer = bench
        .distributor
        .jsonline((&TenantId::anonymous().unrestricted()).into(), "", &none, body.into())
        .await;
    assert_eq!(answer.status, 400);
    assert!(answer.body.starts_with("line 2 is not a JSON object: expected value"), "{}", answer.body);
    assert!(
        answer.body.contains("\nline 3 is not a JSON object: ")
            && answer.body.ends_with("2 lines refused in all, 1 stored\n")
    );
    assert_eq!(lines(&bench), [r#"{service_name="unknown_service"} 0|a|"#]);
    let answer = bench
        .distributor
        .jsonline((&TenantId::anonymous().unrestricted()).into(), "extra_fields=x", &none, body.into())
        .await;
    assert_eq!(answer.status, 400);
}

#[tokio::test]
async fn a_journal_entry_keeps_its_time() {
    let bench = Bench::with_limits(plain());
    let entry = |us| format!(r#"{{"__REALTIME_TIMESTAMP":"{us}","MESSAGE":"up","_HOSTNAME":"h"}}"#);
    let body = ["1699999999000001", "1600000000000000"].map(entry).join("\n");
    assert_eq!(jsonline(&bench, "", &[], &body).await.status, 200);
    assert_eq!(lines(&bench), [r#"{host="h"} -999999000|up|"#, r#"{host="h"} -100000000000000000|up|"#]);
}
