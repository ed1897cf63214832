//! Connections of which one end or both cannot be read. Each request must count once on its edge, exactly if possible.

use std::sync::Arc;

use serde_json::json;
use sextant_agent_source::Pods;
use sextant_links::LinkTable;
use sextant_testkit::{eventually, free_port, kube::output, needs};
use tempfile::TempDir;

use super::{CALLS, ESTIMATED, FAILED, REQUESTS, SERVED, Session, command, evidence, http::nginx};
use crate::{profiling::containers::Cgroup, sockets::certificate, tracer::Tracer};

const ESTIMATED_CALLS: &str = "traces_spanmetrics_estimated_calls_total";
const ESTIMATED_SECONDS: &str = "traces_service_graph_estimated_request_seconds_sum";

#[needs(privilege = "bpf", program = "python3")]
#[test]
fn an_unknown_protocol_has_only_estimates() {
    let mut tracer = Tracer::start(&[]);
    output(&mut evidence(&format!("unknown_protocol {}", free_port())), "").unwrap();
    tracer.stop();
    assert_eq!([ESTIMATED, REQUESTS, CALLS].map(|name| tracer.total(name, &[])), [45.0, 0.0, 0.0]);
    assert_eq!(tracer.total(ESTIMATED_CALLS, &[SERVED]), 45.0);
    assert!(tracer.total(ESTIMATED_SECONDS, &[]) >= 0.45);
}

#[needs(privilege = "bpf", program = "openssl", python = "grpc")]
#[test]
fn calls_that_overlap_on_a_channel_do_not_seem_fast() {
    let dir = TempDir::new().unwrap();
    for (threads, expected) in [(1, 20.0..40.0), (20, 0.0..30.0)] {
        let mut tracer = Tracer::start(&[]);
        output(&mut evidence(&format!("grpc_channel {} {} {threads}", free_port(), certificate(&dir))), "")
            .unwrap();
        tracer.stop();
        for kind in [SERVED, ("span_kind", "SPAN_KIND_CLIENT")] {
            let [calls, timed, seconds] = ["calls_total", "latency_count", "latency_sum"]
                .map(|name| tracer.total(&format!("traces_spanmetrics_estimated_{name}"), &[kind]));
            println!("{threads} threads, {kind:?}: {timed} of {calls} calls took {seconds} s");
            assert!(calls >= 20.0 && expected.contains(&timed));
        }
    }
}

#[needs(privilege = "bpf", program = "python3")]
#[test]
fn a_burst_within_a_millisecond_is_noticed_at_both_ends() {
    let mut tracer = Tracer::start(&[]);
    output(&mut evidence(&format!("quick_burst {}", free_port())), "").unwrap();
    tracer.stop();
    for kind in [SERVED, ("span_kind", "SPAN_KIND_CLIENT")] {
        let names = [ESTIMATED_CALLS, "traces_spanmetrics_estimated_latency_count"];
        assert_eq!(names.map(|name| tracer.total(name, &[kind])), [120.0, 20.0], "{kind:?}");
    }
}

#[needs(privilege = "bpf", program = "nginx", program = "openssl", python = "grpc")]
#[test]
fn a_server_counts_for_an_unreadable_client_on_its_node() {
    let (dir, port) = (TempDir::new().unwrap(), free_port());
    let _server = nginx(&dir, port, "ssl http2");
    let mut tracer = Tracer::start(&[]);
    output(evidence(&format!("grpc_calls {port} tls.pem")).current_dir(&dir), &"Echo ".repeat(20)).unwrap();
    tracer.stop();
    assert!(tracer.spans(port).iter().all(|span| span.is_server));
    assert_eq!(
        [REQUESTS, FAILED, ESTIMATED].map(|name| tracer.total(name, &[("server", "nginx")])),
        [20.0, 20.0, 0.0]
    );
}

#[needs(privilege = "bpf", privilege = "netns", program = "python3", program = "openssl", program = "ip")]
#[test]
fn two_nodes_agree_on_who_counts_even_during_an_outage() {
    let dir = TempDir::new().unwrap();
    let uid = |index: usize| format!("0b1e5c52-7d0c-4c5e-a{index:03}-{:012x}", std::process::id());
    let container = |index: usize| index.to_string().repeat(64);
    let cgroups = [0, 1].map(|index| Cgroup::create(&uid(index), &container(index)));
    let script = evidence(&format!("pods 443 {}", certificate(&dir)));
    let mut peers = Session::start(
        command("unshare --net sh -ec")
            .args(["ip link set lo up; ip address add 192.0.2.9/24 dev lo; exec python3 \"$@\"", "sh"])
            .args(script.get_args())
            .args(cgroups.iter().map(|cgroup| cgroup.0.join("cgroup.procs"))),
    );
    peers.send("");

    for reads_tls in [["false", "true"], ["true", "false"], ["false", "false"], ["true", "true"]] {
        let links = Arc::new(LinkTable::new(1 << 20));
        let mut nodes = [0, 1].map(|node| {
            let pods = Pods::fixed([]);
            for (index, name) in ["front", "back"].into_iter().enumerate() {
                let status = json!({"name": "app", "containerID": format!("containerd://{}", container(index))});
                // The other node's pod has no cgroup here.
                pods.insert(&json!({
                    "metadata": {"uid": uid(if index == node { index } else { 9 }), "namespace": "shop", "name": name},
                    "status": {"podIPs": [{"ip": format!("192.0.2.{}", index + 1)}], "containerStatuses": [status]},
                }));
            }
            let flags = [("agent.ebpf.pids", ""), ("agent.ebpf.namespaces", "shop"), ("agent.ebpf.tls", reads_tls[node])];
            Tracer::on_node(&flags, pods, &links)
        });
        let mut round = |due: f64| {
            let measured: f64 = peers.send("\n").parse().unwrap();
            eventually(|| {
                let calls =
                    nodes.each_ref().map(|node| node.total(CALLS, &[]) + node.total(ESTIMATED_CALLS, &[]));
                if calls.iter().all(|&calls| calls >= due) {
                    Ok(measured)
                } else {
                    Err(format!("{reads_tls:?}: {calls:?}"))
                }
            })
        };
        let mut measured = round(18.0);
        drop(links);
        measured += round(36.0);
        nodes.iter_mut().for_each(Tracer::stop);
        let total = |name| {
            nodes.iter().map(|node| node.total(name, &[("client", "front"), ("server", "back")])).sum::<f64>()
        };
        let expected = if reads_tls.contains(&"true") { [36.0, 12.0, 0.0] } else { [0.0, 0.0, 36.0] };
        assert_eq!([REQUESTS, FAILED, ESTIMATED].map(total), expected, "{reads_tls:?}");
        // The handler takes 50 ms. A connection's first estimate may start with the end of the handshake.
        assert!((0.05 * total(ESTIMATED)..=measured + 0.3).contains(&total(ESTIMATED_SECONDS)), "{measured}");
    }
}
