//! The audit trail: what it records, who reads it, and what it survives.

use std::{fs, path::Path};

use arrow_flight::{
    Ticket,
    flight_service_client::FlightServiceClient,
    sql::{ProstMessageExt, TicketStatementQuery},
};
use prost::Message;
use sextant_testkit::{eventually, until};

use crate::{binary::Sextant, cluster::Cluster};

fn token(user: &str) -> String {
    format!("hunter2-is-the-token-of-{user}")
}

/// Writes the credentials and the limits, and returns their flags.
fn files(dir: &Path, limits: &str) -> [String; 2] {
    let entries = [
        ("root", "tenants: '*', rights: [read, write, admin]"),
        ("ann", "tenants: [a], rights: [read, write, admin]"),
        ("reader", "tenants: [a], rights: [read]"),
        ("team", "tenants: [a], rights: [read, write, admin], scope: [{namespace: shop}]"),
    ]
    .map(|(user, access)| {
        fs::write(dir.join(user), token(user)).unwrap();
        format!("{{name: {user}, user: {user}, token_file: {user}, {access}}}")
    });
    [("auth.file", &*format!("credentials: [{}]", entries.join(", "))), ("limits-file", limits)].map(
        |(flag, text)| {
            fs::write(dir.join(flag), text).unwrap();
            format!("--{flag}={}", dir.join(flag).display())
        },
    )
}

fn start(dir: &Path, limits: &str) -> Sextant {
    let files = files(dir, limits);
    let flags = [
        "--agent.host-metrics=false",
        "--multi-tenancy",
        "--http.admin-api",
        "--audit.queries",
        &files[0],
        &files[1],
    ];
    Sextant::start(dir, &flags, None)
}

/// `caller` is `user@tenant`.
fn post(sextant: &Sextant, caller: &str, path: &str, body: &str) -> (u16, String) {
    let (user, tenant) = caller.split_once('@').unwrap();
    let kind = if body.starts_with('{') { "application/json" } else { "application/x-www-form-urlencoded" };
    let request = sextant.client.post(format!("{}{path}", sextant.url)).bearer_auth(token(user));
    let request = request.header("X-Scope-OrgID", tenant).header("Content-Type", kind);
    let response = request.body(body.to_owned()).send().unwrap();
    (response.status().as_u16(), response.text().unwrap())
}

fn rows(sextant: &Sextant, caller: &str, sql: &str) -> Vec<String> {
    let (status, csv) = post(sextant, caller, "/api/v1/sql?format=csv", sql);
    assert_eq!(status, 200, "{sql}: {csv}");
    csv.lines().skip(1).map(str::to_owned).collect()
}

#[test]
fn changes_survive_a_kill_and_deletions_until_they_expire() {
    let dir = tempfile::tempdir().unwrap();
    let mut sextant = start(dir.path(), "");
    let dashboard = r#"{"dashboard": {"uid": "d", "title": "D", "panels": []}}"#;
    let receivers = "route: {receiver: r}\nreceivers: [{name: r, webhook_configs: [{url: 'https://hook.invalid/hunter2'}]}]";
    let line = r#"{"streams": [{"stream": {"namespace": "pay"}, "values": [["1700000000000000000", "a"]]}]}"#;
    for (caller, path, body, status) in [
        ("team@a", "/loki/api/v1/push", line, 400),
        ("ann@a", "/api/v1/dashboards", dashboard, 200),
        ("team@a", "/api/v1/dashboards", dashboard, 403),
        ("root@b", "/alertmanager/api/v1/config", receivers, 201),
        ("root@a", "/api/v1/admin/flush", "", 204),
        ("ann@a", "/api/v1/rules/n", "name: g\nrules: [{record: r, expr: up}]", 202),
        ("root@__audit_trail", "/api/v1/admin/delete_tenant", "", 401),
        ("ann@a", "/api/v1/admin/tables/audit_trail/delete", "", 404),
        ("ann@a", "/api/v1/admin/delete_tenant", "", 200),
    ] {
        let response = post(&sextant, caller, path, body);
        assert_eq!(response.0, status, "{path}: {}", response.1);
    }
    sextant.kill();

    let mut sextant = start(dir.path(), "");
    let all = [
        "a,refusal,team,loki_push,,400",
        "a,change,ann,save_dashboard,uid=d,200",
        "a,refusal,team,save_dashboard,uid=d,403",
        "b,change,root,set_alertmanager_config,,201",
        ",change,root,flush,,204",
        "a,change,ann,set_rule_group,group=g; namespace=n,202",
        ",refusal,root,delete_tenant,,401",
        "a,deletion,ann,delete_rows,table=audit_trail,404",
        "a,deletion,ann,delete_tenant,,200",
    ];
    let sql = "select concat_ws(',', tenant, kind, user_name, action, object, status) from audit_trail where kind <> 'query' order by time";
    let events = |caller| Vec::from_iter(rows(&sextant, caller, sql).iter().map(|row| row.replace('"', "")));
    assert_eq!(events("root@a"), all);
    for _ in ["in the head", "merged"] {
        assert_eq!(events("ann@a"), Vec::from_iter(all.into_iter().filter(|row| row.starts_with('a'))));
        for filter in ["tenant = 'b'", "tenant in ('', 'b')", "tenant <> 'a'"] {
            assert_eq!(
                rows(&sextant, "ann@a", &format!("select count(*) from audit_trail where {filter}")),
                ["0"]
            );
        }
        assert_eq!(post(&sextant, "root@", "/api/v1/admin/flush?compact=true", "").0, 204);
    }
    assert!(!rows(&sextant, "root@a", "select * from audit_trail").concat().contains("hunter2"));
    let session = sextant.client.get(format!("{}/api/v1/session", sextant.url)).bearer_auth(token("root"));
    assert!(!session.send().unwrap().text().unwrap().contains("audit"));
    sextant.kill();

    let sextant = start(dir.path(), "defaults: {table_retention: {audit_trail: 1ms}}");
    assert_eq!(rows(&sextant, "root@a", sql), [""; 0]);
}

