//! Connects the queriers of a cluster, which share heavy queries.

use sextant_member::cluster::{Cluster, ClusterTls};
use sextant_querier_engine::{Querier, Workers};
use sextant_security::Role;
use tonic::service::Routes;
use tower::Layer;

/// The queriers, if this process is one.
pub fn find(cluster: &Cluster, tls: &ClusterTls) -> Option<Workers> {
    Some(Workers {
        own: cluster.worker_address.clone()?,
        addresses: cluster.querier_addresses(),
        connect: tls.connect(Role::Querier),
    })
}

/// The service that only other queriers may call.
#[expect(clippy::disallowed_methods, reason = "the route table has only the client listeners")]
pub fn service(querier: &Querier, tls: &ClusterTls) -> Routes {
    Routes::new(tls.admitting(&[Role::Querier]).layer(querier.worker_service()))
}
