//! Syslog over real sockets.

use std::{net::IpAddr, time::Duration};

use sextant_distributor::{SyslogOptions, SyslogService};
use sextant_limits::TenantLimits;
use sextant_model::TenantId;
use sextant_shard::ShardError;
use sextant_testkit::until_async;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::oneshot,
};

use super::stored::{lines, plain};
use crate::send::Bench;

async fn until(bench: &Bench, n: usize) -> Vec<String> {
    until_async(&format!("{n} lines"), || lines(bench).len() >= n).await;
    lines(bench)
}

fn counter(bench: &Bench, name: &str) -> u64 {
    let mut metrics = String::new();
    bench.distributor.metrics().render(&mut metrics);
    let line = metrics.lines().find_map(|l| l.strip_prefix(&format!("sextant_distributor_{name}_total ")));
    line.unwrap().parse().unwrap()
}

#[tokio::test]
async fn messages_over_tcp_udp_and_a_stream_of_somebody_else() {
    let bench = Bench::with_limits(plain());
    let (tcp, udp) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let (tcp_at, udp_at) = (tcp.local_addr().unwrap(), udp.local_addr().unwrap());
    let options = SyslogOptions { message_bytes_max: 200, ..SyslogOptions::new(TenantId::anonymous()) };
    let service = SyslogService::new(bench.distributor.clone(), options, vec![tcp], vec![udp]);
    let handle = service.handle();
    let (stop, stopped) = oneshot::channel::<()>();
    let running = tokio::spawn(service.run(async { _ = stopped.await }));

    // A write that is rejected for overload is retried, and applied once.
    for _ in 0..2 {
        bench.fake.lock().fail(ShardError::Overloaded("memory bound reached".into()));
    }
    bench.fake.lock().lose_answer();
    let mut connection = TcpStream::connect(tcp_at).await.unwrap();
    connection
        .write_all(b"<13>1 2023-11-14T22:13:20Z h1 app 7 - [a b=\"c\"] one\n43 <11>1 2023-11-14T22:13:20Z h1 app 7 - - two\nhalf")
        .await
        .unwrap();
    let stored = until(&bench, 2).await;
    let stream = r#"{app="app", host="h1", job="syslog"} "#;
    let expected =
        ["one|a_b=c facility=user proc_id=7 severity=notice", "two|facility=user proc_id=7 severity=err"];
    assert_eq!(stored, expected.map(|line| format!("{stream}0|{line}")));
    // Equal messages are stored separately.
    let sender = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    for n in [3, 4] {
        sender.send_to(b"<11>1 2023-11-14T22:13:20Z h1 app 7 - - two\n", udp_at).await.unwrap();
        until(&bench, n).await;
    }
    // A connection's last message needs no line feed, and its host is the peer.
    connection.shutdown().await.unwrap();
    until(&bench, 5).await;
    let peer: IpAddr = "192.0.2.7".parse().unwrap();
    handle.connection(&b"<30>app: x\n"[..], peer).await;
    let stored = until(&bench, 6).await;
    assert!(
        stored.iter().any(|l| l.starts_with("{host=\"127.0.0.1\", job=\"syslog\"}") && l.contains("|half|"))
    );
    assert!(stored.iter().any(|l| l.starts_with("{app=\"app\", host=\"192.0.2.7\", job=\"syslog\"}")));

    // Messages received before the shutdown are written.
    sender.send_to(b"<13>last: one\n<13>last: two", udp_at).await.unwrap();
    until_async("8 messages", || counter(&bench, "syslog_messages") >= 8).await;
    stop.send(()).unwrap();
    running.await.unwrap();
    assert_eq!(lines(&bench).len(), 8);
    assert_eq!(counter(&bench, "syslog_dropped_messages"), 0);
    assert!(TcpStream::connect(tcp_at).await.is_err());
}

#[tokio::test]
async fn silent_connections_end_and_datagrams_without_room_are_counted() {
    // Nothing is ever stored: the tenant may not write.
    let bench =
        Bench::with_limits(TenantLimits { log_ingestion_rate: 0.001, log_ingestion_burst: 1, ..plain() });
    let (tcp, udp) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let (tcp_at, udp_at) = (tcp.local_addr().unwrap(), udp.local_addr().unwrap());
    let options = SyslogOptions {
        idle_timeout: Duration::from_millis(50),
        buffer_bytes_max: 1 << 16,
        ..SyslogOptions::new(TenantId::anonymous())
    };
    let service = SyslogService::new(bench.distributor.clone(), options, vec![tcp], vec![udp]);
    let running = tokio::spawn(service.run(std::future::pending()));
    let mut connection = TcpStream::connect(tcp_at).await.unwrap();
    assert_eq!(connection.read(&mut [0; 8]).await.unwrap(), 0, "closed");
    let sender = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let message = format!("<13>x: {}", "y".repeat(30_000));
    while counter(&bench, "syslog_dropped_messages") == 0 {
        sender.send_to(message.as_bytes(), udp_at).await.unwrap();
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    running.abort();
}
