//! This process's cluster membership: its identity, its clients and the services it offers to other roles.

mod addresses;
mod commands;
mod generator;
mod key;

use std::{net::SocketAddr, path::Path, sync::Arc};

use anyhow::{Context, Result, bail};
use sextant_cluster::{ClusterService, Identity, IngesterNode, NodeOptions, Privilege, cluster_id};
use sextant_cluster_client::{
    ClusterClient, Discovery, Presence, alerting::RemoteAlerting, layout, leases::Leases, links, restart,
    status,
};
use sextant_compile_once::compile_once;
use sextant_config::Config;
use sextant_grpc::{Connect, FRAME_BYTES};
use sextant_ingester::Ingester;
use sextant_links::ShardedLinks;
use sextant_proto::WriteError;
use sextant_replication::{
    GroupOptions, Member,
    metadata::{INGESTER, MemberInfo},
    transport::{self, GrpcNetwork, GrpcNetworkOptions, RaftService},
};
use sextant_rpc::{RemoteOptions, RemoteShards, ShardServer};
use sextant_runtime::{
    memory::{self, MemoryUse},
    metrics::Metrics,
};
use sextant_security::{
    ClientTls, ClientTlsFiles, ClusterKey, Connector, Listener, Part, Protocol, Role as CertificateRole,
    RoleLayer, SecurityMetrics, ServerTls, TlsFiles,
};
use sextant_server::Bound;
use sextant_shard::{LayoutChange, LayoutStatus};
use sextant_storage::Manifests;
use tokio::sync::watch;
use tonic::service::Routes;

use self::addresses::{advertised, peers};
pub use self::addresses::{http_address, name};
use crate::role::Role;

/// A process's clients of the cluster, and the services that it offers.
pub struct Cluster {
    /// The shard client that every role uses for reads and writes.
    pub shards: RemoteShards,
    /// The local ingester, if this process is one.
    pub ingester: Option<Arc<Ingester>>,
    /// For compaction jobs, and notices of changes to the bucket.
    pub leases: Leases,
    /// The address at which other queriers reach this process, if it is one.
    pub worker_address: Option<String>,
    discovery: Arc<Discovery>,
    client: ClusterClient,
    presence: Option<Presence>,
    offer: Option<Offer>,
}

/// The services that an ingester offers to other processes.
struct Offer {
    name: String,
    node: Arc<IngesterNode>,
    raft: RaftService,
    shards: ShardServer,
}

/// How roles prove themselves to each other: with TLS on both sides, with a key, or not at all.
#[derive(Clone, Default)]
pub struct ClusterTls {
    /// For connections to other roles.
    pub client: Option<ClientTls>,
    /// For the listener.
    pub server: Option<ServerTls>,
    key: Option<ClusterKey>,
}

impl ClusterTls {
    /// Loads the certificates or else the key, if configured.
    pub(crate) fn open(config: &Config, metrics: &Arc<SecurityMetrics>) -> Result<Self> {
        let keys = ["cluster_tls.cert_file", "cluster_tls.key_file", "cluster_tls.ca_file"];
        let [Some(cert), Some(key), Some(ca)] = keys.map(|k| config.optional(k)) else {
            if let Some(key) = keys.into_iter().find(|k| config.optional(k).is_some()) {
                bail!("{key} is set, but {} must be set together", keys.join(", "));
            }
            return Ok(Self { client: None, server: None, key: key::open(config)? });
        };
        let identity = Some((cert.into(), key.into()));
        let client = ClientTlsFiles { ca: ca.into(), identity, server_name: None };
        let server = TlsFiles {
            cert: cert.into(),
            key: key.into(),
            client_ca: Some(ca.into()),
            require_client_cert: true,
        };
        Ok(Self {
            client: Some(ClientTls::open(client, metrics.clone()).context("cluster_tls")?),
            server: Some(
                ServerTls::open(Part::ClusterServerTls, server, metrics.clone()).context("cluster_tls")?,
            ),
            key: None,
        })
    }

