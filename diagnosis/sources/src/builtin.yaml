# The metrics that count requests and queued messages, the most preferred first. docs/reference/diagnosis-sources.md describes the keys.
# A name with a dot is of OTLP, and stands for all that it may be translated to. table.rs defines the variables that begin with a dollar sign.

- name: spans
  side: service
  count: traces_spanmetrics_calls_total
  duration: traces_spanmetrics_latency
  match: &served '{span_kind=~"SPAN_KIND_SERVER|SPAN_KIND_CONSUMER"}'
  failures: ['{status_code="STATUS_CODE_ERROR"}']
  unknown: ['{status_code="STATUS_CODE_UNKNOWN"}']
  server: &service {namespace: [namespace], name: [service]}
- name: spans
  side: client
  count: traces_service_graph_request_total
  duration: traces_service_graph_request_client_seconds
  failures: [traces_service_graph_request_failed_total]
  unknown: [traces_service_graph_request_unknown_total]
  mistakes:
    - traces_service_graph_request_errors_total{reason=~"4..|CANCELLED|INVALID_ARGUMENT|NOT_FOUND|ALREADY_EXISTS|PERMISSION_DENIED|RESOURCE_EXHAUSTED|FAILED_PRECONDITION|ABORTED|OUT_OF_RANGE|UNAUTHENTICATED|NXDOMAIN"}
  unreachable: ['traces_service_graph_request_errors_total{reason=~"connection_refused|connection_timeout|unreachable"}']
  client: &client {cluster: client_cluster, namespace: [client_namespace], name: [client]}
  server: &server {cluster: server_cluster, namespace: [server_namespace], name: [server]}
- name: spans
  side: server
  count: traces_service_graph_request_total
  duration: traces_service_graph_request_server_seconds
  client: *client
  server: *server
- name: spans
  side: queue
  duration: traces_service_graph_request_messaging_system_seconds
  client: *client
  server: *server
# eBPF estimates the requests on connections that it cannot read. Their outcome is unknown.
- name: spans
  side: service
  count: traces_spanmetrics_estimated_calls_total
  duration: traces_spanmetrics_estimated_latency
  match: *served
  server: *service
- name: spans
  side: client
  count: traces_service_graph_estimated_request_total
  duration: traces_service_graph_estimated_request_seconds
  client: *client
  server: *server

# Behind a feature gate, the status is otel.status_code, and a span without one has no label.
- name: collector
  side: service
  count: traces.span.metrics.calls
  duration: traces.span.metrics.duration
  unit: milliseconds
  match: '{"span.kind"=~"SPAN_KIND_SERVER|SPAN_KIND_CONSUMER"}'
  failures: ['{"status.code"="STATUS_CODE_ERROR"}', '{"otel.status_code"="ERROR"}']
  unknown: ['{"status.code"="", "otel.status_code"=""}']
  known_if: ['{"otel.status_code"!=""}']
  # Its namespace is read under every name, like a scrape target's. The label `pod` may be the Collector's own.
  server: {namespace: [namespace], name: [service.name], pod: [k8s.pod.name]}
  dimensions: {route: span.name}

# The gRPC codes are those that are the server's fault. The HTTP code 0 means that no response was sent.
# A stream that its caller ends has no trailers, and so the gRPC code 2.
- &istio
  name: istio
  side: service
  count: istio_requests_total
  duration: istio_request_duration_milliseconds
  unit: milliseconds
  match: '{reporter="destination"}'
  failures:
    - '{response_code=~"5..|0"}'
    - '{grpc_response_status=~"4|12|13|14|15"}'
    - '{grpc_response_status="2", response_flags!~".*D[CR].*"}'
  unknown: ['{response_code="", grpc_response_status=""}']
  server: {namespace: [destination_workload_namespace], name: [destination_workload], pod: [pod]}
  dimensions: {version: destination_version}
- &istio_calls
  <<: *istio
  side: client
  match: '{reporter=~"source|waypoint"}'
  client: {mesh_cluster: source_cluster, namespace: [source_workload_namespace], name: [source_workload]}
  server: {mesh_cluster: destination_cluster, namespace: [destination_workload_namespace], name: [destination_workload], host: [destination_service]}
  dimensions: {}
- <<: *istio_calls
  side: server
  match: '{reporter="destination"}'
# Without sidecars, or if only one end reports.
- <<: *istio_calls
  name: istio-destination
  match: '{reporter="destination"}'
  client: {namespace: [source_workload_namespace], name: [source_workload]}
