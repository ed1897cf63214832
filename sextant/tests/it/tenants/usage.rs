//! The table `usage` over every protocol, and the same figures for operators.

use std::fs;

use arrow_flight::{
    FlightClient, Ticket,
    sql::{ProstMessageExt, TicketStatementQuery},
};
use futures::TryStreamExt;
use prost::Message;
use serde_json::json;

use super::{ARGS, Client, SERIES, command, files};
use crate::binary::Sextant;

#[test]
fn rows_are_counted_once_by_tenant_and_signal_without_reading_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let limits = dir.path().join("limits.yaml");
    fs::write(&limits, "defaults: {span_metrics: false}").unwrap();
    let limits = format!("--limits-file={}", limits.display());
    let sextant =
        Sextant::start(dir.path(), &[&ARGS[..4], &[&limits, "--ruler.builtin-rules=off"]].concat(), None);
    let [a, b, both] = ["a", "b", "a|b"].map(|tenant| Client(&sextant, tenant));
    a.write(0);
    a.flush();
    a.write(1);
    a.write_basics(2);
    b.write_basics(5);
    Client(&sextant, "c").write_basics(0);

    let mut bytes = Vec::new();
    for signal in ["logs", "metrics", "profiles", "resources", "spans"] {
        let blocks = dir.path().join("data/objects/tenants/a").join(signal).join("blocks");
        let size: u64 = files(&blocks).iter().map(|file| file.metadata().unwrap().len()).sum();
        bytes.push(
            json!({"signal": signal, "stored_bytes": size, "blocks": fs::read_dir(&blocks).unwrap().count()}),
        );
        fs::remove_dir_all(blocks).unwrap();
    }
    assert_eq!(a.sql("select signal, stored_bytes, blocks from usage order by signal"), json!(bytes));
    let columns = "tenant, signal, stored_rows, unflushed_rows, total_rows, unflushed_bytes > 0, active_series, \
        to_unixtime(oldest_time) % 100, to_unixtime(newest_time) % 100";
    let rows = both.sql(&format!("select concat_ws(' ', {columns}) as x from usage order by x"));
    let expected = [
        "a logs 8 16 24 true 8 0 2",
        "a metrics 9 17 26 true 9 0 2",
        "a profiles 1 1 2 true 0 1",
        "a resources 1 1 2 true 0 1",
        "a spans 1 1 2 true 0 1",
        "b logs 0 8 8 true 8 5 5",
        "b metrics 0 8 8 true 8 5 5",
    ];
    assert_eq!(rows, json!(expected.map(|x| json!({"x": x}))));

    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let url = format!("postgres://user@{}/b", sextant.postgres);
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        let row = client.query_one("select * from usage where signal = 'logs'", &[]).await.unwrap();
        assert_eq!((row.get("tenant"), row.get("total_rows")), ("b", SERIES));

        let endpoint = tonic::transport::Endpoint::new(format!("http://{}", sextant.grpc)).unwrap();
        let mut flight = FlightClient::new(endpoint.connect().await.unwrap());
        flight.add_header("x-scope-orgid", "a|b").unwrap();
        let ticket = TicketStatementQuery { statement_handle: "select * from usage".into() };
        let batches = flight.do_get(Ticket::new(ticket.as_any().encode_to_vec())).await.unwrap();
        let batches: Vec<_> = batches.try_collect().await.unwrap();
        assert_eq!(batches.iter().map(|batch| batch.num_rows()).sum::<usize>(), expected.len());
    });

    let items = a.get("/api/v1/usage")["data"][0]["usage"].take();
    for name in ["Rows of spans", "Rows of profiles"] {
        assert!(
            items.as_array().unwrap().iter().any(|item| item["name"] == name && item["value"] == 2.0),
            "{items}"
        );
    }
    let (is_done, table) = command(&sextant, &["usage"]);
    let tenants: String = table.lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
    assert!(is_done && tenants == "aaaaabbcc", "{table}");
    let metrics = sextant.get("/metrics").1;
    for series in
        ["ingested_lines_total{tenant=\"b\"} 8", "ingested_rows_total{tenant=\"a\",table=\"spans\"} 2"]
    {
        assert!(metrics.contains(series), "{series}: {metrics}");
    }
}