    /// Fails if this process needs a key or certificates, and has neither.
    pub fn check_protection(&self, config: &Config, role: Role) -> Result<()> {
        if self.server.is_some() || self.key.is_some() { Ok(()) } else { key::refuse_if_needed(config, role) }
    }

    /// Lets the cluster's format decide from when peers must prove the key.
    fn follow_format(&self, discovery: &Discovery) {
        if let Some(cluster_key) = self.key.clone() {
            tokio::spawn(key::follow(cluster_key, discovery.watch()));
        }
    }

    /// A listener for other roles. Each of its services must be [`Self::admitting`].
    fn listener(&self, bound: Bound) -> Listener {
        Listener::new(bound.socket, self.server.clone(), Protocol::Grpc).with_key(self.key.clone())
    }

    fn connector(&self, role: CertificateRole) -> Connector {
        let connector = Connector::new(self.client.clone()).with_key(self.key.clone());
        match role {
            // These advertise pod addresses, which no certificate can name.
            CertificateRole::Querier | CertificateRole::Compactor => connector.expecting_at_any_address(role),
            _ => connector.expecting(role),
        }
    }

    /// Admits callers with one of these roles in their certificate. Without TLS, it admits those that have the key, if there is one.
    pub fn admitting(&self, roles: &[CertificateRole]) -> RoleLayer {
        match (&self.server, &self.key) {
            (Some(_), _) => RoleLayer::requiring(roles.to_vec()),
            (None, Some(key)) => RoleLayer::proving(key.clone()),
            (None, None) => RoleLayer::open_to_all(),
        }
    }

    /// Creates channels to the processes of a role.
    pub fn connect(&self, role: CertificateRole) -> Connect {
        let connector = self.connector(role);
        Arc::new(move |address| {
            Ok(sextant_grpc::endpoint("http", address)?.connect_with_connector_lazy(connector.clone()))
        })
    }

    fn connect_members(&self) -> transport::Connect {
        let connector = self.connector(CertificateRole::Ingester);
        Arc::new(move |member: &Member| {
            Ok(transport::endpoint("http", member)?.connect_with_connector_lazy(connector.clone()))
        })
    }
}

/// Checks what only the roles of a cluster need, if the settings are a cluster's. `has_secrets` is false where the key may be missing.
pub fn check(config: &Config, has_secrets: bool) -> Result<()> {
    if config.optional("cluster.peers").is_none() {
        return Ok(());
    }
    peers(config)?;
    anyhow::ensure!(
        config.optional("object_store").is_some(),
        "object_store is required: the roles of a cluster share one"
    );
    if has_secrets {
        ClusterTls::open(config, &Arc::default())?.check_protection(config, Role::Ingester)?;
    }
    Ok(())
}

/// This process's name among the members. `bound` is its listener for other roles.
pub fn member_name(config: &Config, role: Role, http: Option<SocketAddr>, bound: Option<&Bound>) -> String {
    let address = match role {
        Role::Ingester => bound.map(|bound| advertised(config, bound)),
        _ => http.map(|address| address.to_string()),
    };
    name(config, address.as_deref())
}

/// Without TLS, admitted callers have no role and may do everything.
fn may(request: &tonic::Extensions, privilege: Privilege) -> bool {
    use CertificateRole::{Compactor, Distributor, Ingester, Operator, Querier, Ruler};
    let caller = request.get::<sextant_security::Peer>().and_then(|peer| peer.identity.as_ref());
    caller.is_none_or(|caller| match privilege {
        Privilege::Change => caller.has_any(&[Distributor, Ingester, Compactor, Querier, Ruler, Operator]),
        _ => caller.has_any(&[Ingester]),
    })
}

/// Follows the cluster's metadata without becoming a member.
pub(crate) fn observe(config: &Config, tls: &ClusterTls) -> Result<Arc<Discovery>> {
    let client =
        ClusterClient::new(cluster_id(config.text("cluster.name")), tls.connect(CertificateRole::Ingester));
    Ok(Discovery::start(peers(config)?, client))
}