#[test]
fn every_protocol_is_recorded_and_serves_only_admins() {
    let dir = tempfile::tempdir().unwrap();
    let sextant = start(dir.path(), "");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let sql = "select kind from audit_trail";
    let postgres = async |user: &str| {
        let url = format!("postgres://{user}:{}@{}/a", token(user), sextant.postgres);
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        client.query(sql, &[]).await
    };
    let flight = async |user: &str| {
        let endpoint = tonic::transport::Endpoint::new(format!("http://{}", sextant.grpc)).unwrap();
        let ticket = TicketStatementQuery { statement_handle: sql.into() }.as_any().encode_to_vec();
        let mut request = tonic::Request::new(Ticket::new(ticket));
        request.metadata_mut().insert("authorization", format!("Bearer {}", token(user)).parse().unwrap());
        FlightServiceClient::new(endpoint.connect().await.unwrap()).do_get(request).await.is_ok()
    };
    let mut expected = Vec::new();
    for (user, kind, status) in [("ann", "query", 200), ("reader", "refusal", 403), ("team", "refusal", 403)]
    {
        let (caller, is_admin) = (format!("{user}@a"), status == 200);
        assert_eq!(post(&sextant, &caller, "/api/v1/sql", sql).0, status);
        assert_eq!(runtime.block_on(postgres(user)).is_ok(), is_admin);
        assert_eq!(runtime.block_on(flight(user)), is_admin);
        assert_eq!(rows(&sextant, &caller, "show tables").concat().contains("audit_trail"), is_admin);
        expected.extend(
            ["http", "postgres", "grpc"].map(|protocol| format!("{user},{kind},{protocol},{status},{sql}")),
        );
        expected.extend(["sign_in", "sign_out"].map(|kind| format!("{user},{kind},postgres,200,")));
    }
    runtime.block_on(postgres("hunter2")).unwrap_err();
    assert_eq!(post(&sextant, "reader@a", "/api/v1/query", "query=sum(up)&token=hunter2").0, 200);
    expected.extend([",refusal,postgres,401,", "reader,query,http,200,sum(up)"].map(str::to_owned));
    let sql = "select user_name, kind, protocol, status, query from audit_trail where address = '127.0.0.1'";
    eventually(|| {
        let found = rows(&sextant, "root@a", sql).join("\n").replace('"', "");
        let missing = expected.iter().find(|row| found.lines().filter(|line| line == row).count() != 1);
        missing.map_or(Ok(()), |row| Err(format!("{row} is not once in {found}")))
    });
    assert!(!rows(&sextant, "root@a", "select * from audit_trail").concat().contains("hunter2"));
}

#[test]
fn the_roles_of_a_cluster_share_one_trail() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster =
        Cluster::new(1, &["--cluster.replication=1", "--http.admin-api", &files(dir.path(), "")[0]]);
    cluster.start_all_but(&["distributor-1", "querier-1"]);
    let members = ["compactor", "distributor-0", "ingester-0", "querier-0"];
    for member in members {
        assert_eq!(post(cluster.get(member), "root@", "/-/reload", "").0, 200);
    }
    eventually(|| {
        let found = rows(cluster.get("querier-0"), "root@", "select member from audit_trail order by 1");
        if found == members { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

#[test]
fn a_change_during_an_outage_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster =
        Cluster::new(1, &["--cluster.replication=1", "--http.admin-api", &files(dir.path(), "")[0]]);
    cluster.start_all_but(&["distributor-1", "querier-1"]);
    cluster.kill("ingester-0");
    let spool = cluster.bucket().with_file_name("distributor-0/data/audit");
    // A file in the directory's place makes the first saves fail. A slow start may have used the directory.
    fs::create_dir_all(&spool).unwrap();
    fs::remove_dir_all(&spool).unwrap();
    fs::write(&spool, "").unwrap();
    assert_eq!(post(cluster.get("distributor-0"), "root@", "/-/reload", "").0, 200);
    fs::remove_file(&spool).unwrap();
    let saved = || {
        let entries = fs::read_dir(&spool).into_iter().flatten().flatten();
        entries.filter(|entry| entry.path().extension().is_some()).count()
    };
    until("the event is saved", || saved() == 1);
    cluster.kill("distributor-0");
    cluster.start("ingester-0");
    cluster.start("distributor-0");
    until("the saved event is stored", || saved() == 0);
    eventually(|| {
        let sql = "select member from audit_trail where action = 'reload'";
        let (status, csv) = post(cluster.get("querier-0"), "root@", "/api/v1/sql?format=csv", sql);
        if status == 200 && csv == "member\ndistributor-0\n" { Ok(()) } else { Err(csv) }
    });
}
