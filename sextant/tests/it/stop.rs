//! SIGTERM under load shuts down cleanly within the timeout and loses no acknowledged data.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use sextant_testkit::Signal;

use crate::{
    binary::Sextant,
    ledger::{Ledger, Written, flush},
};

const WRITERS: usize = 4;

#[test]
fn a_stop_under_load_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    // Small flushes, so that one is usually in progress at shutdown.
    let args = [
        "--agent.host-metrics=false",
        "--ingester.shards=2",
        "--ingester.wal-segment-size=1MiB",
        "--ingester.flush-samples=2000",
        "--compactor.interval=1s",
    ];
    let mut ledgers: Vec<Ledger> =
        (0..WRITERS).map(|w| Ledger::new(None, &format!("stop_{w}"), 20).padded(100)).collect();
    for round in 0..3 {
        let mut sextant = Sextant::start(folder.path(), &args, None);
        let (ending, acknowledged): (Vec<_>, Vec<_>) = std::thread::scope(|scope| {
            let sextant = &sextant;
            let writers: Vec<_> = ledgers
                .iter_mut()
                .map(|ledger| {
                    scope.spawn(move || {
                        let before = ledger.acknowledged.len();
                        let ending = loop {
                            match ledger.write(sextant) {
                                Written::Acknowledged => {}
                                other => break other,
                            }
                        };
                        (ending, ledger.acknowledged.len() - before)
                    })
                })
                .collect();
            std::thread::sleep(Duration::from_millis(500 + 400 * round));
            sextant.child.signal(Signal::TERM);
            writers.into_iter().map(|w| w.join().unwrap()).unzip()
        });
        let status = sextant.stopped_within(60);
        assert!(status.success(), "{status}");
        assert!(acknowledged.iter().all(|n| *n > 0), "{acknowledged:?}");
        // A writer sees the shutdown as a closed connection or a retryable status.
        for end in ending {
            assert!(matches!(end, Written::Gone | Written::Refused(503, _)), "{end:?}");
        }
    }
    let sextant = Sextant::start(folder.path(), &args, None);
    for ledger in &ledgers {
        ledger.check(&sextant, "after stops");
    }
    assert_eq!(flush(&sextant, None), (204, String::new()));
    for ledger in &ledgers {
        ledger.check(&sextant, "after a flush");
    }
    println!("{} acknowledged", ledgers.iter().map(|l| l.acknowledged.len()).sum::<usize>());
}

#[test]
fn a_client_that_never_ends_its_request_does_not_hold_up_a_stop() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--agent.host-metrics=false", "--shutdown-timeout=1s"];
    let mut sextant = Sextant::start(folder.path(), &args, None);
    let mut ledger = Ledger::new(None, "stop", 20);
    ledger.write_all(&sextant, 5);
    let mut silent = TcpStream::connect(sextant.url.trim_start_matches("http://")).unwrap();
    silent.write_all(b"POST /api/v1/push HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\nhalf").unwrap();
    let _idle = TcpStream::connect(&sextant.grpc).unwrap();
    std::thread::sleep(Duration::from_millis(100));
    sextant.child.signal(Signal::TERM);
    let status = sextant.stopped_within(60);
    assert!(status.success(), "{status}");
    let sextant = Sextant::start(folder.path(), &args, None);
    ledger.check_stored(&sextant, "after the stop");
}

#[test]
fn a_stop_does_not_wait_for_a_client_that_sent_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--agent.host-metrics=false", "--shutdown-timeout=10m"];
    let mut sextant = Sextant::start(folder.path(), &args, None);
    let _silent = [sextant.url.trim_start_matches("http://"), &sextant.postgres, &sextant.grpc]
        .map(|to| TcpStream::connect(to).unwrap());
    // A response to a later client shows that the silent one was accepted, and blocks nobody.
    let mut later = TcpStream::connect(&sextant.grpc).unwrap();
    later.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    later.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
    later.read_exact(&mut [0]).unwrap();
    drop(later);
    sextant.child.signal(Signal::TERM);
    let status = sextant.stopped_within(60);
    assert!(status.success(), "{status}");
}
