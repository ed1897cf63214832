//! `dns_sd_configs`: targets in DNS records.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use hickory_resolver::{
    ResolverBuilder, TokioResolver,
    proto::rr::{Name, RData, RecordType},
};
use sextant_model::{Labels, LabelsBuilder};

use super::{ADDRESS, feed::Output, host_port};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct DnsSd {
    pub names: Vec<String>,
    pub record_type: RecordType,
    /// Unused for SRV records, which have their own.
    pub port: u16,
    pub refresh: Duration,
}

impl DnsSd {
    pub(super) async fn run(self, out: Arc<Output<Vec<Labels>>>) {
        let mut known = BTreeMap::new();
        loop {
            // A new resolver has the current resolv.conf, and no cached answers.
            let problem = match TokioResolver::builder_tokio().and_then(ResolverBuilder::build) {
                Ok(resolver) => self.refresh(&resolver, &mut known).await,
                Err(error) => Some(error.to_string()),
            };
            out.set(known.values().flatten().cloned().collect());
            out.report(problem);
            tokio::time::sleep(self.refresh).await;
        }
    }

    /// Replaces the targets of each name that gets an answer, and returns the first problem.
    async fn refresh(
        &self,
        resolver: &TokioResolver,
        known: &mut BTreeMap<String, Vec<Labels>>,
    ) -> Option<String> {
        let lookups = self.names.iter().map(|name| resolver.lookup(name.as_str(), self.record_type));
        let mut problem = None;
        for (name, answer) in self.names.iter().zip(futures::future::join_all(lookups).await) {
            match answer {
                Ok(lookup) => {
                    let records = lookup.answers().iter();
                    let mut targets: Vec<_> = records.filter_map(|r| self.target(name, &r.data)).collect();
                    targets.sort();
                    known.insert(name.clone(), targets);
                }
                Err(error) if error.is_no_records_found() => drop(known.remove(name)),
                Err(error) => drop(problem.get_or_insert(format!("{name}: {error}"))),
            }
        }
        problem
    }

    fn target(&self, name: &str, record: &RData) -> Option<Labels> {
        // An answer may also have the addresses of the hosts that it names.
        if record.record_type() != self.record_type {
            return None;
        }
        let mut labels = LabelsBuilder::default();
        labels.set("__meta_dns_name", name);
        let mut named = |kind: &str, host: &Name| {
            let host = host.to_ascii();
            labels.set(&format!("__meta_dns_{kind}_record_target"), &host);
            host.trim_end_matches('.').to_owned()
        };
        let (host, port) = match record {
            RData::A(address) => (address.to_string(), self.port),
            RData::AAAA(address) => (address.to_string(), self.port),
            RData::MX(mx) => (named("mx", &mx.exchange), self.port),
            RData::NS(ns) => (named("ns", &ns.0), self.port),
            RData::SRV(srv) => {
                let host = named("srv", &srv.target);
                labels.set("__meta_dns_srv_record_port", &srv.port.to_string());
                (host, srv.port)
            }
            _ => return None,
        };
        Some(labels.set(ADDRESS, &host_port(&host, port)).build())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

    use hickory_resolver::{
        config::{NameServerConfig, ResolverConfig},
        net::runtime::TokioRuntimeProvider,
        proto::{
            op::{Message, ResponseCode},
            rr::{
                Record,
                rdata::{A, AAAA, MX, NS, SRV},
            },
        },
    };
    use tokio::net::UdpSocket;

    use super::*;

    /// Answers each query with one record, or with the error in `code`.
    async fn serve(socket: UdpSocket, code: Arc<AtomicU16>) {
        let mut buffer = [0; 2048];
        while let Ok((size, peer)) = socket.recv_from(&mut buffer).await {
            let mut message = Message::from_vec(&buffer[..size]).expect("a query").into_response();
            let query = message.queries[0].clone();
            let host = Name::from_ascii("host.test.").expect("a name");
            let data = match query.query_type() {
                RecordType::A => RData::A(A::new(192, 0, 2, 1)),
                RecordType::AAAA => RData::AAAA(AAAA::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
                RecordType::MX => RData::MX(MX::new(1, host)),
                RecordType::NS => RData::NS(NS(host)),
                _ => RData::SRV(SRV::new(1, 1, 81, host)),
            };
            let code: ResponseCode = code.load(Relaxed).into();
            message.metadata.response_code = code;
            if code == ResponseCode::NoError {
                message.add_answer(Record::from_rdata(query.name().clone(), 0, data));
            }
            socket.send_to(&message.to_vec().expect("a response"), peer).await.expect("sent");
        }
    }

    #[tokio::test]
    async fn records_become_targets_that_outlast_a_failure() {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let (server, code) = (socket.local_addr().expect("bound"), Arc::new(AtomicU16::new(0)));
        tokio::spawn(serve(socket, code.clone()));
        let resolver = || {
            let mut udp = NameServerConfig::udp(server.ip());
            udp.connections[0].port = server.port();
            let config = ResolverConfig::from_name_servers(vec![udp]);
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
                .build()
                .expect("a resolver")
        };
        for (record_type, address, meta) in [
            (RecordType::A, "192.0.2.1:80", ("name", "app.test.")),
            (RecordType::AAAA, "[2001:db8::1]:80", ("name", "app.test.")),
            (RecordType::MX, "host.test:80", ("mx_record_target", "host.test.")),
            (RecordType::NS, "host.test:80", ("ns_record_target", "host.test.")),
            (RecordType::SRV, "host.test:81", ("srv_record_port", "81")),
        ] {
            let sd =
                DnsSd { names: vec!["app.test.".into()], record_type, port: 80, refresh: Duration::ZERO };
            let mut known = BTreeMap::new();
            for (answer, fails) in [(ResponseCode::NoError, false), (ResponseCode::ServFail, true)] {
                code.store(answer.into(), Relaxed);
                assert_eq!(sd.refresh(&resolver(), &mut known).await.is_some(), fails);
                let target = &known["app.test."][0];
                assert_eq!(target.get(ADDRESS), Some(address));
                assert_eq!(target.get(&format!("__meta_dns_{}", meta.0)), Some(meta.1));
            }
            code.store(ResponseCode::NXDomain.into(), Relaxed);
            assert_eq!(sd.refresh(&resolver(), &mut known).await, None);
            assert!(known.is_empty());
        }
    }
}
