//! Every way in which a record can arrive.

use super::{
    model::{
        Name::{self, Cluster, Container, Namespace, Node, Pod},
        Record,
        Signal::{self, Logs, Metrics, Profiles, Spans},
    },
    site::Site,
    wire,
};

pub const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";
const PROTOBUF: &str = "application/x-protobuf";
const WRITE_2: &str = "application/x-protobuf;proto=io.prometheus.write.v2.Request";
const LOKI: &str = "/loki/api/v1/push";
const PUSH: &str = "/api/v1/push";

const AT_AGENT: &[(Name, &str)] = &[(Cluster, "eu"), (Node, "node-a")];
const IN_CONTROL_PLANE: &[(Name, &str)] =
    &[(Cluster, "eu"), (Namespace, ""), (Pod, ""), (Container, ""), (Node, "")];
const NOWHERE: &[(Name, &str)] = &[(Cluster, ""), (Namespace, ""), (Pod, ""), (Container, ""), (Node, "")];

#[derive(Clone, Copy)]
pub struct Sender {
    pub name: &'static str,
    pub signals: &'static [Signal],
    /// The parts of the place that are the same in all its records.
    pub fixed: &'static [(Name, &'static str)],
    /// Takes records of one signal.
    pub send: fn(&Site, &[Record]),
}

impl Sender {
    const fn new(name: &'static str, signals: &'static [Signal], send: fn(&Site, &[Record])) -> Self {
        Self { name, signals, fixed: &[], send }
    }

    const fn at(self, fixed: &'static [(Name, &'static str)]) -> Self {
        Self { fixed, ..self }
    }
}

/// These have only OpenTelemetry's names for the place.
pub const COLLECTORS: &[Sender] = &[
    Sender::new("OTLP JSON", &Signal::ALL, |site, all| site.push(otlp_path(all), JSON, wire::otlp_json(all))),
    Sender::new("OTLP protobuf", &[Metrics, Logs, Spans], |site, all| {
        site.push(otlp_path(all), PROTOBUF, wire::otlp_protobuf(all));
    }),
    Sender::new("OTLP gRPC", &[Metrics, Logs, Spans], |site, all| {
        let service = match all[0].signal {
            Metrics => "metrics.v1.Metrics",
            Logs => "logs.v1.Logs",
            _ => "trace.v1.Trace",
        };
        site.call(
            &format!("/opentelemetry.proto.collector.{service}Service/Export"),
            &wire::otlp_protobuf(all),
        );
    }),
    Sender::new("the Collector's remote write 1", &[Metrics], |site, all| {
        site.push(PUSH, PROTOBUF, wire::remote_write_1(all, wire::resource_labels));
    }),
    Sender::new("the Collector's remote write 2", &[Metrics], |site, all| {
        site.push(PUSH, WRITE_2, wire::remote_write_2(all, wire::resource_labels));
    }),
];