- <<: *istio
  name: istio-waypoint
  match: '{reporter="waypoint"}'
  server: {namespace: [destination_workload_namespace], name: [destination_workload]}

# 4191 is the proxy's own port.
- &linkerd
  name: linkerd
  side: service
  count: response_total
  duration: response_latency_ms
  unit: milliseconds
  match: '{direction="inbound", target_port!="4191", route_name!="probe"}'
  failures: ['{classification="failure"}']
  unknown: ['{classification!~"success|failure"}']
- <<: *linkerd
  side: client
  match: '{direction="outbound"}'
  # A mirrored Service has the labels dst_target_*.
  server:
    cluster: dst_target_cluster
    namespace: [dst_namespace]
    name: [dst_target_service, dst_deployment, dst_statefulset, dst_daemonset]
    host: [dst_service, authority]
# These also have the proxy's own responses, as for a Service without endpoints.
- &linkerd_routes
  name: linkerd-routes
  side: client
  count: outbound_http_route_request_statuses_total
  match: '{parent_kind=~"Service|"}'
  failures: ['{http_status=~"5.."}', '{error!~"|CANCEL"}']
  unknown: ['{http_status="", error=~"|CANCEL"}']
  server: {namespace: [parent_namespace], host: [parent_name]}
- <<: *linkerd_routes
  count: outbound_grpc_route_request_statuses_total
  failures: ['{grpc_status=~"$FAULTS", error=""}', '{error!~"|CANCEL"}']
  unknown: ['{grpc_status="", error=~"|CANCEL"}']

# Every failure must have error.type, and so may a caller's mistake.
- &http
  name: opentelemetry
  side: service
  duration: http.server.request.duration
  failures: ['{"http.response.status_code"=~"5.."}', '{"error.type"!~"|4..", "http.response.status_code"!~"4.."}']
  unknown: ['{"http.response.status_code"="", "error.type"=""}']
  known_if: ['{"http.response.status_code"="", "error.type"!=""}']
  dimensions: {route: http.route}
- <<: *http
  side: client
  duration: http.client.request.duration
  server: &address {host: [server.address, net.peer.name]}
  dimensions: {}
# The status has had two names. Connect's codes are in lower case, and its successes may have none.
- &rpc
  name: opentelemetry
  side: service
  duration: rpc.server.call.duration
  match: '{"rpc.service"!="grpc.health.v1.Health", "rpc.method"!~"grpc.health.v1.Health/.*"}'
  failures:
    - '{"rpc.status_code"=~"$FAULTS"}'
    - '{"rpc.response.status_code"=~"$FAULTS"}'
    - '{"error.type"!~"|$OTHERS", "rpc.status_code"!~"$OTHERS", "rpc.response.status_code"!~"$OTHERS"}'
  unknown: ['{"rpc.status_code"!~"$FAULTS|$OTHERS", "rpc.response.status_code"!~"$FAULTS|$OTHERS", "error.type"=""}']
  known_if: ['{"error.type"!=""}', '{"rpc.status_code"=~"[a-z_]+"}', '{"rpc.response.status_code"=~"[a-z_]+"}']
  dimensions: {route: rpc.method}
- <<: *rpc
  side: client
  duration: rpc.client.call.duration
  server: *address
  dimensions: {}
- &former_rpc
  <<: *rpc
  duration: rpc.server.duration
  unless: rpc.server.call.duration
  unit: milliseconds
  failures:
    - '{"rpc.grpc.status_code"=~"$FAULTS"}'
    - '{"rpc.connect_rpc.error_code"=~"$FAULTS"}'
    - '{"error.type"!~"|$OTHERS", "rpc.grpc.status_code"="", "rpc.connect_rpc.error_code"=""}'
  unknown: ['{"rpc.grpc.status_code"="", "rpc.connect_rpc.error_code"="", "error.type"=""}']
  known_if: ['{"error.type"!=""}', '{"rpc.connect_rpc.error_code"!=""}']
- <<: *former_rpc
  side: client
  duration: rpc.client.duration
  unless: rpc.client.call.duration
  server: *address
  dimensions: {}
- name: opentelemetry
  side: service
  duration: http.server.duration
  unless: http.server.request.duration
  unit: milliseconds
  match: '{"http.target"!~"$PROBES"}'
  failures: ['{"http.status_code"=~"5.."}']
  unknown: ['{"http.status_code"=""}']
  dimensions: {route: http.route}
# This convention has no other sign of a call that got no response.
- name: opentelemetry
  side: client
  duration: http.client.duration
  unless: http.client.request.duration
  unit: milliseconds
  failures: ['{"http.status_code"=~"5..|"}']
  server: *address