impl Cluster {
    /// Opens an ingester's WAL and prepares it to join the cluster. `bound` is its listener for other roles.
    pub(crate) async fn open_ingester(
        config: &Config,
        manifests: Arc<Manifests>,
        bound: &Bound,
        http: Option<SocketAddr>,
        tls: &ClusterTls,
    ) -> Result<Arc<Self>> {
        let data_dir = Path::new(config.text("data_dir"));
        let identity = Identity::open(data_dir, config.text("cluster.name"))?;
        if let Some(cluster_key) = &tls.key {
            key::apply_pin(cluster_key, Identity::pinned_format(data_dir)?);
        }
        let address = advertised(config, bound);
        let ingester = sextant_ingester::start_node(config, identity.node, manifests).await?;
        let shards = config.integer("ingester.shards") as u32;
        let network = GrpcNetworkOptions {
            connect: tls.connect_members(),
            ..GrpcNetworkOptions::new(identity.cluster, identity.node)
        };
        let mut group =
            GroupOptions { network: Arc::new(GrpcNetwork::new(network)), ..GroupOptions::default() };
        group.heartbeat_interval_ms = config.duration("cluster.heartbeat_interval").as_millis() as u64;
        let tenant_shards = u32::try_from(config.integer("cluster.tenant_shards"))?.try_into()?;
        // A queued proposal outlives its reservation if the caller gives up, so the queues need a bound of their own.
        let per_shard = memory::pool(MemoryUse::Ingest).capacity() / 4 / shards as usize;
        group.queue_bytes_max = per_shard.clamp(1 << 20, group.queue_bytes_max);
        let replication = config.integer("cluster.replication") as u32;
        let info = MemberInfo {
            name: member_name(config, Role::Ingester, http, Some(bound)),
            address,
            addresses: http.map(|a| http_address(config, a)).into_iter().collect(),
            zone: config.text("cluster.zone").to_owned(),
            role: INGESTER.to_owned(),
            capacity: 1,
        };
        let own_name = info.name.clone();
        let options = NodeOptions {
            peers: peers(config)?,
            info,
            shards,
            replication,
            group,
            planner_pause: sextant_cluster::PLANNER_PAUSE,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let raft = RaftService::new(identity.cluster, identity.node);
        let client = ClusterClient::new(identity.cluster, tls.connect(CertificateRole::Ingester));
        let node = IngesterNode::new(options, identity, ingester.clone(), raft.clone(), client.clone());
        node.set_replace_after(config.duration("cluster.replace_after"));
        if config.flag("multi_tenancy") {
            node.set_tenant_shards(tenant_shards);
        }
        let discovery = node.discovery().clone();
        tls.follow_format(&discovery);
        let remote = RemoteOptions {
            connect: tls.connect(CertificateRole::Ingester),
            ..RemoteOptions::new(identity.cluster.0)
        };
        let shards = ShardServer::new(identity.cluster.0, ingester.clone()).requiring_format_of(&*discovery);
        let offer = Offer { name: own_name.clone(), node, raft, shards };
        Ok(Arc::new(Self {
            shards: RemoteShards::new(&*discovery, remote),
            ingester: Some(ingester),
            leases: Leases::new(own_name, discovery.clone(), client.clone()),
            discovery,
            client,
            presence: None,
            offer: Some(offer),
            worker_address: None,
        }))
    }

    /// Joins as a process without shards. `bound` is a querier's listener for other queriers.
    pub(crate) fn open(
        config: &Config,
        role: Role,
        http: Option<SocketAddr>,
        bound: Option<&Bound>,
        tls: &ClusterTls,
    ) -> Result<Arc<Self>> {
        let id = cluster_id(config.text("cluster.name"));
        let client = ClusterClient::new(id, tls.connect(CertificateRole::Ingester));
        let discovery = Discovery::start(peers(config)?, client.clone());
        tls.follow_format(&discovery);
        let remote =
            RemoteOptions { connect: tls.connect(CertificateRole::Ingester), ..RemoteOptions::new(id.0) };
        let worker_address = bound.map(|b| advertised(config, b));
        let info = MemberInfo {
            name: member_name(config, role, http, bound),
            address: worker_address.clone().unwrap_or_default(),
            addresses: http.map(|a| http_address(config, a)).into_iter().collect(),
            zone: config.text("cluster.zone").to_owned(),
            role: role.name().to_owned(),
            ..MemberInfo::default()
        };
        Ok(Arc::new(Self {
            shards: RemoteShards::new(&*discovery, remote),
            ingester: None,
            leases: Leases::new(info.name.clone(), discovery.clone(), client.clone()),
            presence: Some(Presence::new(&info, discovery.clone(), client.clone())),
            discovery,
            client,
            offer: None,
            worker_address,
        }))
    }

    /// Watches the format version that the cluster writes.
    pub fn format(&self) -> watch::Receiver<sextant_proto::FormatVersion> {
        sextant_shard::Placement::format(&*self.discovery)
    }

    /// Returns a function that lists the addresses of the queriers that share heavy queries.
    pub fn querier_addresses(&self) -> Arc<dyn Fn() -> Vec<String> + Send + Sync> {
        let discovery = self.discovery.clone();
        Arc::new(move || {
            let present = Presence::present(&discovery.state()).into_iter();
            let queriers = present.filter(|p| p.role == Role::Querier.name() && !p.address.is_empty());
            queriers.map(|p| p.address).collect()
        })
    }

    /// Serves other roles until `stopped`: an ingester's shards, or a querier's `workers`, which check their callers themselves.
    /// Distributors may use the keys of the alerting state that begin with `elections_prefix`.
    #[compile_once]
    pub async fn serve(
        self: Arc<Self>,
        bound: Bound,
        tls: ClusterTls,
        workers: Option<Routes>,
        elections_prefix: &'static str,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<()> {
        use CertificateRole::{Agent, Compactor, Distributor, Ingester, Operator, Querier, Ruler};
        let mut server = tonic::transport::Server::builder()
            .initial_stream_window_size(transport::STREAM_WINDOW_BYTES)
            .initial_connection_window_size(transport::CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES)
            .tcp_nodelay(true);
        let name = bound.name;
        let incoming = tls.listener(bound).incoming();
        if let Some(workers) = workers {
            let until = async move { drop(stopped.wait_for(|s| *s).await) };
            let served = server.add_routes(workers).serve_with_incoming_shutdown(incoming, until).await;
            return served.context(name);
        }
        let Some(offer) = &self.offer else { return Ok(()) };
        let raft = tower::Layer::layer(&tls.admitting(&[Ingester]), offer.raft.clone());
        let everyone = [Agent, Distributor, Ingester, Compactor, Querier, Ruler, Operator];
        let data_roles = [Ingester, Distributor, Querier, Compactor, Ruler];
        let shards = tower::Layer::layer(
            &tls.admitting(&data_roles),
            offer.shards.clone().with_links_until(stopped.clone()),
        );
        let cluster: ClusterService = offer.node.service().with_privileges(may);
        let cluster = tower::Layer::layer(&tls.admitting(&everyone), cluster);
        let alerting =
            offer.node.alerting_service().with_privileges(may).with_key_prefixes(move |extensions| {
                let grants = [
                    (&[Distributor][..], elections_prefix),
                    (&[Compactor], sextant_generator::PROGRESS_PREFIX),
                    (&[Distributor, Compactor, Ingester], crate::store::confirm::DELETIONS),
                ];
                match extensions.get::<sextant_security::Peer>().and_then(|peer| peer.identity.as_ref()) {
                    Some(caller) if !caller.has_any(&[Querier, Ruler]) => grants
                        .iter()
                        .filter(|(roles, _)| caller.has_any(roles))
                        .map(|(_, prefix)| *prefix)
                        .collect(),
                    _ => vec![""],
                }
            });
        let alerting = tower::Layer::layer(&tls.admitting(&data_roles), alerting);
        let links = offer.raft.clone();
        server
            .add_service(raft)
            .add_service(shards)
            .add_service(cluster)
            .add_service(alerting)
            .serve_with_incoming_shutdown(incoming, async move {
                let _ = stopped.wait_for(|s| *s).await;
                links.close();
            })
            .await
            .context(name)
    }

    /// Participates in the cluster until `stopped`.
    #[compile_once]
    pub async fn run(self: Arc<Self>, mut stopped: watch::Receiver<bool>) {
        let stop = async {
            let _ = stopped.wait_for(|s| *s).await;
        };
        let work = async {
            if let Some(offer) = &self.offer {
                tokio::join!(offer.node.run(), restart::withdraw(&self.discovery, &self.client, &offer.name));
            } else if let Some(presence) = &self.presence {
                presence.run().await;
            }
        };
        tokio::select! {
            () = stop => {}
            () = work => {}
        }
        if let Some(presence) = &self.presence {
            presence.end().await;
        }
    }

    /// Transfers its Raft leaderships. Call this before the listeners close.
    pub(crate) async fn hand_over(&self) {
        if let Some(offer) = &self.offer {
            restart::announce(&self.discovery, &self.client, &offer.name).await;
            offer.node.hand_over().await;
        }
    }

    /// Shuts down its Raft groups.
    pub(crate) async fn shutdown(&self) {
        if let Some(offer) = &self.offer {
            offer.node.shutdown().await;
        }
        if let Some(ingester) = &self.ingester {
            ingester.shutdown().await;
        }
    }

    /// Human-readable reasons why this process is not ready.
    pub(crate) fn obstacles(&self) -> Vec<String> {
        let mut all: Vec<String> = self.discovery.obstacle().into_iter().collect();
        if let Some(offer) = &self.offer {
            all.extend(offer.node.obstacles().into_iter().map(|(_, text)| text));
        }
        all
    }

    /// A client of the alerting state.
    pub(crate) fn alerting(&self) -> RemoteAlerting {
        RemoteAlerting::new(self.discovery.clone(), self.client.clone())
    }

    /// What it takes to find and call the ingesters.
    pub fn connection(&self) -> (Arc<Discovery>, ClusterClient) {
        (self.discovery.clone(), self.client.clone())
    }

    /// A client of the link tables.
    pub(crate) fn links(&self) -> ShardedLinks {
        links::connect(self.discovery.clone(), self.client.clone())
    }

    /// Why this process's replica of the metadata or of the alerting state has stopped.
    pub(crate) fn failure(&self) -> Option<String> {
        let node = &self.offer.as_ref()?.node;
        node.failure().or_else(|| node.alerting_failure())
    }

    /// Adds the RPC metrics and, on an ingester, the metrics of its Raft groups.
    pub(crate) fn collect_metrics(&self, metrics: &mut Metrics) {
        self.shards.metrics().collect_client(metrics);
        if let Some(offer) = &self.offer {
            offer.shards.metrics().collect_server(metrics);
            offer.node.collect_metrics(metrics);
        }
    }

    /// Members, shards, leaders, lag, moves and format versions.
    pub(crate) async fn status(&self) -> status::Report {
        status::Report::collect(&self.discovery, &self.client).await
    }

    /// The shard layout, once it is known.
    pub(crate) fn layout_status(&self) -> Option<LayoutStatus> {
        let state = self.discovery.state();
        state.cluster.and(layout::of(&state).ok()).map(|layout| layout.status())
    }

    /// Requests a change of the shard layout.
    pub(crate) async fn change_layout(
        &self,
        change: &LayoutChange,
        delay: std::time::Duration,
    ) -> Result<(), WriteError> {
        layout::request(&self.discovery, &self.client, change, delay).await
    }
}