pub const OTHERS: &[Sender] = &[
    Sender::new("OTLP to the agent", &Signal::ALL, |site, all| {
        site.push_to_agent(otlp_path(all), wire::otlp_json(all));
    })
    .at(AT_AGENT),
    Sender::new("remote write 1", &[Metrics], |site, all| {
        site.push(PUSH, PROTOBUF, wire::remote_write_1(all, wire::labels))
    }),
    Sender::new("remote write 2", &[Metrics], |site, all| {
        site.push(PUSH, WRITE_2, wire::remote_write_2(all, wire::labels))
    }),
    Sender::new("Loki protobuf", &[Logs], |site, all| site.push(LOKI, PROTOBUF, wire::loki_protobuf(all))),
    Sender::new("Loki with metadata", &[Logs], |site, all| {
        site.push(LOKI, JSON, wire::loki_with_metadata(all))
    }),
    Sender::new("Fluent Bit's Loki", &[Logs], |site, all| {
        site.push(LOKI, JSON, wire::loki_of_fluent_bit(all, wire::labels, wire::merged))
    }),
    Sender::new("Fluent Bit's Loki without Merge_Log", &[Logs], |site, all| {
        site.push(LOKI, JSON, wire::loki_of_fluent_bit(all, wire::labels, wire::unmerged));
    }),
    Sender::new("Elasticsearch", &[Logs], |site, all| documents(site, "/_bulk", all, wire::bulk_item)),
    Sender::new("JSON lines", &[Logs], |site, all| {
        documents(site, "/insert/jsonline", all, |record| wire::document(record, "date"));
    }),
    Sender::new("forward", &[Logs], |site, all| Site::stream(&site.forward, &wire::forward(all)))
        .at(AT_AGENT),
    Sender::new("syslog", &[Logs], |site, all| {
        Site::stream(&site.syslog, String::from_iter(all.iter().map(wire::syslog)).as_bytes());
    })
    .at(NOWHERE),
    Sender::new("Pub/Sub", &[Logs], |site, all| {
        all.iter().for_each(|record| site.push("/api/v1/cloud/pubsub", JSON, wire::pubsub(record)));
    }),
    Sender::new("Firehose", &[Logs], |site, all| {
        site.push("/api/v1/cloud/firehose", JSON, wire::firehose(all))
    })
    .at(IN_CONTROL_PLANE),
    Sender::new("Azure", &[Logs], |site, all| site.push("/api/v1/cloud/azure", JSON, wire::azure(all)))
        .at(IN_CONTROL_PLANE),
    Sender::new("Zipkin", &[Spans], |site, all| site.push("/api/v2/spans", JSON, wire::zipkin(all))),
    Sender::new("Jaeger Thrift", &[Spans], |site, all| {
        all.iter()
            .for_each(|record| site.push("/api/traces", "application/x-thrift", wire::jaeger_thrift(record)));
    }),
    Sender::new("Jaeger gRPC", &[Spans], |site, all| {
        for record in all {
            site.call("/jaeger.api_v2.CollectorService/PostSpans", &wire::jaeger_protobuf(record));
        }
    }),
    Sender::new("an upload", &[Profiles], |site, all| {
        all.iter()
            .map(wire::upload)
            .for_each(|(path, body)| site.push(&path, "application/octet-stream", body));
    }),
    Sender::new("Pyroscope", &[Profiles], |site, all| {
        site.push("/push.v1.PusherService/Push", "application/proto", wire::pyroscope(all));
    }),
    Sender::new("Parca", &[Profiles], |site, all| {
        site.call("/parca.profilestore.v1alpha1.ProfileStoreService/WriteRaw", &wire::parca(all));
    }),
];

/// Only the text of its lines names the pod.
pub const UNLABELLED: &[Sender] = &[Sender::new("Fluent Bit's Loki without labels", &[Logs], |site, all| {
    site.push(LOKI, JSON, wire::loki_of_fluent_bit(all, wire::cluster_label, wire::merged));
})];

/// An edge has the places of its two ends. Retention and deletions see them, but PromQL and relabelling see its labels.
pub const EDGES: &[Sender] = &[Sender::new("the service graph", &[Metrics], |site, all| {
    site.push(PUSH, PROTOBUF, wire::remote_write_1(all, wire::edge_labels));
})
.at(&[(Pod, ""), (Container, ""), (Node, "")])];

fn otlp_path(records: &[Record]) -> &'static str {
    match records[0].signal {
        Metrics => "/v1/metrics",
        Logs => "/v1/logs",
        Spans => "/v1/traces",
        Profiles => "/v1development/profiles",
    }
}

/// Each cluster's shipper names its cluster in the URL.
fn documents(site: &Site, path: &str, records: &[Record], encode: fn(&Record) -> String) {
    for some in records.chunk_by(|a, b| a.get(Cluster) == b.get(Cluster)) {
        let path = match some[0].get(Cluster) {
            "" => path.to_owned(),
            cluster => format!("{path}?extra_fields=cluster={cluster}"),
        };
        site.push(&path, NDJSON, String::from_iter(some.iter().map(encode)));
    }
}