- name: opentelemetry
  side: client
  duration: db.client.operation.duration
  failures: ['{"error.type"!=""}']
  server: *address
- name: opentelemetry
  side: service
  duration: messaging.process.duration
  failures: ['{"error.type"!=""}']
  dimensions: {queue: messaging.destination.name}

- &micrometer
  name: micrometer
  side: service
  duration: http_server_requests_seconds
  failures: ['{status=~"5.."}']
  unknown: ['{status!~"[1-5].."}']
  dimensions: {route: uri}
# As a status, CLIENT_ERROR means that no response came.
- &micrometer_calls
  name: micrometer
  side: client
  duration: http_client_requests_seconds
  failures: ['{status=~"5..|IO_ERROR|CLIENT_ERROR"}']
  unknown: ['{status!~"[1-5]..|IO_ERROR|CLIENT_ERROR"}']
  server: {host: [client_name, clientName]}
# A process may have both registries, so this is another source.
- <<: *micrometer
  name: micrometer-otlp
  duration: http.server.requests
  unit: milliseconds
- <<: *micrometer_calls
  name: micrometer-otlp
  duration: http.client.requests
  unit: milliseconds
  server: {host: [client.name, clientName]}

# Without honor_labels, `namespace` and `service` are those of the controller.
- &nginx
  name: ingress-nginx
  side: service
  duration: nginx_ingress_controller_request_duration_seconds
  match: '{ingress!=""}'
  failures: ['{status=~"5.."}']
  unknown: ['{status=""}']
  server: {namespace: [exported_namespace, namespace], host: [exported_service, service]}
  dimensions: {route: path}
- <<: *nginx
  side: client
  client: {namespace: [controller_namespace], pod: [controller_pod]}
  dimensions: {}

# Only the metrics of routers, which are off by default, have the 503 for a Service without endpoints.
# A route of the Gateway API has its Service after a hash. Its router only names a group of them.
- &traefik_routers
  name: traefik-routers
  side: service
  count: traefik_router_requests_total
  duration: traefik_router_request_duration_seconds
  match: '{service!~".*(-wrr(@.*)?|@internal)", exported_service!~".*(-wrr(@.*)?|@internal)"}'
  failures: ['{code=~"5.."}']
  unknown: ['{code=""}']
  server: {host: [exported_service, service], pattern: '(?:.*-[0-9a-f]{20}-svc-)?(?P<host>[^@]+)(?:@.*)?'}
- &traefik
  <<: *traefik_routers
  name: traefik
  count: traefik_service_requests_total
  duration: traefik_service_request_duration_seconds
- <<: *traefik
  side: client

# Envoy Gateway names a route, and Contour, kgateway and Cilium a Service and its port.
- &envoy
  name: envoy
  side: service
  count: envoy_cluster_upstream_rq_xx
  duration: envoy_cluster_upstream_rq_time
  unit: milliseconds
  match: '{envoy_cluster_name=~"(http|grpc)route/.+|.+_.+_[0-9]+(_.+)?", envoy_cluster_name!~".*_(service-stats|envoy-admin)_.*"}'
  failures: ['{envoy_response_code_class="5"}']
  unknown: ['{envoy_response_code_class=""}']
  server:
    host: [envoy_cluster_name]
    pattern: '(?:(?:http|grpc)route/|.*/|kube_)?(?P<namespace>[^_/]+)[_/](?P<host>[^_/]+)[_/].+'
- <<: *envoy
  side: client

# It needs httpV2, with these labels in its labelsContext.
- &hubble
  name: hubble
  side: service
  count: hubble_http_requests_total
  duration: hubble_http_request_duration_seconds
  match: '{reporter="server"}'
  failures: ['{status=~"5.."}']
  unknown: ['{status=""}']
  server: {namespace: [destination_namespace], name: [destination_workload]}
- <<: *hubble
  side: client
  match: '{reporter="client"}'
  client: {namespace: [source_namespace], name: [source_workload]}

# The namespace of an exporter or a broker says nothing about the consumer.
- name: kafka-exporter
  side: backlog
  count: kafka_consumergroup_lag
  server: {name: [consumergroup]}
  dimensions: {queue: topic}
- name: kafka-client
  side: backlog
  count: kafka_consumer_fetch_manager_records_lag
  dimensions: {queue: topic}
- name: rabbitmq
  side: backlog
  count: rabbitmq_queue_messages_ready
  match: '{queue!=""}'
  server: {name: [queue]}
  dimensions: {queue: queue}
