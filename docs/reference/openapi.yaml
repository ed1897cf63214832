# Tests compare the paths, methods and permissions with server/security/src/routes/table.rs, and send the examples to a running server.
openapi: 3.0.3
info:
  title: Sextant HTTP API
  version: 0.5.0
  license: {name: Apache-2.0}
  description: |
    In a cluster, distributors serve writes and queriers serve queries. Credentials are required if `auth.file` is set.
    PromQL and LogQL endpoints that allow POST also accept their parameters as a URL-encoded form.
    Reads and deletions apply or refuse the filters of other systems, such as `extra_label`, as request-filters.md describes.

    `x-permission` states what an operation needs if `auth.file` is set. A plain `read`, `write` or `admin` applies to the tenants that the request names.
    `x-scoped` marks the operations that apply a caller's scope. The others that need a permission refuse a scoped caller with 403.

    `x-aliases` maps other path prefixes to the documented ones. The OTLP paths are also served on port 4318.
    The Elasticsearch paths are also served at the root. The setup calls of its shippers need `write`, and are described in writes.md.
x-aliases:
  /prometheus/api/v1/: /api/v1/  # the Prometheus API and SQL
  /prometheus/federate: /federate
  /otlp/v1: /v1
  /api/v1/otlp/v1: /v1
  /insert/elasticsearch/: /elasticsearch/
  /config/v1/rules: /prometheus/config/v1/rules
  /api/v1/rules/: /prometheus/config/v1/rules/
  /prometheus/api/v1/rules/: /prometheus/config/v1/rules/
  /api/prom/rules: /loki/api/v1/rules
servers:
  - url: http://127.0.0.1:9009
security: [{}, {tenant: []}, {tenant: [], token: []}, {tenant: [], password: []}]
paths:
  /api/v1/push:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Prometheus remote write 1.0 or 2.0 (Snappy-compressed)
      requestBody:
        content:
          application/x-protobuf: {}
      responses:
        '204': {$ref: '#/components/responses/Done'}
        '202': {description: 'Samples of an HA replica that is not elected were dropped, and the rest stored'}
        '400': {description: 'Malformed request, or some series were rejected and the rest stored'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {description: Unsupported content type or encoding}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/write:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Alias of /api/v1/push
      requestBody:
        content:
          application/x-protobuf: {}
      responses:
        '202': {description: 'Samples of an HA replica that is not elected were dropped, and the rest stored'}
        '204': {$ref: '#/components/responses/Done'}
        '400': {description: 'Malformed request, or some series were rejected and the rest stored'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {description: Unsupported content type or encoding}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/receive:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Alias of /api/v1/push
      requestBody:
        content:
          application/x-protobuf: {}
      responses:
        '202': {description: 'Samples of an HA replica that is not elected were dropped, and the rest stored'}
        '204': {$ref: '#/components/responses/Done'}
        '400': {description: 'Malformed request, or some series were rejected and the rest stored'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '415': {description: Unsupported content type or encoding}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/ebpf/links:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Publishes and looks up the trace ids of calls between nodes, as the agent does for eBPF spans
      requestBody:
        content:
          application/x-protobuf: {}
      responses:
        '200': {description: The traces that were found}
        '400': {description: 'Malformed request, or more than 256 KiB, 4,096 calls or 4,096 lookups'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/cloud/firehose:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: EKS control plane and audit logs from Amazon Data Firehose, which sends its token in `X-Amz-Firehose-Access-Key`
      parameters:
        - {name: cluster, in: query, schema: {type: string}, description: Replaces the cluster name of the records}
        - {name: tenant, in: query, schema: {type: string}, description: In place of `X-Scope-OrgID`}
        - {name: token, in: query, schema: {type: string}, description: In place of `Authorization`}
      requestBody:
        content:
          application/json: {example: {"requestId": "a", "records": [{"data": ""}]}}
      responses:
        '200': {description: 'Stored, except for invalid records. Every response has `requestId` and `timestamp`, and an error has `errorMessage`'}
        '400': {description: Malformed request}
        '413': {description: Too large. Firehose drops the batch}
        default: {description: An error that Firehose retries}
  /api/v1/cloud/pubsub:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: GKE control plane and audit logs from a Pub/Sub push subscription, wrapped or unwrapped
      parameters:
        - {name: cluster, in: query, schema: {type: string}, description: Replaces the cluster name of the records}
        - {name: tenant, in: query, schema: {type: string}, description: In place of `X-Scope-OrgID`}
        - {name: token, in: query, schema: {type: string}, description: In place of `Authorization`}
      requestBody:
        content:
          application/json: {example: {"message": {"data": "", "messageId": "1"}}}
      responses:
        '200': {description: 'Stored, or rejected for good as `warnings` explains'}
        '400': {description: Malformed request}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/cloud/azure:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: AKS control plane and audit logs, as diagnostic records
      parameters:
        - {name: cluster, in: query, schema: {type: string}, description: Replaces the cluster name of the records}
        - {name: tenant, in: query, schema: {type: string}, description: In place of `X-Scope-OrgID`}
        - {name: token, in: query, schema: {type: string}, description: In place of `Authorization`}
      requestBody:
        content:
          application/json: {example: {"records": []}}
      responses:
        '200': {description: 'Stored, except for what `warnings` reports'}
        '400': {description: Malformed request}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/kubernetes/upload:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Versions of Kubernetes objects, events and audited writes, as the agent sends them
      requestBody:
        content:
          application/json: {}
      responses:
        '200': {description: 'Some records were rejected and the rest stored; `warnings` gives up to ten reasons'}
        '204': {$ref: '#/components/responses/Done'}
        '400': {description: Malformed request}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /v1/metrics:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: OTLP metrics
      requestBody:
        content:
          application/x-protobuf: {}
          application/json: {example: {"resourceMetrics": []}}
      responses:
        '200': {description: 'Stored, except for what `partialSuccess` reports'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /v1/logs:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: OTLP logs
      requestBody:
        content:
          application/x-protobuf: {}
          application/json: {example: {"resourceLogs": []}}
      responses:
        '200': {description: 'Stored, except for what `partialSuccess` reports'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /v1/traces:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: OTLP traces
      requestBody:
        content:
          application/x-protobuf: {}
          application/json: {example: {"resourceSpans": []}}
      responses:
        '200': {description: 'Stored, except for what `partialSuccess` reports'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /v1development/profiles:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: OTLP profiles
      requestBody:
        content:
          application/x-protobuf: {}
          application/json: {example: {"resourceProfiles": []}}
      responses:
        '200': {description: 'Stored, except for what `partialSuccess` reports'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /pyroscope/ingest:
    post: &ingest
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: A profile as pprof, JFR, speedscope, .cpuprofile or folded stacks
      parameters:
        - {name: name, in: query, required: true, schema: {type: string}, example: 'shop.cpu{region=eu}'}
        - {name: from, in: query, description: 'Unix time in s, ms, µs or ns, or YYYYMMDD', schema: {type: number}}
        - {name: until, in: query, schema: {type: number}}
        - {name: format, in: query, description: Detected by default, schema: {type: string, enum: [pprof, jfr, speedscope, cpuprofile, folded, lines]}}
        - {name: sampleRate, in: query, schema: {type: number, default: 100}}
        - {name: units, in: query, schema: {type: string, default: samples}}
        - {name: aggregationType, in: query, schema: {type: string, enum: [sum, average]}}
      requestBody:
        content:
          text/plain: {example: 'main;work 12'}
          application/octet-stream: {}
          multipart/form-data: {}
      responses:
        '200': {description: Stored}
        '400': {description: 'Malformed request, or some profiles were rejected and the rest stored'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /ingest:
    post: *ingest
    put:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Elasticsearch's call to create an index, here one named `ingest`
      responses:
        '200': {description: Nothing is stored}
        default: {$ref: '#/components/responses/Error'}
  /push.v1.PusherService/Push:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Pyroscope's push, also as gRPC and gRPC-web
      requestBody:
        content:
          application/proto: {}
          application/json: {example: {"series": []}}
      responses:
        '200': {description: Stored}
        '400': {description: 'Malformed request, or some profiles were rejected and the rest stored'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /parca.profilestore.v1alpha1.ProfileStoreService/WriteRaw:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Parca's write, also as gRPC and gRPC-web
      requestBody:
        content:
          application/proto: {}
          application/json: {example: {"series": []}}
      responses:
        '200': {description: Stored}
        '400': {description: 'Malformed request, or some profiles were rejected and the rest stored'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /parca.profilestore.v1alpha1.ProfileStoreService/WriteArrow:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Samples of Parca's agent with their stacks, also as gRPC and gRPC-web
      requestBody:
        content:
          application/proto: {example: ''}
      responses:
        '200': {description: Stored}
        '400': {description: 'Malformed request, or some profiles were rejected and the rest stored'}
        default: {$ref: '#/components/responses/Error'}
  /parca.profilestore.v1alpha1.ProfileStoreService/Write:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Samples of Parca's agent and then their stacks, as a gRPC stream
      requestBody:
        content:
          application/grpc: {}
      responses:
        '200': {description: 'The ids of the stacks to send, and then the gRPC status'}
        '415': {description: The request is not gRPC}
        default: {$ref: '#/components/responses/Error'}
  /parca.debuginfo.v1alpha1.DebuginfoService/ShouldInitiateUpload:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Tells Parca's agent not to upload debug symbols, also as gRPC and gRPC-web
      requestBody:
        content:
          application/json: {example: {}}
      responses:
        '200': {description: Declined}
        default: {$ref: '#/components/responses/Error'}
  /api/v2/spans:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Zipkin v2 spans
      requestBody:
        content:
          application/json: {example: '[]'}
      responses:
        '202': {description: Stored}
        '400': {description: 'Malformed request, or some spans were rejected and the rest stored'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /api/traces:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: A Jaeger batch in binary Thrift
      requestBody:
        content:
          application/x-thrift: {}
      responses:
        '202': {description: Stored}
        '400': {description: 'Malformed request, or some spans were rejected and the rest stored'}
        '415': {description: Unsupported content type or encoding}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /loki/api/v1/push:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Loki push (JSON or Snappy-compressed protobuf)
      requestBody:
        content:
          application/x-protobuf: {}
          application/json: {example: {"streams": [{"stream": {"app": "shop"}, "values": [["1767225600000000000", "order 17", {"user": "ada"}]]}]}}
      responses:
        '204': {$ref: '#/components/responses/Done'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /api/prom/push:
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Alias of /loki/api/v1/push, or of /api/v1/push with the header X-Prometheus-Remote-Write-Version
      requestBody:
        content:
          application/x-protobuf: {}
          application/json: {example: {"streams": [{"stream": {"app": "shop"}, "values": [["1767225600000000000", "order 17", {"user": "ada"}]]}]}}
      responses:
        '204': {$ref: '#/components/responses/Done'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /insert/jsonline:
    parameters:
      - $ref: '#/components/parameters/_msg_field'
      - $ref: '#/components/parameters/_time_field'
      - $ref: '#/components/parameters/_stream_fields'
      - $ref: '#/components/parameters/ignore_fields'
      - $ref: '#/components/parameters/extra_fields'
      - $ref: '#/components/parameters/decolorize_fields'
      - $ref: '#/components/parameters/preserve_json_keys'
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Log lines as one JSON object per line
      requestBody:
        content:
          application/x-ndjson: {example: "{\"app\": \"shop\", \"message\": \"order 17\"}\n"}
      responses:
        '200': {description: Stored}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /elasticsearch/_bulk:
    parameters:
      - $ref: '#/components/parameters/_msg_field'
      - $ref: '#/components/parameters/_time_field'
      - $ref: '#/components/parameters/_stream_fields'
      - $ref: '#/components/parameters/ignore_fields'
      - $ref: '#/components/parameters/extra_fields'
      - $ref: '#/components/parameters/decolorize_fields'
      - $ref: '#/components/parameters/preserve_json_keys'
      - $ref: '#/components/parameters/ignore_pipelines'
    post: &elasticsearch-bulk
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Elasticsearch bulk API (index and create actions)
      requestBody:
        content:
          application/x-ndjson: {example: "{\"create\": {\"_index\": \"shop\"}}\n{\"app\": \"shop\", \"message\": \"order 17\"}\n"}
      responses:
        '200': {description: A status for each item}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
    put: *elasticsearch-bulk
  /elasticsearch/{index}/_bulk:
    parameters:
      - $ref: '#/components/parameters/index'
      - $ref: '#/components/parameters/_msg_field'
      - $ref: '#/components/parameters/_time_field'
      - $ref: '#/components/parameters/_stream_fields'
      - $ref: '#/components/parameters/ignore_fields'
      - $ref: '#/components/parameters/extra_fields'
      - $ref: '#/components/parameters/decolorize_fields'
      - $ref: '#/components/parameters/preserve_json_keys'
      - $ref: '#/components/parameters/ignore_pipelines'
    post: &elasticsearch-index-bulk
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Elasticsearch bulk API (index and create actions)
      requestBody:
        content:
          application/x-ndjson: {example: "{\"create\": {\"_index\": \"shop\"}}\n{\"app\": \"shop\", \"message\": \"order 17\"}\n"}
      responses:
        '200': {description: A status for each item}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
    put: *elasticsearch-index-bulk
  /elasticsearch/{index}/{type}/_bulk:
    parameters:
      - $ref: '#/components/parameters/index'
      - $ref: '#/components/parameters/mappingType'
      - $ref: '#/components/parameters/_msg_field'
      - $ref: '#/components/parameters/_time_field'
      - $ref: '#/components/parameters/_stream_fields'
      - $ref: '#/components/parameters/ignore_fields'
      - $ref: '#/components/parameters/extra_fields'
      - $ref: '#/components/parameters/decolorize_fields'
      - $ref: '#/components/parameters/preserve_json_keys'
      - $ref: '#/components/parameters/ignore_pipelines'
    post: &elasticsearch-index-type-bulk
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Elasticsearch bulk API (index and create actions)
      requestBody:
        content:
          application/x-ndjson: {example: "{\"create\": {\"_index\": \"shop\"}}\n{\"app\": \"shop\", \"message\": \"order 17\"}\n"}
      responses:
        '200': {description: A status for each item}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
    put: *elasticsearch-index-type-bulk
  /elasticsearch/{index}/_doc:
    parameters:
      - $ref: '#/components/parameters/index'
    post: &elasticsearch-index-doc
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Store one document
      requestBody:
        content:
          application/json: {example: {"app": "shop", "message": "order 17"}}
      responses:
        '201': {description: Stored}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
    put: *elasticsearch-index-doc
  /elasticsearch/{index}/_doc/{id}:
    parameters:
      - $ref: '#/components/parameters/index'
      - $ref: '#/components/parameters/id'
    post: &elasticsearch-index-doc-id
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Store one document with an id
      requestBody:
        content:
          application/json: {example: {"app": "shop", "message": "order 17"}}
      responses:
        '201': {description: Stored}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
    put: *elasticsearch-index-doc-id
  /elasticsearch/{index}/_create/{id}:
    parameters:
      - $ref: '#/components/parameters/index'
      - $ref: '#/components/parameters/id'
    post: &elasticsearch-index-create-id
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Store one document with an id
      requestBody:
        content:
          application/json: {example: {"app": "shop", "message": "order 17"}}
      responses:
        '201': {description: Stored}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
    put: *elasticsearch-index-create-id
  /api/v1/query:
    parameters:
      - $ref: '#/components/parameters/promql'
      - $ref: '#/components/parameters/time'
      - $ref: '#/components/parameters/timeout'
      - $ref: '#/components/parameters/lookback_delta'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/stats'
      - $ref: '#/components/parameters/partial_response'
    get: &query
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Instant query
      responses:
        '200': {$ref: '#/components/responses/Query'}
        default: {$ref: '#/components/responses/Error'}
    post: *query
  /api/v1/query_range:
    parameters:
      - $ref: '#/components/parameters/promql'
      - $ref: '#/components/parameters/rangeStart'
      - $ref: '#/components/parameters/rangeEnd'
      - $ref: '#/components/parameters/rangeStep'
      - $ref: '#/components/parameters/timeout'
      - $ref: '#/components/parameters/lookback_delta'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/stats'
      - $ref: '#/components/parameters/partial_response'
      - $ref: '#/components/parameters/nocache'
    get: &query-range
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Range query
      responses:
        '200': {$ref: '#/components/responses/Query'}
        default: {$ref: '#/components/responses/Error'}
    post: *query-range
  /api/v1/query_exemplars:
    parameters:
      - $ref: '#/components/parameters/promql'
      - $ref: '#/components/parameters/start'
      - $ref: '#/components/parameters/end'
      - $ref: '#/components/parameters/partial_response'
    get: &query-exemplars
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Exemplars
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *query-exemplars
  /api/v1/explain:
    parameters:
      - $ref: '#/components/parameters/promql'
      - $ref: '#/components/parameters/time'
      - $ref: '#/components/parameters/start'
      - $ref: '#/components/parameters/end'
      - $ref: '#/components/parameters/step'
      - $ref: '#/components/parameters/analyze'
      - $ref: '#/components/parameters/partial_response'
    get: &explain
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Execution plan of an instant or range query
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *explain
  /api/v1/format_query:
    parameters:
      - $ref: '#/components/parameters/promql'
    get: &format-query
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Format an expression
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *format-query
  /api/v1/parse_query:
    parameters:
      - $ref: '#/components/parameters/promql'
    get: &parse-query
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Syntax tree of an expression
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *parse-query
  /api/v1/series:
    get: &series
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Find series
      parameters:
        - $ref: '#/components/parameters/requiredMatch'
        - $ref: '#/components/parameters/start'
        - $ref: '#/components/parameters/end'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *series
    delete:
      x-permission: denied
      tags: [PromQL]
      summary: Not implemented, as in Prometheus
      responses:
        '500': {description: Always}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/labels:
    parameters:
      - $ref: '#/components/parameters/match'
      - $ref: '#/components/parameters/start'
      - $ref: '#/components/parameters/end'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/partial_response'
    get: &labels
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Label names
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *labels
  /api/v1/label/{name}/values:
    parameters:
      - $ref: '#/components/parameters/name'
      - $ref: '#/components/parameters/match'
      - $ref: '#/components/parameters/start'
      - $ref: '#/components/parameters/end'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/partial_response'
    get:
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Label values
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/metadata:
    parameters:
      - $ref: '#/components/parameters/metric'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/limit_per_metric'
      - $ref: '#/components/parameters/partial_response'
    get:
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Metric type, help and unit
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/cardinality/label_names:
    parameters:
      - $ref: '#/components/parameters/selector'
      - $ref: '#/components/parameters/count_method'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/partial_response'
    get: &cardinality-label-names
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Number of values per label
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post: *cardinality-label-names
  /api/v1/cardinality/label_values:
    parameters:
      - $ref: '#/components/parameters/label_names'
      - $ref: '#/components/parameters/selector'
      - $ref: '#/components/parameters/count_method'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/partial_response'
    get: &cardinality-label-values
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Number of series per label value
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post: *cardinality-label-values
  /api/v1/cardinality/active_series:
    parameters:
      - $ref: '#/components/parameters/requiredSelector'
      - $ref: '#/components/parameters/partial_response'
    get: &cardinality-active-series
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Active series
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post: *cardinality-active-series
  /api/v1/status/tsdb:
    parameters:
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/partial_response'
    get:
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Cardinality statistics
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/status/metric_names_stats:
    parameters:
      - {name: le, in: query, description: The most reads of a listed metric, schema: {type: integer}}
      - {name: match_pattern, in: query, description: A regular expression for a part of the name, schema: {type: string}}
      - {name: limit, in: query, description: The most names (default 1000), schema: {type: integer}}
    get: &metric-names-stats
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: How often each metric was read
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post: *metric-names-stats
  /api/v1/retention/preview:
    parameters:
      - {name: signal, in: query, required: true, description: 'metrics, logs or a table', example: metrics, schema: {type: string}}
      - {name: selector, in: query, required: true, description: The selector of the rule, example: up, schema: {type: string}}
      - {name: period, in: query, required: true, description: A duration such as 7d, example: 7d, schema: {type: string}}
      - {name: start, in: query, description: Earlier rows are not examined, schema: {type: string}}
    get: &retention-preview
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: What a retention rule would expire now
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *retention-preview
  /api/v1/read:
    parameters:
      - $ref: '#/components/parameters/partial_response'
    post:
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Prometheus remote read (Snappy-compressed)
      requestBody:
        content:
          application/x-protobuf: {}
      responses:
        '200': {description: Samples or streamed chunks}
        '400': {description: Malformed request}
        default: {$ref: '#/components/responses/Error'}
  /federate:
    parameters:
      - $ref: '#/components/parameters/match'
      - $ref: '#/components/parameters/partial_response'
    get:
      x-permission: read
      x-scoped: true
      tags: [PromQL]
      summary: Latest samples in exposition format
      responses:
        '200': {$ref: '#/components/responses/Text'}
        default: {$ref: '#/components/responses/Error'}
  /loki/api/v1/query:
    parameters:
      - $ref: '#/components/parameters/logql'
      - $ref: '#/components/parameters/logTime'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-query
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Instant metric query
      responses:
        '200': {$ref: '#/components/responses/Query'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-query
  /loki/api/v1/query_range:
    parameters:
      - $ref: '#/components/parameters/logql'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/step'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/direction'
      - $ref: '#/components/parameters/interval'
      - $ref: '#/components/parameters/flags'
      - $ref: '#/components/parameters/nocache'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-query-range
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Log or metric query
      responses:
        '200': {$ref: '#/components/responses/Query'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-query-range
  /loki/api/v1/explain:
    parameters:
      - $ref: '#/components/parameters/logql'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/step'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/direction'
      - $ref: '#/components/parameters/analyze'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-explain
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Execution plan
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-explain
  /loki/api/v1/format_query:
    parameters:
      - $ref: '#/components/parameters/logql'
    get: &loki-format-query
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Format an expression
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-format-query
  /loki/api/v1/tail:
    parameters:
      - $ref: '#/components/parameters/logQuery'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/delay_for'
      - $ref: '#/components/parameters/flags'
      - $ref: '#/components/parameters/partial_response'
    get:
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Follow new lines over a WebSocket
      responses:
        '101': {description: WebSocket opened}
        '400': {description: 'Invalid query, or not a WebSocket request'}
        default: {$ref: '#/components/responses/Error'}
  /loki/api/v1/labels:
    parameters:
      - $ref: '#/components/parameters/streams'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-labels
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Label names
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-labels
  /loki/api/v1/label:
    parameters:
      - $ref: '#/components/parameters/streams'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-label
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Alias of /loki/api/v1/labels
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-label
  /loki/api/v1/label/{name}/values:
    parameters:
      - $ref: '#/components/parameters/name'
      - $ref: '#/components/parameters/streams'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-label-name-values
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Label values
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-label-name-values
  /loki/api/v1/series:
    parameters:
      - $ref: '#/components/parameters/streamMatch'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-series
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Find streams
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-series
  /loki/api/v1/index/stats:
    parameters:
      - $ref: '#/components/parameters/logQuery'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-index-stats
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Number of streams, lines and bytes
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-index-stats
  /loki/api/v1/index/volume:
    parameters:
      - $ref: '#/components/parameters/logQuery'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/targetLabels'
      - $ref: '#/components/parameters/aggregateBy'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-index-volume
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Bytes by stream or label
      responses:
        '200': {$ref: '#/components/responses/Query'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-index-volume
  /loki/api/v1/index/volume_range:
    parameters:
      - $ref: '#/components/parameters/logQuery'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/step'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/targetLabels'
      - $ref: '#/components/parameters/aggregateBy'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-index-volume-range
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Bytes over time
      responses:
        '200': {$ref: '#/components/responses/Query'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-index-volume-range
  /loki/api/v1/detected_labels:
    parameters:
      - $ref: '#/components/parameters/streams'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-detected-labels
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Labels and their cardinality
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-detected-labels
  /loki/api/v1/detected_fields:
    parameters:
      - $ref: '#/components/parameters/logQuery'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/line_limit'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-detected-fields
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Fields found in a sample of lines
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-detected-fields
  /loki/api/v1/detected_field/{name}/values:
    parameters:
      - $ref: '#/components/parameters/name'
      - $ref: '#/components/parameters/logQuery'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/line_limit'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-detected-field-name-values
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Values of a detected field
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-detected-field-name-values
  /loki/api/v1/patterns:
    parameters:
      - $ref: '#/components/parameters/logQuery'
      - $ref: '#/components/parameters/logStart'
      - $ref: '#/components/parameters/logEnd'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/step'
      - $ref: '#/components/parameters/partial_response'
    get: &loki-patterns
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Line patterns over time
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-patterns
  /loki/api/v1/drilldown-limits:
    get: &loki-drilldown-limits
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Limits for Grafana Logs Drilldown
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post: *loki-drilldown-limits
  /loki/api/v1/status/buildinfo:
    get:
      x-permission: read
      x-scoped: true
      tags: [LogQL]
      summary: Version
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /pyroscope/render:
    get:
      x-permission: read
      x-scoped: true
      tags: [Pyroscope]
      summary: Merged profile, as a flame graph with a timeline, a pprof file or folded stacks
      parameters:
        - {name: query, in: query, required: true, description: 'Profile type and selector', schema: {type: string}, example: 'process_cpu:cpu:nanoseconds:cpu:nanoseconds{service_name="shop"}'}
        - {name: from, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now-1h}
        - {name: until, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now}
        - {name: format, in: query, description: 'Result format', schema: {type: string, enum: [json, pprof, collapsed, folded]}, example: json}
        - {name: maxNodes, in: query, description: 'Number of nodes to keep', schema: {type: integer}, example: 100}
        - {name: groupBy, in: query, description: 'Label whose values get a timeline each', schema: {type: string}, example: pod}
        - {name: aggregation, in: query, description: 'How profiles are combined; by default avg for gauges, and otherwise sum', schema: {type: string, enum: [sum, avg]}, example: sum}
        - {name: spanId, in: query, description: 'Only samples of these spans', schema: {type: array, items: {type: string}}}
        - {name: traceId, in: query, description: 'Only samples of these traces', schema: {type: array, items: {type: string}}}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {description: Success, content: {application/json: {}, application/octet-stream: {}, text/plain: {}}}
        default: {$ref: '#/components/responses/Error'}
  /pyroscope/render-diff:
    get:
      x-permission: read
      x-scoped: true
      tags: [Pyroscope]
      summary: Flame graph that compares two selections
      parameters:
        - {name: leftQuery, in: query, required: true, description: 'Profile type and selector', schema: {type: string}, example: 'process_cpu:cpu:nanoseconds:cpu:nanoseconds{service_name="shop"}'}
        - {name: leftFrom, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now-2h}
        - {name: leftUntil, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now-1h}
        - {name: aggregation, in: query, description: 'As for render', schema: {type: string, enum: [sum, avg]}, example: sum}
        - {name: rightQuery, in: query, required: true, description: 'Profile type and selector', schema: {type: string}, example: 'process_cpu:cpu:nanoseconds:cpu:nanoseconds{service_name="shop"}'}
        - {name: rightFrom, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now-1h}
        - {name: rightUntil, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now}
        - {name: maxNodes, in: query, description: 'Number of nodes to keep', schema: {type: integer}, example: 100}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /pyroscope/labels:
    get:
      x-permission: read
      x-scoped: true
      tags: [Pyroscope]
      summary: Label names of profiles
      parameters:
        - {name: query, in: query, description: 'Selector', schema: {type: string}, example: '{service_name="shop"}'}
        - {name: from, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now-1h}
        - {name: until, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /pyroscope/label-values:
    get:
      x-permission: read
      x-scoped: true
      tags: [Pyroscope]
      summary: Values of a label. Those of `__name__` are profile types
      parameters:
        - {name: label, in: query, required: true, description: 'Label name', schema: {type: string}, example: service_name}
        - {name: query, in: query, description: 'Selector', schema: {type: string}, example: '{service_name="shop"}'}
        - {name: from, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now-1h}
        - {name: until, in: query, description: '`now`, `now-1h`, a Unix time or RFC 3339', schema: {type: string}, example: now}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /querier.v1.QuerierService/{method}:
    parameters:
      - name: method
        in: path
        required: true
        description: See profile-api.md
        schema:
          type: string
          enum: [ProfileTypes, LabelNames, LabelValues, Series, SelectMergeStacktraces, SelectMergeSpanProfile, SelectMergeProfile,
                 SelectSeries, Diff, GetProfileStats, AnalyzeQuery]
        example: ProfileTypes
      - $ref: '#/components/parameters/partial_response'
    post: &profile-rpc
      x-permission: read
      x-scoped: true
      tags: [Pyroscope]
      summary: Profile queries over Connect, gRPC or gRPC-web
      requestBody:
        content:
          application/json: {example: '{}'}
          application/proto: {}
      responses:
        '200': {description: 'Success, in the encoding of the request', content: {application/json: {}, application/proto: {}}}
        default: {description: A Connect error with `code` and `message`, content: {application/json: {}}}
    get: &profile-rpc-get
      x-permission: read
      x-scoped: true
      tags: [Pyroscope]
      summary: Profile queries as Connect GET requests
      parameters:
        - {name: message, in: query, description: The request, schema: {type: string}, example: '{}'}
        - {name: encoding, in: query, description: Encoding of the request and the response, schema: {type: string, enum: [json, proto]}, example: json}
        - {name: base64, in: query, description: 1 if the message is in URL-safe base64, schema: {type: integer}}
        - {name: compression, in: query, description: Compression of the message, schema: {type: string, enum: [identity, gzip]}}
      responses:
        '200': {description: 'Success, in the encoding of the request', content: {application/json: {}, application/proto: {}}}
        default: {description: A Connect error with `code` and `message`, content: {application/json: {}}}
  /settings.v1.SettingsService/Get:
    description: The settings of Profiles Drilldown, which are always empty
    post: *profile-rpc
    get: *profile-rpc-get
  /tempo/api/echo:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: Connection test
      responses:
        '200': {$ref: '#/components/responses/Text'}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/status/buildinfo:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: Version
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/traces/{id}:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: One trace
      parameters:
        - $ref: '#/components/parameters/traceId'
        - $ref: '#/components/parameters/traceStart'
        - $ref: '#/components/parameters/traceEnd'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Tempo'}
        '404': {description: The trace does not exist}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/v2/traces/{id}:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: One trace and whether it is complete. An unknown trace is empty
      parameters:
        - $ref: '#/components/parameters/traceId'
        - $ref: '#/components/parameters/traceStart'
        - $ref: '#/components/parameters/traceEnd'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Tempo'}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/search:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: Find traces by TraceQL or tags
      parameters:
        - $ref: '#/components/parameters/traceql'
        - $ref: '#/components/parameters/logfmtTags'
        - $ref: '#/components/parameters/minDuration'
        - $ref: '#/components/parameters/maxDuration'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/spss'
        - $ref: '#/components/parameters/traceStart'
        - $ref: '#/components/parameters/traceEnd'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Tempo'}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/search/tags:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: Attribute names
      parameters:
        - $ref: '#/components/parameters/scope'
        - $ref: '#/components/parameters/partialTraceql'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/traceStart'
        - $ref: '#/components/parameters/traceEnd'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Tempo'}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/v2/search/tags:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: Attribute names by scope
      parameters:
        - $ref: '#/components/parameters/scope'
        - $ref: '#/components/parameters/partialTraceql'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/traceStart'
        - $ref: '#/components/parameters/traceEnd'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Tempo'}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/search/tag/{tag}/values:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: Values of an attribute without a scope
      parameters:
        - $ref: '#/components/parameters/tag'
        - $ref: '#/components/parameters/partialTraceql'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/traceStart'
        - $ref: '#/components/parameters/traceEnd'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Tempo'}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/v2/search/tag/{tag}/values:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: Typed values of a TraceQL field
      parameters:
        - $ref: '#/components/parameters/tag'
        - $ref: '#/components/parameters/partialTraceql'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/traceStart'
        - $ref: '#/components/parameters/traceEnd'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Tempo'}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/metrics/query_range:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: TraceQL metrics over a range
      parameters:
        - $ref: '#/components/parameters/traceqlMetrics'
        - $ref: '#/components/parameters/traceStart'
        - $ref: '#/components/parameters/traceEnd'
        - $ref: '#/components/parameters/since'
        - $ref: '#/components/parameters/step'
        - $ref: '#/components/parameters/exemplars'
        - $ref: '#/components/parameters/maxSeries'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Tempo'}
        default: {$ref: '#/components/responses/Error'}
  /tempo/api/metrics/query:
    get:
      x-permission: read
      x-scoped: true
      tags: [Tempo]
      summary: TraceQL metrics as one value per series
      parameters:
        - $ref: '#/components/parameters/traceqlMetrics'
        - $ref: '#/components/parameters/traceStart'
        - $ref: '#/components/parameters/traceEnd'
        - $ref: '#/components/parameters/since'
        - $ref: '#/components/parameters/maxSeries'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Tempo'}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/services:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: Service names
      parameters:
        - $ref: '#/components/parameters/jaegerStart'
        - $ref: '#/components/parameters/jaegerEnd'
        - $ref: '#/components/parameters/lookback'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/services/{service}/operations:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: Span names of a service
      parameters:
        - $ref: '#/components/parameters/servicePath'
        - $ref: '#/components/parameters/jaegerStart'
        - $ref: '#/components/parameters/jaegerEnd'
        - $ref: '#/components/parameters/lookback'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/operations:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: Span names and kinds of a service
      parameters:
        - $ref: '#/components/parameters/requiredService'
        - $ref: '#/components/parameters/spanKind'
        - $ref: '#/components/parameters/jaegerStart'
        - $ref: '#/components/parameters/jaegerEnd'
        - $ref: '#/components/parameters/lookback'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/traces:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: Find traces. Needs `service` or `traceID`
      parameters:
        - $ref: '#/components/parameters/service'
        - $ref: '#/components/parameters/operation'
        - $ref: '#/components/parameters/jsonTags'
        - $ref: '#/components/parameters/tagPairs'
        - $ref: '#/components/parameters/minDuration'
        - $ref: '#/components/parameters/maxDuration'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/traceIDs'
        - $ref: '#/components/parameters/jaegerStart'
        - $ref: '#/components/parameters/jaegerEnd'
        - $ref: '#/components/parameters/lookback'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/traces/{id}:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: One trace
      parameters:
        - $ref: '#/components/parameters/traceId'
        - $ref: '#/components/parameters/jaegerStart'
        - $ref: '#/components/parameters/jaegerEnd'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '404': {description: The trace does not exist}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/dependencies:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: Calls between services
      parameters:
        - $ref: '#/components/parameters/service'
        - $ref: '#/components/parameters/endTs'
        - $ref: '#/components/parameters/lookbackMs'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/v3/services:
    parameters:
      - $ref: '#/components/parameters/partial_response'
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: Service names, version 3
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/v3/operations:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: Span names and kinds of a service, version 3
      parameters:
        - $ref: '#/components/parameters/requiredService'
        - $ref: '#/components/parameters/spanKind'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/v3/traces:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: Find traces, as OTLP JSON
      parameters:
        - $ref: '#/components/parameters/v3QueryServiceName'
        - $ref: '#/components/parameters/v3QueryOperationName'
        - $ref: '#/components/parameters/v3QueryAttributes'
        - $ref: '#/components/parameters/v3QueryDurationMin'
        - $ref: '#/components/parameters/v3QueryDurationMax'
        - $ref: '#/components/parameters/v3QueryStartTimeMin'
        - $ref: '#/components/parameters/v3QueryStartTimeMax'
        - $ref: '#/components/parameters/v3QuerySearchDepth'
        - $ref: '#/components/parameters/v3QueryRawTraces'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '404': {description: No trace matches}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/v3/traces/{id}:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: One trace, as OTLP JSON
      parameters:
        - $ref: '#/components/parameters/traceId'
        - $ref: '#/components/parameters/v3StartTime'
        - $ref: '#/components/parameters/v3EndTime'
        - $ref: '#/components/parameters/v3RawTraces'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '404': {description: The trace does not exist}
        default: {$ref: '#/components/responses/Error'}
  /jaeger/api/v3/trace-summaries:
    get:
      x-permission: read
      x-scoped: true
      tags: [Jaeger]
      summary: Find traces, without their spans
      parameters:
        - $ref: '#/components/parameters/v3QueryServiceName'
        - $ref: '#/components/parameters/v3QueryOperationName'
        - $ref: '#/components/parameters/v3QueryAttributes'
        - $ref: '#/components/parameters/v3QueryDurationMin'
        - $ref: '#/components/parameters/v3QueryDurationMax'
        - $ref: '#/components/parameters/v3QueryStartTimeMin'
        - $ref: '#/components/parameters/v3QueryStartTimeMax'
        - $ref: '#/components/parameters/v3QuerySearchDepth'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /zipkin/api/v2/services:
    get:
      x-permission: read
      x-scoped: true
      tags: [Zipkin]
      summary: Service names
      parameters:
        - $ref: '#/components/parameters/endTs'
        - $ref: '#/components/parameters/lookbackMs'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /zipkin/api/v2/spans:
    get:
      x-permission: read
      x-scoped: true
      tags: [Zipkin]
      summary: Span names of a service
      parameters:
        - $ref: '#/components/parameters/requiredServiceName'
        - $ref: '#/components/parameters/endTs'
        - $ref: '#/components/parameters/lookbackMs'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post:
      x-permission: write
      x-scoped: true
      tags: [Write]
      summary: Alias of /api/v2/spans
      requestBody:
        content:
          application/json: {example: '[]'}
      responses:
        '202': {description: Stored}
        '400': {description: 'Malformed request, or some spans were rejected and the rest stored'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Limited'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Error'}
  /zipkin/api/v2/remoteServices:
    get:
      x-permission: read
      x-scoped: true
      tags: [Zipkin]
      summary: Services that a service calls
      parameters:
        - $ref: '#/components/parameters/requiredServiceName'
        - $ref: '#/components/parameters/endTs'
        - $ref: '#/components/parameters/lookbackMs'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /zipkin/api/v2/traces:
    get:
      x-permission: read
      x-scoped: true
      tags: [Zipkin]
      summary: Find traces
      parameters:
        - $ref: '#/components/parameters/serviceName'
        - $ref: '#/components/parameters/remoteServiceName'
        - $ref: '#/components/parameters/spanName'
        - $ref: '#/components/parameters/annotationQuery'
        - $ref: '#/components/parameters/minMicros'
        - $ref: '#/components/parameters/maxMicros'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/endTs'
        - $ref: '#/components/parameters/lookbackMs'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /zipkin/api/v2/trace/{id}:
    get:
      x-permission: read
      x-scoped: true
      tags: [Zipkin]
      summary: One trace
      parameters:
        - $ref: '#/components/parameters/traceId'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '404': {description: The trace does not exist}
        default: {$ref: '#/components/responses/Error'}
  /zipkin/api/v2/traceMany:
    get:
      x-permission: read
      x-scoped: true
      tags: [Zipkin]
      summary: Several traces
      parameters:
        - $ref: '#/components/parameters/traceIds'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /zipkin/api/v2/dependencies:
    get:
      x-permission: read
      x-scoped: true
      tags: [Zipkin]
      summary: Calls between services
      parameters:
        - $ref: '#/components/parameters/endTs'
        - $ref: '#/components/parameters/lookbackMs'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /api/mcp:
    post:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: Send a message of the Model Context Protocol, over its Streamable HTTP transport and without a session
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object}
            example: {jsonrpc: '2.0', id: 1, method: tools/list}
      responses:
        '200': {description: A JSON-RPC response}
        '202': {description: The notification was accepted}
        '406': {description: '`Accept` must list both `application/json` and `text/event-stream`'}
        '413': {description: The message exceeds 128 KiB}
        default: {description: An error}
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: Tells MCP clients that the server sends no messages of its own
      responses:
        '405': {description: Always}
    delete:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: Tells MCP clients that there is no session to end
      responses:
        '405': {description: Always}
  /api/v1/diagnosis:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: Find what is broken, with the evidence; without `cluster`, in the most troubled clusters
      parameters:
        - $ref: '#/components/parameters/incidentCluster'
        - $ref: '#/components/parameters/incidentNamespace'
        - $ref: '#/components/parameters/incidentWorkload'
        - {name: at, in: query, description: A time during the incident in RFC 3339 or Unix seconds. Defaults to now, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
        - {name: measure, in: query, description: What has worsened. Defaults to any, schema: {type: string, enum: [failures, latency, backlog]}, example: latency}
        - {name: since, in: query, description: When the symptom was first seen. Not after `at`, schema: {type: string}, example: '2026-01-01T00:50:00Z'}
        - {name: timeout, in: query, description: Time for all waits and reads. Defaults to 25s, schema: {type: string}, example: 1m}
        - {name: max_age, in: query, description: Accept the result of an equal request that is this old. At most 1m, schema: {type: string}, example: 15s}
        - {name: snapshot, in: query, description: Also return the data that the checks saw, schema: {type: boolean}, example: true}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/clusters:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: List the clusters that have sent objects or heartbeats, with their `state` and `silentAgents`. See silent-agents.md
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/admin/clusters/retire:
    post:
      x-permission: admin
      x-scoped: true
      tags: [Admin]
      summary: End the objects, rules and alerts of a cluster that is gone. A scope must contain the whole cluster
      parameters:
        - {name: cluster, in: query, required: true, description: The cluster's name, schema: {type: string}, example: blue}
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '202': {description: The cluster is still leaving after 20 seconds}
        '404': {description: No ruler has recorded the cluster}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/workloads:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: List workloads and services with their health and figures
      parameters:
        - $ref: '#/components/parameters/incidentCluster'
        - $ref: '#/components/parameters/incidentNamespace'
        - {name: pod, in: query, description: Only those that had a pod with this text in its name, schema: {type: string}, example: checkout}
        - {name: usage, in: query, description: 'With false, the figures are skipped', schema: {type: boolean}, example: true}
        - {name: limit, in: query, description: At most 20000, schema: {type: integer}, example: 100}
        - {name: start, in: query, description: RFC 3339 or Unix seconds. Defaults to an hour before `end`, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
        - {name: end, in: query, description: At most 92 days after `start`. Defaults to now, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/workload:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: Get a workload's health, figures, pods, services and selectors
      parameters:
        - $ref: '#/components/parameters/incidentCluster'
        - $ref: '#/components/parameters/incidentNamespace'
        - {name: workload, in: query, description: 'The name of a workload or a service, or kind/name. It or `name` is required', schema: {type: string}, example: checkout}
        - {name: name, in: query, description: 'Replaces `workload`, and may have slashes', schema: {type: string}}
        - {name: kind, in: query, description: The kind of `name`, schema: {type: string}}
        - {name: pod, in: query, description: Narrows the selectors to this pod, schema: {type: string}}
        - {name: environment, in: query, description: The environment of a service outside Kubernetes, schema: {type: string}}
        - {name: start, in: query, description: RFC 3339 or Unix seconds. Defaults to an hour before `end`, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
        - {name: end, in: query, description: At most 92 days after `start`. Defaults to now, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/workload/endpoints:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: List a workload's requests by endpoint
      parameters:
        - $ref: '#/components/parameters/incidentCluster'
        - $ref: '#/components/parameters/incidentNamespace'
        - {name: workload, in: query, description: 'The name of a workload or a service, or kind/name. It or `name` is required', schema: {type: string}, example: checkout}
        - {name: name, in: query, description: 'Replaces `workload`, and may have slashes', schema: {type: string}}
        - {name: kind, in: query, description: The kind of `name`, schema: {type: string}}
        - {name: pod, in: query, description: Narrows the selectors to this pod, schema: {type: string}}
        - {name: environment, in: query, description: The environment of a service outside Kubernetes, schema: {type: string}}
        - {name: start, in: query, description: RFC 3339 or Unix seconds. Defaults to an hour before `end`, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
        - {name: end, in: query, description: At most 92 days after `start`. Defaults to now, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/calls:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: List the calls between services
      parameters:
        - $ref: '#/components/parameters/incidentCluster'
        - $ref: '#/components/parameters/incidentNamespace'
        - {name: around, in: query, description: The cluster/namespace/name whose calls get percentiles; up to 50 times, schema: {type: string}, example: eu/shop/checkout}
        - {name: connections, in: query, description: 'Adds `connections`, with the reasons of failures, the waiting requests and the TCP figures of each call', schema: {type: boolean}, example: true}
        - {name: start, in: query, description: RFC 3339 or Unix seconds. Defaults to an hour before `end`, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
        - {name: end, in: query, description: At most 92 days after `start`. Defaults to now, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/errors:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: Group a workload's errors by exception or pattern
      parameters:
        - $ref: '#/components/parameters/incidentCluster'
        - $ref: '#/components/parameters/incidentNamespace'
        - {name: workload, in: query, required: true, description: A name or kind/name, schema: {type: string}, example: checkout}
        - {name: service, in: query, description: A service name in its spans; repeatable. Defaults to its own name, schema: {type: string}, example: checkout}
        - {name: pods, in: query, description: A regular expression for the names of its pods, schema: {type: string}, example: checkout-.*}
        - {name: start, in: query, description: RFC 3339 or Unix seconds. Defaults to a day before `end`, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
        - {name: end, in: query, description: At most 92 days after `start`. Defaults to now, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
        - {name: environment, in: query, description: The environment of a service outside Kubernetes, schema: {type: string}}
        - {name: trend_start, in: query, description: Where the 24 steps of each group's `trend` begin. Defaults to `start`, schema: {type: string}}
        - {name: trace_id, in: query, description: Marks the groups that occur in this trace, schema: {type: string}}
        - {name: line, in: query, description: Marks the group of this log line, schema: {type: string}}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/releases:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: List a workload's releases, or compare the old and new pods of one
      parameters:
        - $ref: '#/components/parameters/incidentCluster'
        - $ref: '#/components/parameters/incidentNamespace'
        - {name: workload, in: query, required: true, description: A name or kind/name, schema: {type: string}, example: checkout}
        - {name: service, in: query, description: A service name in its spans; repeatable. Defaults to its own name, schema: {type: string}, example: checkout}
        - {name: pods, in: query, description: A regular expression for the names of its pods, schema: {type: string}, example: checkout-.*}
        - {name: start, in: query, description: RFC 3339 or Unix seconds. Defaults to a day before `end`, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
        - {name: end, in: query, description: At most 92 days after `start`. Defaults to now, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
        - {name: environment, in: query, description: The environment of a service outside Kubernetes, schema: {type: string}}
        - {name: release, in: query, description: The `time` of the release to compare, schema: {type: string}}
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/changes:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: Rank the changes around an incident
      parameters:
        - $ref: '#/components/parameters/around'
        - $ref: '#/components/parameters/window'
        - $ref: '#/components/parameters/incidentCluster'
        - $ref: '#/components/parameters/incidentNamespace'
        - $ref: '#/components/parameters/incidentWorkload'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /ui/changes:
    get:
      x-permission: any credential
      tags: [Kubernetes]
      summary: The target of the annotation `changes_url`; takes the parameters of /api/v1/changes
      responses:
        '200': {description: 'The web UI if `Accept` has `text/html`; otherwise, after a redirect, the ranked changes'}
  /ui/{view}:
    get:
      x-permission: none
      tags: [Status]
      summary: A view of the web UI; needs no credentials
      parameters:
        - {name: view, in: path, required: true, schema: {type: string}, example: logs}
      responses:
        '200': {description: The page, content: {text/html: {}}}
        '304': {description: '`If-None-Match` has the current ETag'}
  /ui/assets/{file}:
    get:
      x-permission: none
      tags: [Status]
      summary: A file of the web UI; needs no credentials
      parameters:
        - {name: file, in: path, required: true, schema: {type: string}, example: licenses.txt}
      responses:
        '200': {description: The file}
        '304': {description: '`If-None-Match` has the current ETag'}
        '404': {description: No such file}
  /graph:
    get:
      x-permission: any credential
      tags: [Kubernetes]
      summary: The source of an alert
      parameters:
        - {name: g0.expr, in: query, required: true, schema: {type: string}, example: up}
        - {name: language, in: query, schema: {type: string, enum: [logql, traceql, sql]}}
      responses:
        '200': {description: 'After a redirect, the web UI if `Accept` has `text/html`, and otherwise the result of the expression'}
  /runbooks/{alert}:
    get:
      x-permission: none
      tags: [Kubernetes]
      summary: The runbook of a built-in alert
      security: []
      parameters:
        - {name: alert, in: path, required: true, schema: {type: string}}
      responses:
        '200': {description: Markdown as plain text}
        '404': {description: No built-in alert has this name}
  /api/v1/changes/annotations:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: List changes as Grafana annotations
      parameters:
        - $ref: '#/components/parameters/fromMs'
        - $ref: '#/components/parameters/toMs'
        - $ref: '#/components/parameters/incidentCluster'
        - $ref: '#/components/parameters/incidentNamespace'
        - $ref: '#/components/parameters/incidentWorkload'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/resources:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: List the objects that existed at a time
      parameters:
        - $ref: '#/components/parameters/time'
        - $ref: '#/components/parameters/objectCluster'
        - $ref: '#/components/parameters/objectKind'
        - $ref: '#/components/parameters/objectNamespace'
        - $ref: '#/components/parameters/objectName'
        - $ref: '#/components/parameters/objectUid'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/resources/history:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: List the versions of objects
      parameters:
        - $ref: '#/components/parameters/start'
        - $ref: '#/components/parameters/end'
        - $ref: '#/components/parameters/objectCluster'
        - $ref: '#/components/parameters/objectKind'
        - $ref: '#/components/parameters/objectNamespace'
        - $ref: '#/components/parameters/objectName'
        - $ref: '#/components/parameters/objectUid'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/resources/diff:
    get:
      x-permission: read
      x-scoped: true
      tags: [Kubernetes]
      summary: Compare the objects at two times
      parameters:
        - $ref: '#/components/parameters/start'
        - $ref: '#/components/parameters/end'
        - $ref: '#/components/parameters/objectCluster'
        - $ref: '#/components/parameters/objectKind'
        - $ref: '#/components/parameters/objectNamespace'
        - $ref: '#/components/parameters/objectName'
        - $ref: '#/components/parameters/objectUid'
        - $ref: '#/components/parameters/limit'
        - $ref: '#/components/parameters/partial_response'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/sql:
    parameters:
      - $ref: '#/components/parameters/partial_response'
    get:
      x-permission: read
      x-scoped: true
      tags: [SQL]
      summary: Run a read-only statement
      parameters:
        - $ref: '#/components/parameters/sql'
        - $ref: '#/components/parameters/format'
        - $ref: '#/components/parameters/escape_formulas'
      responses:
        '200': {$ref: '#/components/responses/Rows'}
        default: {$ref: '#/components/responses/Error'}
    post:
      x-permission: read
      x-scoped: true
      tags: [SQL]
      summary: Run a read-only statement
      parameters:
        - $ref: '#/components/parameters/format'
        - $ref: '#/components/parameters/escape_formulas'
      requestBody:
        content:
          text/plain: {example: "select 1"}
          application/json: {example: {"query": "select 1"}}
          application/x-www-form-urlencoded: {}
      responses:
        '200': {$ref: '#/components/responses/Rows'}
        default: {$ref: '#/components/responses/Error'}
  /alertmanager:
    get:
      x-permission: any credential
      tags: [Alertmanager]
      summary: Redirects to the list of alerts
      responses:
        '307': {description: The redirect}
        '200': {description: 'The list, if the client follows the redirect'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/:
    get:
      x-permission: any credential
      tags: [Alertmanager]
      summary: Redirects to the list of alerts
      responses:
        '307': {description: The redirect}
        '200': {description: 'The list, if the client follows the redirect'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/-/healthy:
    get:
      x-permission: none
      tags: [Alertmanager]
      summary: Whether the process runs
      responses:
        '200': {$ref: '#/components/responses/Text'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/-/ready:
    get:
      x-permission: none
      tags: [Alertmanager]
      summary: Whether the alerting state can be read
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '503': {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v1/config:
    get:
      x-permission: read
      x-scoped: true
      tags: [Alertmanager]
      summary: The tenant's uploaded configuration, with secrets hidden
      description: With a scope, it applies to that team's configuration `default` instead.
      parameters:
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      responses:
        '200': {description: Success, content: {application/yaml: {}}}
        '404': {description: The tenant has not uploaded one}
        default: {$ref: '#/components/responses/AlertmanagerError'}
    post:
      x-permission: admin
      x-scoped: true
      tags: [Alertmanager]
      summary: Upload the tenant's alertmanager.yml, plain or as `alertmanager_config` with `template_files`
      description: With a scope, it applies to that team's configuration `default` instead.
      parameters:
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      requestBody:
        content:
          application/yaml:
            example: '{route: {receiver: none}, receivers: [{name: none}]}'
      responses:
        '201': {description: Stored. `warnings` names what has no effect., content: {application/json: {}}}
        default: {$ref: '#/components/responses/AlertmanagerError'}
    delete:
      x-permission: admin
      x-scoped: true
      tags: [Alertmanager]
      summary: Delete the tenant's Alertmanager configuration
      description: With a scope, it applies to that team's configuration `default` instead.
      parameters:
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      responses:
        '200': {$ref: '#/components/responses/Done'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v1/configs:
    get:
      x-permission: read
      x-scoped: true
      tags: [Alertmanager]
      summary: The teams' configurations and their receivers
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v1/configs/{name}:
    post:
      x-permission: admin
      x-scoped: true
      tags: [Alertmanager]
      summary: Upload a configuration that routes its owner's alerts, besides the tenant's
      parameters:
        - $ref: '#/components/parameters/teamConfig'
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      requestBody:
        content:
          application/yaml:
            example: '{route: {receiver: none}, receivers: [{name: none}]}'
      responses:
        '201': {description: Stored. `warnings` names what has no effect., content: {application/json: {}}}
        default: {$ref: '#/components/responses/AlertmanagerError'}
    delete:
      x-permission: admin
      x-scoped: true
      tags: [Alertmanager]
      summary: Delete a team's configuration
      parameters:
        - $ref: '#/components/parameters/teamConfig'
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      responses:
        '200': {$ref: '#/components/responses/Done'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v1/configs/{name}/test:
    post:
      x-permission: admin
      x-scoped: true
      tags: [Alertmanager]
      summary: Send a test alert to the receivers in the body, or else to the stored ones
      parameters:
        - $ref: '#/components/parameters/teamConfig'
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      requestBody:
        content:
          application/yaml:
            example: '{route: {receiver: none}, receivers: [{name: none}]}'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v1/routes/test:
    post:
      x-permission: read
      x-scoped: true
      tags: [Alertmanager]
      summary: The receivers that would get alerts with these label sets
      parameters:
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      requestBody:
        content:
          application/json:
            example: [{alertname: Down, namespace: shop}]
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v1/objects:
    post:
      x-permission: admin
      x-scoped: true
      tags: [Alertmanager]
      summary: Store a cluster agent's AlertmanagerConfig objects, and delete those that are not in `existing`
      requestBody:
        content:
          application/json:
            example: {cluster: example, existing: [], changed: []}
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v2/status:
    get:
      x-permission: read
      x-scoped: true
      tags: [Alertmanager]
      summary: The configuration in use, with secrets hidden
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v2/receivers:
    get:
      x-permission: read
      x-scoped: true
      tags: [Alertmanager]
      summary: Receivers and their labels
      parameters:
        - $ref: '#/components/parameters/receiverMatchers'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v2/alerts:
    get:
      x-permission: read
      x-scoped: true
      tags: [Alertmanager]
      summary: Firing alerts
      parameters:
        - $ref: '#/components/parameters/alertFilter'
        - $ref: '#/components/parameters/alertReceiver'
        - $ref: '#/components/parameters/receiverMatchers'
        - $ref: '#/components/parameters/alertsActive'
        - $ref: '#/components/parameters/alertsSilenced'
        - $ref: '#/components/parameters/alertsInhibited'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
    post:
      x-permission: write
      x-scoped: true
      tags: [Alertmanager]
      summary: Fire or resolve alerts. Valid ones are stored even if others are rejected
      requestBody:
        content:
          application/json:
            example: '[{"labels": {"alertname": "DiskFull"}}]'
      responses:
        '200': {$ref: '#/components/responses/Done'}
        '429': {$ref: '#/components/responses/Limited'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v2/alerts/groups:
    get:
      x-permission: read
      x-scoped: true
      tags: [Alertmanager]
      summary: Firing alerts by route and group
      parameters:
        - $ref: '#/components/parameters/alertFilter'
        - $ref: '#/components/parameters/alertReceiver'
        - $ref: '#/components/parameters/receiverMatchers'
        - $ref: '#/components/parameters/alertsActive'
        - $ref: '#/components/parameters/alertsSilenced'
        - $ref: '#/components/parameters/alertsInhibited'
        - {name: muted, in: query, description: Include groups that a time interval mutes, schema: {type: boolean}, example: true}
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v2/silences:
    get:
      x-permission: read
      x-scoped: true
      tags: [Alertmanager]
      summary: Silences. A filter selects those that have this matcher
      parameters:
        - $ref: '#/components/parameters/alertFilter'
        - {name: active, in: query, description: Include active silences, schema: {type: boolean, default: true}}
        - {name: pending, in: query, description: Include pending silences, schema: {type: boolean, default: true}}
        - {name: expired, in: query, description: Include expired silences, schema: {type: boolean, default: true}}
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
    post:
      x-permission: write
      x-scoped: true
      tags: [Alertmanager]
      summary: Create a silence, or update the one that `id` names
      description: Also needs the `read` permission.
      parameters:
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      requestBody:
        content:
          application/json:
            example: '{"matchers": [{"name": "alertname", "value": "DiskFull", "isRegex": false}], "startsAt": "2026-01-01T00:00:00Z", "endsAt": "2100-01-01T00:00:00Z", "createdBy": "ada", "comment": "Resizing"}'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '404': {description: No such silence}
        '429': {$ref: '#/components/responses/Limited'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /alertmanager/api/v2/silence/{id}:
    get:
      x-permission: read
      x-scoped: true
      tags: [Alertmanager]
      summary: One silence
      parameters:
        - $ref: '#/components/parameters/silenceId'
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '404': {description: No such silence}
        default: {$ref: '#/components/responses/AlertmanagerError'}
    delete:
      x-permission: write
      x-scoped: true
      tags: [Alertmanager]
      summary: Expire a silence
      description: Also needs the `read` permission.
      parameters:
        - $ref: '#/components/parameters/silenceId'
      responses:
        '200': {$ref: '#/components/responses/Done'}
        '404': {description: No such silence}
        default: {$ref: '#/components/responses/AlertmanagerError'}
  /api/v1/admin/flush:
    parameters:
      - $ref: '#/components/parameters/compact'
      - $ref: '#/components/parameters/endGrace'
    post:
      x-permission: admin for all tenants
      tags: [Admin]
      summary: Flush recent data to the object store
      responses:
        '204': {$ref: '#/components/responses/Done'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/admin/tsdb/delete_series:
    parameters:
      - $ref: '#/components/parameters/requiredMatch'
      - $ref: '#/components/parameters/start'
      - $ref: '#/components/parameters/end'
    post: &admin-tsdb-delete-series
      x-permission: admin
      tags: [Admin]
      summary: Delete series (needs http.admin_api)
      responses:
        '204': {$ref: '#/components/responses/Done'}
        default: {$ref: '#/components/responses/Error'}
    put: *admin-tsdb-delete-series
  /api/v1/admin/tsdb/clean_tombstones:
    post: &admin-tsdb-clean-tombstones
      x-permission: admin
      tags: [Admin]
      summary: Rewrite blocks without deleted data (needs http.admin_api)
      responses:
        '204': {$ref: '#/components/responses/Done'}
        default: {$ref: '#/components/responses/Error'}
    put: *admin-tsdb-clean-tombstones
  /api/v1/admin/tsdb/snapshot:
    post: &admin-tsdb-snapshot
      x-permission: admin
      tags: [Admin]
      summary: Not supported; see backup.md
      responses:
        '503': {description: Always}
        default: {$ref: '#/components/responses/Error'}
    put: *admin-tsdb-snapshot
  /api/v1/admin/delete_tenant:
    post: &admin-delete-tenant
      x-permission: admin
      tags: [Admin]
      summary: Delete everything of the request's only tenant (needs http.admin_api). See tenants.md
      responses:
        '200': {description: Nothing of the tenant is readable any more}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/admin/delete_tenant_status:
    get: &admin-delete-tenant-status
      x-permission: admin
      tags: [Admin]
      summary: The `state` of the tenant's last deletion, and `blocks_deleted` (needs http.admin_api)
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /compactor/delete_tenant:
    post: *admin-delete-tenant
  /compactor/delete_tenant_status:
    get: *admin-delete-tenant-status
  /api/v1/admin/tables/{table}/delete:
    parameters:
      - $ref: '#/components/parameters/table'
      - $ref: '#/components/parameters/rowMatch'
      - $ref: '#/components/parameters/start'
      - $ref: '#/components/parameters/end'
    post:
      x-permission: admin
      tags: [Admin]
      summary: Delete rows of a table (needs http.admin_api)
      responses:
        '204': {$ref: '#/components/responses/Done'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/admin/blocks/verify:
    post:
      x-permission: admin for all tenants
      tags: [Admin]
      summary: Find missing and corrupt objects in a page of blocks
      parameters:
        - {name: tenant, in: query, description: Only this tenant, schema: {type: string}}
        - {name: signal, in: query, description: Only this signal or table, schema: {type: string}}
        - {name: block, in: query, description: Only this block of the tenant and signal, schema: {type: string}}
        - {name: quick, in: query, description: Compare only the sizes of objects, schema: {type: boolean, default: false}}
        - {name: after, in: query, description: The field `next` of the previous response; it is null on the last page, schema: {type: string}}
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/admin/blocks/drop:
    post:
      x-permission: admin for all tenants
      tags: [Admin]
      summary: Remove a damaged block from its manifest (needs http.admin_api)
      parameters:
        - {name: tenant, in: query, required: true, schema: {type: string}, example: anonymous}
        - {name: signal, in: query, required: true, schema: {type: string}, example: logs}
        - {name: block, in: query, required: true, schema: {type: string}, example: 01JGFJJZ000000000000000000}
        - {name: accept_lost_rows, in: query, required: true, description: The field `lost_rows` of its verification; a larger loss or an intact block gets 409, schema: {type: integer, minimum: 0}, example: 0}
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '404': {$ref: '#/components/responses/Error'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/compatibility:
    get:
      x-permission: any credential
      tags: [Status]
      summary: A constant that agents request during an upgrade
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/admin/move:
    get:
      x-permission: admin for all tenants
      tags: [Admin]
      summary: The single process' store, and the one to which its data has moved
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post:
      x-permission: admin for all tenants
      tags: [Admin]
      summary: A step of `sextant move`
      parameters:
        - {name: step, in: query, required: true, description: '`begin` refuses the steps of other ids, `pause` refuses writes for 90 seconds, and `finish` makes that last', schema: {type: string, enum: [begin, flush, pause, resume, finish, cancel]}, example: cancel}
        - {name: id, in: query, description: Names the command; required except for `cancel`, schema: {type: string}}
        - {name: to, in: query, description: The URL of the new store; required for `finish`, schema: {type: string}}
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/admin/shards:
    get:
      x-permission: admin for all tenants
      tags: [Admin]
      summary: The shard count, the shards per tenant, and pending changes
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    post:
      x-permission: admin for all tenants
      tags: [Admin]
      summary: Add shards, or give a tenant more shards
      parameters:
        - {name: count, in: query, required: true, description: The new number of shards, schema: {type: integer, minimum: 1, maximum: 1024}, example: 2}
        - {name: tenant, in: query, description: The tenant to spread over that many shards; without it the shard count is raised, schema: {type: string}}
        - {name: delay, in: query, description: Rows dated this much later use the new shards (at most 24h), schema: {type: string, default: 30s}}
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '202': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/admin/cluster/{change}:
    parameters:
      - $ref: '#/components/parameters/change'
      - $ref: '#/components/parameters/member'
    post:
      x-permission: admin for all tenants
      tags: [Admin]
      summary: Drain, remove or reactivate an ingester, or recover from a lost majority
      parameters:
        - {name: accept_data_loss, in: query, description: 'For `recover`: rebuild the groups instead of listing them', schema: {type: boolean}}
        - {name: barred, in: query, description: 'For `recover`: comma-separated ids of the only nodes that may be given up', schema: {type: string}}
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '204': {$ref: '#/components/responses/Done'}
        '404': {description: This process is not part of a cluster or knows no such ingester}
        '409': {description: The change is not safe now}
        default: {$ref: '#/components/responses/Error'}
  /loki/api/v1/delete:
    post: &loki-delete
      x-permission: admin
      tags: [Admin]
      summary: Delete log lines (needs http.admin_api)
      parameters:
        - $ref: '#/components/parameters/logQuery'
        - $ref: '#/components/parameters/rangeStart'
        - $ref: '#/components/parameters/end'
      responses:
        '204': {$ref: '#/components/responses/Done'}
        default: {$ref: '#/components/responses/Error'}
    put: *loki-delete
    get:
      x-permission: admin
      tags: [Admin]
      summary: List deletions
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
    delete:
      x-permission: admin
      tags: [Admin]
      summary: Cancel a deletion; always fails, because deletions apply immediately
      parameters:
        - $ref: '#/components/parameters/request_id'
      responses:
        '400': {description: Already applied}
        '404': {description: Unknown id}
        default: {$ref: '#/components/responses/Error'}
  /-/reload:
    post: &reload
      x-permission: admin for all tenants
      tags: [Admin]
      summary: Reload the scrape configuration (needs http.admin_api)
      responses:
        '200': {description: Reloaded}
        default: {$ref: '#/components/responses/Error'}
    put: *reload
  /:
    get:
      x-permission: any credential
      tags: [Status]
      summary: The web UI
      responses:
        '200': {description: 'HTML, or an Elasticsearch version document for log shippers'}
        default: {$ref: '#/components/responses/Error'}
  /metrics:
    get:
      x-permission: read for any tenant
      tags: [Status]
      summary: Sextant's own metrics
      description: >-
        The Prometheus text format, or OpenMetrics if `Accept` prefers it. Series with a `tenant` label are limited to the
        credential's tenants.
      responses:
        '200': {$ref: '#/components/responses/Text'}
        default: {$ref: '#/components/responses/Error'}
  /ready:
    get:
      x-permission: none
      tags: [Status]
      summary: Readiness
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '503': {description: 'The reasons, as text'}
        default: {$ref: '#/components/responses/Error'}
  /-/ready:
    get:
      x-permission: none
      tags: [Status]
      summary: Alias of /ready
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '503': {description: 'The reasons, as text'}
        default: {$ref: '#/components/responses/Error'}
  /healthz:
    get:
      x-permission: none
      tags: [Status]
      summary: Liveness
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '503': {description: 'The reasons, as text'}
        default: {$ref: '#/components/responses/Error'}
  /-/healthy:
    get:
      x-permission: none
      tags: [Status]
      summary: Alias of /healthz
      responses:
        '200': {$ref: '#/components/responses/Text'}
        '503': {description: 'The reasons, as text'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/overview:
    get:
      x-permission: read for all tenants
      tags: [Status]
      summary: Version, listeners, tenants and blocks
      responses:
        '200': {$ref: '#/components/responses/Json'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/session:
    get:
      x-permission: any credential
      tags: [Status]
      summary: The caller's name, tenants and permissions
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/session/sign_in:
    post:
      x-permission: any credential
      tags: [Status]
      summary: Records a sign-in with a static credential in the audit trail
      responses:
        '204': {description: Recorded}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/session/sign_out:
    post:
      x-permission: any credential
      tags: [Status]
      summary: Records a sign-out with a static credential in the audit trail
      responses:
        '204': {description: Recorded}
        default: {$ref: '#/components/responses/Error'}
  /auth/login:
    get:
      x-permission: none
      tags: [Sign-in]
      summary: Begin a sign-in at the identity provider. See sso.md
      parameters:
        - {name: return_to, in: query, description: A path below Sextant's root, schema: {type: string}, example: /ui/logs}
      responses:
        '303': {description: To the identity provider}
        '404': {description: Single sign-on is not configured}
        default: {description: A page with the cause}
  /auth/callback:
    get:
      x-permission: none
      tags: [Sign-in]
      summary: Complete a sign-in. The identity provider sends the browser here
      parameters:
        - {name: code, in: query, schema: {type: string}}
        - {name: state, in: query, schema: {type: string}}
      responses:
        '303': {description: 'To `return_to`, with the session cookie'}
        '404': {description: Single sign-on is not configured}
        default: {description: A page with the cause}
  /auth/logout:
    post:
      x-permission: none
      tags: [Sign-in]
      summary: End the request's session, or revoke its JWT
      responses:
        '204': {$ref: '#/components/responses/Done'}
        '404': {description: Single sign-on is not configured}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/tokens:
    get:
      x-permission: any credential
      tags: [Sign-in]
      summary: The personal tokens of the session's user, and the longest lifetime of a new one
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '404': {description: Single sign-on is not configured}
        default: {$ref: '#/components/responses/Error'}
    post:
      x-permission: any credential
      tags: [Sign-in]
      summary: Create a read-only token for the session's user. Only this response has its secret
      parameters:
        - {name: name, in: query, required: true, schema: {type: string}, example: laptop}
        - {name: lifetime, in: query, description: At most and by default `token_lifetime`, schema: {type: string}, example: 7d}
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '404': {description: Single sign-on is not configured}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/tokens/{id}:
    delete:
      x-permission: any credential
      tags: [Sign-in]
      summary: Revoke a personal token of the session's user
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, example: 0123456789abcdef01234567}
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '404': {description: 'There is no such token, or single sign-on is not configured'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/admin/sessions:
    get:
      x-permission: admin for all tenants
      tags: [Sign-in]
      summary: Sessions and personal tokens, at most 1,000
      parameters:
        - {name: user, in: query, description: 'A name, address or subject', schema: {type: string}, example: ada@example.org}
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '404': {description: Single sign-on is not configured}
        default: {$ref: '#/components/responses/Error'}
    delete:
      x-permission: admin for all tenants
      tags: [Sign-in]
      summary: End a user's sessions, personal tokens and the JWTs issued so far, or one session or personal token
      parameters:
        - {name: user, in: query, description: 'A name, address or subject', schema: {type: string}, example: ada@example.org}
        - {name: id, in: query, description: 'Instead of `user`, an id from the list', schema: {type: string}}
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '404': {description: 'There is no such id, or single sign-on is not configured'}
        default: {$ref: '#/components/responses/Error'}
  /.well-known/oauth-protected-resource:
    get:
      x-permission: none
      tags: [Sign-in]
      summary: The identity provider that issues tokens for Sextant (RFC 9728)
      responses:
        '200': {description: 'The resource, its authorization server and the OAuth scopes to request'}
        '404': {description: Single sign-on is not configured}
        default: {$ref: '#/components/responses/Error'}
  /.well-known/oauth-protected-resource/api/mcp:
    get:
      x-permission: none
      tags: [Sign-in]
      summary: The identity provider that issues tokens for MCP (RFC 9728)
      responses:
        '200': {description: 'The resource, its authorization server and the OAuth scopes to request'}
        '404': {description: Single sign-on is not configured}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/ingest_rules/preview:
    post:
      x-permission: read
      x-scoped: true
      tags: [Status]
      summary: What rules would drop or mask among the stored rows. See drop-and-mask.md
      parameters:
        - $ref: '#/components/parameters/start'
        - $ref: '#/components/parameters/end'
        - {name: match, in: query, description: The series to examine, schema: {type: string}, example: up}
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object}
            example: {log_rules: [{action: drop, regex: level=debug}]}
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/ha_tracker:
    get:
      x-permission: read
      tags: [Status]
      summary: The elected replica of each of the tenant's Prometheus HA pairs. See ha-pairs.md
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/usage:
    get:
      x-permission: read for any tenant
      tags: [Status]
      summary: The usage and limits of each tenant that the caller may read
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/dashboards:
    get:
      x-permission: read
      x-scoped: true
      tags: [Dashboards]
      summary: List the tenant's dashboards
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
    post:
      x-permission: write
      x-scoped: true
      tags: [Dashboards]
      summary: Save a dashboard in Grafana's JSON, bare or wrapped. See dashboard-api.md
      parameters:
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      requestBody:
        content:
          application/json:
            example: '{"dashboard": {"uid": "shop", "title": "Shop", "panels": []}, "overwrite": true}'
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '409': {description: 'The uid exists, or the stored version is not `version`'}
        '413': {description: The request exceeds 4 MiB}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/dashboards/{uid}:
    parameters:
      - {name: uid, in: path, required: true, description: Uid of a dashboard, schema: {type: string}, example: shop}
    get:
      x-permission: read
      x-scoped: true
      tags: [Dashboards]
      summary: A dashboard with its version
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '404': {description: There is no such dashboard}
        default: {$ref: '#/components/responses/Error'}
    delete:
      x-permission: write
      x-scoped: true
      tags: [Dashboards]
      summary: Delete a dashboard
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '404': {description: There is no such dashboard}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/cluster/status:
    get:
      x-permission: read for all tenants
      tags: [Status]
      summary: Members and shards
      responses:
        '200': {$ref: '#/components/responses/Json'}
        '404': {description: This process is not part of a cluster}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/status/buildinfo:
    get:
      x-permission: read
      x-scoped: true
      tags: [Status]
      summary: Version
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/status/config:
    get:
      x-permission: read for all tenants
      tags: [Status]
      summary: Effective configuration
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/status/flags:
    get:
      x-permission: read for all tenants
      tags: [Status]
      summary: Effective flags
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/status/runtimeinfo:
    get:
      x-permission: read for all tenants
      tags: [Status]
      summary: Runtime information
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/features:
    get:
      x-permission: read
      x-scoped: true
      tags: [Status]
      summary: Supported features
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/targets:
    parameters:
      - $ref: '#/components/parameters/state'
      - $ref: '#/components/parameters/scrapePool'
    get:
      x-permission: read for all tenants
      tags: [Status]
      summary: Scrape targets
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/targets/metadata:
    parameters:
      - $ref: '#/components/parameters/match_target'
      - $ref: '#/components/parameters/metric'
      - $ref: '#/components/parameters/limit'
    get:
      x-permission: read for all tenants
      tags: [Status]
      summary: Metric metadata by target
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/scrape_pools:
    get:
      x-permission: read for all tenants
      tags: [Status]
      summary: Scrape job names
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/rules:
    parameters:
      - $ref: '#/components/parameters/type'
      - {name: 'rule_name[]', in: query, description: Rule names, schema: {type: array, items: {type: string}}}
      - {name: 'language[]', in: query, description: 'Languages of rules, such as `logql`', schema: {type: array, items: {type: string}}}
      - {name: 'rule_group[]', in: query, description: Group names, schema: {type: array, items: {type: string}}}
      - {name: 'file[]', in: query, description: Files or namespaces, schema: {type: array, items: {type: string}}}
      - {name: 'match[]', in: query, description: Selectors for the labels of rules, schema: {type: array, items: {type: string}}}
      - {name: state, in: query, description: 'States of alerting rules: `firing`, `pending` or `inactive`', schema: {type: array, items: {type: string}}}
      - {name: health, in: query, description: '`ok`, `err` or `unknown`', schema: {type: array, items: {type: string}}}
      - {name: exclude_alerts, in: query, description: Omit the alerts, schema: {type: boolean}}
      - {name: group_limit, in: query, description: Groups per page, schema: {type: integer}, example: 10}
      - {name: group_next_token, in: query, description: '`groupNextToken` of the previous page', schema: {type: string}}
    get:
      x-permission: read
      x-scoped: true
      tags: [Rules]
      summary: Rule groups with their health and alerts. `warnings` has the errors of files that cannot be loaded.
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/alerts:
    post:
      x-permission: admin
      tags: [Alertmanager]
      summary: Upload the tenant's alertmanager.yml, plain or as `alertmanager_config` with `template_files`
      requestBody:
        content:
          application/yaml:
            example: '{route: {receiver: none}, receivers: [{name: none}]}'
      responses:
        '201': {description: Stored. `warnings` names what has no effect., content: {application/json: {}}}
        default: {$ref: '#/components/responses/AlertmanagerError'}
    delete:
      x-permission: admin
      tags: [Alertmanager]
      summary: Delete the tenant's Alertmanager configuration
      responses:
        '200': {$ref: '#/components/responses/Done'}
        default: {$ref: '#/components/responses/AlertmanagerError'}
    get:
      x-permission: read
      x-scoped: true
      tags: [Rules]
      summary: Pending and firing alerts
      parameters:
        - {name: 'language[]', in: query, description: Languages of their rules, schema: {type: array, items: {type: string}}}
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /prometheus/config/v1/rules:
    get:
      x-permission: read
      x-scoped: true
      tags: [Rules]
      summary: The groups of Mimir's ruler API. Aliases are /config/v1/rules and, for the paths below, /api/v1/rules.
      responses:
        '200': {description: Groups by namespace, content: {application/yaml: {}}}
        default: {$ref: '#/components/responses/Error'}
  /prometheus/config/v1/rules/{namespace}:
    parameters:
      - {name: namespace, in: path, required: true, schema: {type: string}, example: shop}
    get:
      x-permission: read
      x-scoped: true
      tags: [Rules]
      summary: The groups of a namespace
      responses:
        '200': {description: Groups by namespace, content: {application/yaml: {}}}
        default: {$ref: '#/components/responses/Error'}
    post:
      x-permission: admin
      x-scoped: true
      tags: [Rules]
      summary: Create or replace one group
      description: '`If-Match` with the ETag of the group, or `If-None-Match: *`, makes the change conditional.'
      parameters:
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      requestBody:
        content:
          application/yaml: {example: '{name: errors, rules: [{alert: Down, expr: up == 0}]}'}
      responses:
        '202': {$ref: '#/components/responses/Done'}
        '412': {description: The group has changed}
        default: {$ref: '#/components/responses/Error'}
    delete:
      x-permission: admin
      x-scoped: true
      tags: [Rules]
      summary: Delete the groups of a namespace
      responses:
        '202': {$ref: '#/components/responses/Done'}
        '404': {description: No such namespace}
        default: {$ref: '#/components/responses/Error'}
  /prometheus/config/v1/rules/{namespace}/{group}:
    parameters:
      - {name: namespace, in: path, required: true, schema: {type: string}, example: shop}
      - {name: group, in: path, required: true, schema: {type: string}, example: errors}
    get:
      x-permission: read
      x-scoped: true
      tags: [Rules]
      summary: One group
      responses:
        '200': {description: The group, headers: {ETag: {schema: {type: string}}}, content: {application/yaml: {}}}
        '404': {description: No such group}
        default: {$ref: '#/components/responses/Error'}
    delete:
      x-permission: admin
      x-scoped: true
      tags: [Rules]
      summary: Delete one group
      description: '`If-Match` with the ETag of the group, or `If-None-Match: *`, makes the change conditional.'
      responses:
        '202': {$ref: '#/components/responses/Done'}
        '404': {description: No such group}
        '412': {description: The group has changed}
        default: {$ref: '#/components/responses/Error'}
  /loki/api/v1/rules:
    get:
      x-permission: read
      x-scoped: true
      tags: [Rules]
      summary: The groups of Loki's ruler API. An alias is /api/prom/rules.
      responses:
        '200': {description: Groups by namespace, content: {application/yaml: {}}}
        '404': {description: There are none}
        default: {$ref: '#/components/responses/Error'}
  /loki/api/v1/rules/{namespace}:
    parameters:
      - {name: namespace, in: path, required: true, schema: {type: string}, example: shop}
    get:
      x-permission: read
      x-scoped: true
      tags: [Rules]
      summary: The groups of a namespace
      responses:
        '200': {description: Groups by namespace, content: {application/yaml: {}}}
        '404': {description: There are none}
        default: {$ref: '#/components/responses/Error'}
    post:
      x-permission: admin
      x-scoped: true
      tags: [Rules]
      summary: Create or replace one group
      description: '`If-Match` with the ETag of the group, or `If-None-Match: *`, makes the change conditional.'
      parameters:
        - $ref: '#/components/parameters/owner'
        - $ref: '#/components/parameters/team'
      requestBody:
        content:
          application/yaml: {example: '{name: errors, rules: [{record: lines, expr: "rate({app=`shop`}[1m])"}]}'}
      responses:
        '202': {$ref: '#/components/responses/Done'}
        '412': {description: The group has changed}
        default: {$ref: '#/components/responses/Error'}
    delete:
      x-permission: admin
      x-scoped: true
      tags: [Rules]
      summary: Delete the groups of a namespace
      responses:
        '202': {$ref: '#/components/responses/Done'}
        '404': {description: No such namespace}
        default: {$ref: '#/components/responses/Error'}
  /loki/api/v1/rules/{namespace}/{group}:
    parameters:
      - {name: namespace, in: path, required: true, schema: {type: string}, example: shop}
      - {name: group, in: path, required: true, schema: {type: string}, example: errors}
    get:
      x-permission: read
      x-scoped: true
      tags: [Rules]
      summary: One group
      responses:
        '200': {description: The group, headers: {ETag: {schema: {type: string}}}, content: {application/yaml: {}}}
        '404': {description: No such group}
        default: {$ref: '#/components/responses/Error'}
    delete:
      x-permission: admin
      x-scoped: true
      tags: [Rules]
      summary: Delete one group
      description: '`If-Match` with the ETag of the group, or `If-None-Match: *`, makes the change conditional.'
      responses:
        '202': {$ref: '#/components/responses/Done'}
        '404': {description: No such group}
        '412': {description: The group has changed}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/alertmanagers:
    get:
      x-permission: read
      x-scoped: true
      tags: [Rules]
      summary: The external Alertmanagers
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/objects/rules:
    get:
      x-permission: read
      x-scoped: true
      tags: [Status]
      summary: What became of each PrometheusRule
      description: Each item has `cluster`, `kind`, `namespace`, `name`, `reasons` and a `status` of `used`, `partly_used` or `rejected`.
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/objects/dashboards:
    get:
      x-permission: read
      x-scoped: true
      tags: [Status]
      summary: What became of each ConfigMap with dashboards
      description: Each item has `cluster`, `kind`, `namespace`, `name`, `reasons` and a `status` of `used`, `partly_used` or `rejected`.
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/notifications:
    get:
      x-permission: read
      x-scoped: true
      tags: [Status]
      summary: Always empty
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/status/walreplay:
    get:
      x-permission: read
      x-scoped: true
      tags: [Status]
      summary: Always zero
      responses:
        '200': {$ref: '#/components/responses/Data'}
        default: {$ref: '#/components/responses/Error'}
  /api/v1/targets/relabel_steps:
    parameters:
      - $ref: '#/components/parameters/scrapePool'
      - $ref: '#/components/parameters/labels'
    get:
      x-permission: read for all tenants
      tags: [Status]
      summary: A target's labels after each relabeling rule
      responses:
        '200': {$ref: '#/components/responses/Data'}
        '400': {description: Unknown scrape pool or invalid labels}
        default: {$ref: '#/components/responses/Error'}
components:
  parameters:
    promql: {name: query, in: query, required: true, description: PromQL expression, schema: {type: string}, example: up}
    time: {name: time, in: query, description: RFC 3339 or Unix seconds. Defaults to now, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
    start: {name: start, in: query, description: RFC 3339 or Unix seconds, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
    end: {name: end, in: query, description: RFC 3339 or Unix seconds, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
    rangeStart: {name: start, in: query, required: true, description: RFC 3339 or Unix seconds, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
    rangeEnd: {name: end, in: query, required: true, description: RFC 3339 or Unix seconds, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
    rangeStep: {name: step, in: query, required: true, description: Duration or seconds, schema: {type: string}, example: 1m}
    step: {name: step, in: query, description: Duration or seconds, schema: {type: string}, example: 1m}
    timeout: {name: timeout, in: query, description: Shortens the query timeout, schema: {type: string}, example: 1m}
    lookback_delta: {name: lookback_delta, in: query, description: Overrides querier.lookback_delta, schema: {type: string}, example: 5m}
    limit: {name: limit, in: query, description: Maximum number of results, schema: {type: integer}, example: 10}
    stats: {name: stats, in: query, description: Any value adds statistics. `all` adds them per step, schema: {type: string}, example: all}
    partial_response: {name: partial_response, in: query, description: 'Leave out unavailable shards and damaged blocks, and name them in the header X-Sextant-Partial-Result. The request header X-Sextant-Partial-Response does the same', schema: {type: boolean}, example: false}
    nocache: {name: nocache, in: query, description: 'Bypass the result cache, as `Cache-Control: no-store` does', schema: {type: boolean}, example: false}
    analyze: {name: analyze, in: query, description: Run the query and include its measurements, schema: {type: boolean}, example: false}
    match: {name: 'match[]', in: query, description: Series selectors, schema: {type: array, items: {type: string}}, example: [up]}
    requiredMatch: {name: 'match[]', in: query, required: true, description: Series selectors, schema: {type: array, items: {type: string}}, example: [up]}
    name: {name: name, in: path, required: true, description: Label or field name, schema: {type: string}, example: job}
    metric: {name: metric, in: query, description: Metric name, schema: {type: string}, example: up}
    limit_per_metric: {name: limit_per_metric, in: query, description: Maximum entries per metric, schema: {type: integer}, example: 1}
    selector: {name: selector, in: query, description: Series selector, schema: {type: string}, example: '{job="shop"}'}
    requiredSelector: {name: selector, in: query, required: true, description: Series selector, schema: {type: string}, example: '{job="shop"}'}
    count_method: {name: count_method, in: query, description: Which series to count, schema: {type: string, enum: [inmemory, active]}, example: active}
    label_names: {name: 'label_names[]', in: query, required: true, description: Labels to report, schema: {type: array, items: {type: string}}, example: [job]}
    state: {name: state, in: query, description: Target state, schema: {type: string, enum: [active, dropped, any]}, example: active}
    scrapePool: {name: scrapePool, in: query, description: Job name, schema: {type: string}, example: shop}
    match_target: {name: match_target, in: query, description: Selector for target labels, schema: {type: string}, example: '{job="shop"}'}
    labels: {name: labels, in: query, required: true, description: The target's discovered labels as JSON, schema: {type: string}, example: '{}'}
    type: {name: type, in: query, description: Rule type, schema: {type: string, enum: [alert, record]}, example: alert}
    logql: {name: query, in: query, required: true, description: LogQL expression, schema: {type: string}, example: 'count_over_time({app="shop"}[5m])'}
    logQuery: {name: query, in: query, required: true, description: LogQL log query, schema: {type: string}, example: '{app="shop"}'}
    streams: {name: query, in: query, description: Stream selector, schema: {type: string}, example: '{app="shop"}'}
    streamMatch: {name: 'match[]', in: query, description: Stream selectors, schema: {type: array, items: {type: string}}, example: ['{app="shop"}']}
    logTime: {name: time, in: query, description: RFC 3339 or Unix seconds or nanoseconds, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
    logStart: {name: start, in: query, description: RFC 3339 or Unix seconds or nanoseconds, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
    logEnd: {name: end, in: query, description: RFC 3339 or Unix seconds or nanoseconds, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
    since: {name: since, in: query, description: Length of the range if `start` is absent, schema: {type: string}, example: 1h}
    direction: {name: direction, in: query, description: Order of lines, schema: {type: string, enum: [backward, forward]}, example: backward}
    interval: {name: interval, in: query, description: Minimum time between returned lines, schema: {type: string}, example: 1s}
    flags: {name: X-Loki-Response-Encoding-Flags, in: header, description: Returns structured metadata and parsed fields separately from stream labels, schema: {type: string, enum: [categorize-labels]}}
    delay_for: {name: delay_for, in: query, description: Seconds to wait for late lines, schema: {type: integer}, example: 0}
    targetLabels: {name: targetLabels, in: query, description: Comma-separated labels to group by, schema: {type: string}, example: app}
    aggregateBy: {name: aggregateBy, in: query, description: Group by label values or label names, schema: {type: string, enum: [series, labels]}, example: series}
    line_limit: {name: line_limit, in: query, description: Number of lines to sample, schema: {type: integer}, example: 100}
    request_id: {name: request_id, in: query, required: true, description: Id of a deletion, schema: {type: string}, example: unknown}
    around: {name: around, in: query, description: Start of the incident in RFC 3339 or Unix seconds. Defaults to now, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
    window: {name: window, in: query, description: Duration to search on each side. Defaults to 1h, schema: {type: string}, example: 30m}
    fromMs: {name: from, in: query, description: Unix milliseconds or RFC 3339, schema: {type: string}, example: '1767225600000'}
    toMs: {name: to, in: query, description: Unix milliseconds or RFC 3339, schema: {type: string}, example: '1767229200000'}
    incidentCluster: {name: cluster, in: query, description: The only cluster to search, schema: {type: string}, example: eu}
    incidentNamespace: {name: namespace, in: query, description: Namespace of the symptom, schema: {type: string}, example: shop}
    incidentWorkload: {name: workload, in: query, description: Name or kind/name of the workload with the symptom, schema: {type: string}, example: deployment/web}
    objectCluster: {name: cluster, in: query, description: Clusters, schema: {type: array, items: {type: string}}, example: [eu]}
    objectKind: {name: kind, in: query, description: Kinds, schema: {type: array, items: {type: string}}, example: [Deployment]}
    objectNamespace: {name: namespace, in: query, description: Namespaces, schema: {type: array, items: {type: string}}, example: [shop]}
    objectName: {name: name, in: query, description: Object names, schema: {type: array, items: {type: string}}, example: [web]}
    objectUid: {name: uid, in: query, description: Object UIDs, schema: {type: array, items: {type: string}}, example: [6f1c2a9e-0b7d-4c53-9a41-2d8e5f3b7c10]}
    owner: {name: scope, in: query, description: 'The owner, such as `eu/shop-*`; `/` is the whole tenant', schema: {type: string}}
    team: {name: team, in: query, description: 'The owning team, by its name in the credentials file', schema: {type: string}}
    teamConfig: {name: name, in: path, required: true, description: Unique for its owner, schema: {type: string}, example: chat}
    alertFilter: {name: filter, in: query, description: Label matchers, schema: {type: array, items: {type: string}}, example: ['alertname="DiskFull"']}
    alertReceiver: {name: receiver, in: query, description: Regular expression for the receiver's name, schema: {type: string}, example: 'team-.*'}
    receiverMatchers: {name: receiver_matchers, in: query, description: Matchers for the receiver's labels, schema: {type: array, items: {type: string}}, example: ['owner="shop"']}
    alertsActive: {name: active, in: query, description: Include alerts that are neither silenced nor inhibited, schema: {type: boolean}, example: true}
    alertsSilenced: {name: silenced, in: query, description: Include silenced alerts, schema: {type: boolean}, example: true}
    alertsInhibited: {name: inhibited, in: query, description: Include inhibited alerts, schema: {type: boolean}, example: true}
    silenceId: {name: id, in: path, required: true, description: Id of a silence, schema: {type: string, format: uuid}, example: 6f1c2a9e-0b7d-4c53-9a41-2d8e5f3b7c10}
    sql: {name: query, in: query, required: true, description: SQL statement, schema: {type: string}, example: select 1}
    format: {name: format, in: query, description: Result format. Defaults to the Accept header and then to JSON, schema: {type: string, enum: [json, csv, arrow]}, example: csv}
    compact: {name: compact, in: query, description: Also compact the tenant's blocks, schema: {type: boolean}, example: false}
    endGrace: {name: end_grace, in: query, description: Let that compaction delete the rows that only the grace period keeps, schema: {type: boolean}, example: false}
    change: {name: change, in: path, required: true, description: What to do, schema: {type: string, enum: [drain, remove, activate, recover]}, example: drain}
    member: {name: member, in: query, description: Name of the ingester; required except for `recover`, schema: {type: string}, example: ingester-1}
    index: {name: index, in: path, required: true, description: Index name, schema: {type: string}, example: shop}
    id: {name: id, in: path, required: true, description: Document id, schema: {type: string}, example: '1'}
    _msg_field: {name: _msg_field, in: query, description: Field with the log line, schema: {type: string}, example: message}
    _time_field: {name: _time_field, in: query, description: Field with the timestamp, schema: {type: string}}
    _stream_fields: {name: _stream_fields, in: query, description: Comma-separated fields that become stream labels, schema: {type: string}, example: app}
    ignore_fields: {name: ignore_fields, in: query, description: Comma-separated fields to drop, schema: {type: string}}
    decolorize_fields: {name: decolorize_fields, in: query, description: Comma-separated fields to strip ANSI colors from, schema: {type: string}, example: message}
    preserve_json_keys: {name: preserve_json_keys, in: query, description: Comma-separated objects that are not flattened, schema: {type: string}, example: details}
    extra_fields: {name: extra_fields, in: query, description: Comma-separated name=value pairs to add, schema: {type: string}}
    ignore_pipelines: {name: ignore_pipelines, in: query, description: Store documents unprocessed instead of rejecting their ingest pipeline, schema: {type: boolean}, example: true}
    mappingType: {name: type, in: path, required: true, description: Legacy mapping type, schema: {type: string}, example: events}
    escape_formulas: {name: escape_formulas, in: query, description: 'In CSV, keep text cells from becoming spreadsheet formulas. Set to false for the exact bytes', schema: {type: boolean}, example: true}
    table: {name: table, in: path, required: true, description: Table name, schema: {type: string}, example: spans}
    rowMatch: {name: 'match[]', in: query, required: true, description: Selectors of rows, schema: {type: array, items: {type: string}}, example: ['{service_name="shop"}']}
    traceId: {name: id, in: path, required: true, description: Up to 32 hexadecimal digits, schema: {type: string}, example: 5b8efff798038103d269b633813fc60c}
    traceStart: {name: start, in: query, description: 'RFC 3339, or Unix time in seconds to nanoseconds', schema: {type: string}, example: '1767225600'}
    traceEnd: {name: end, in: query, description: 'RFC 3339, or Unix time in seconds to nanoseconds', schema: {type: string}, example: '1767229200'}
    traceql: {name: q, in: query, description: TraceQL search, schema: {type: string}, example: '{ status = error }'}
    partialTraceql: {name: q, in: query, description: TraceQL filter that may be incomplete, schema: {type: string}, example: '{ kind = server && name = }'}
    traceqlMetrics: {name: q, in: query, required: true, description: TraceQL metrics query. `query` is an alias, schema: {type: string}, example: '{} | rate()'}
    logfmtTags: {name: tags, in: query, description: Tags in logfmt instead of `q`, schema: {type: string}}
    minDuration: {name: minDuration, in: query, description: Shortest duration, schema: {type: string}, example: 10ms}
    maxDuration: {name: maxDuration, in: query, description: Longest duration, schema: {type: string}, example: 1m}
    spss: {name: spss, in: query, description: Maximum spans per spanset, schema: {type: integer}, example: 3}
    scope: {name: scope, in: query, description: 'span, resource, event, link, instrumentation or intrinsic', schema: {type: string}, example: span}
    tag: {name: tag, in: path, required: true, description: Attribute or intrinsic. It may contain slashes, schema: {type: string}, example: name}
    exemplars: {name: exemplars, in: query, description: Maximum number of exemplars, schema: {type: integer}, example: 10}
    maxSeries: {name: maxSeries, in: query, description: Maximum number of series, schema: {type: integer}, example: 10}
    v3QueryServiceName: {name: query.serviceName, in: query, description: Any service if absent, schema: {type: string}, example: web}
    v3QueryOperationName: {name: query.operationName, in: query, description: Span name, schema: {type: string}, example: get}
    v3QueryAttributes: {name: query.attributes, in: query, description: Tags as a JSON object, schema: {type: string}, example: '{"error":"true"}'}
    v3QueryDurationMin: {name: query.durationMin, in: query, description: Least duration of the span, schema: {type: string}, example: 1ms}
    v3QueryDurationMax: {name: query.durationMax, in: query, description: Greatest duration of the span, schema: {type: string}, example: 5s}
    v3QueryStartTimeMin: {name: query.startTimeMin, in: query, description: RFC 3339, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
    v3QueryStartTimeMax: {name: query.startTimeMax, in: query, description: RFC 3339, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
    v3QuerySearchDepth: {name: query.searchDepth, in: query, description: The most traces to return, schema: {type: integer}, example: 20}
    v3QueryRawTraces: {name: query.rawTraces, in: query, description: Keeps shared span ids, schema: {type: boolean}, example: true}
    v3StartTime: {name: startTime, in: query, description: RFC 3339, schema: {type: string}, example: '2026-01-01T00:00:00Z'}
    v3EndTime: {name: endTime, in: query, description: RFC 3339, schema: {type: string}, example: '2026-01-01T01:00:00Z'}
    v3RawTraces: {name: rawTraces, in: query, description: Keeps shared span ids, schema: {type: boolean}, example: true}
    jaegerStart: {name: start, in: query, description: Unix microseconds, schema: {type: integer}, example: 1767225600000000}
    jaegerEnd: {name: end, in: query, description: Unix microseconds, schema: {type: integer}, example: 1767229200000000}
    lookback: {name: lookback, in: query, description: Length of the range if `start` is absent, schema: {type: string}, example: 1h}
    service: {name: service, in: query, description: Service name, schema: {type: string}, example: shop}
    requiredService: {name: service, in: query, required: true, description: Service name, schema: {type: string}, example: shop}
    servicePath: {name: service, in: path, required: true, description: Service name, schema: {type: string}, example: shop}
    operation: {name: operation, in: query, description: Span name, schema: {type: string}, example: checkout}
    spanKind: {name: spanKind, in: query, description: Span kind, schema: {type: string}, example: server}
    jsonTags: {name: tags, in: query, description: Tags as a JSON object, schema: {type: string}, example: '{"error":"true"}'}
    tagPairs: {name: tag, in: query, description: Tags as `key:value`, schema: {type: array, items: {type: string}}, example: ['http.method:GET']}
    traceIDs: {name: traceID, in: query, description: Trace ids instead of a search, schema: {type: array, items: {type: string}}}
    endTs: {name: endTs, in: query, description: End of the range in Unix milliseconds, schema: {type: integer}, example: 1767229200000}
    lookbackMs: {name: lookback, in: query, description: Length of the range in milliseconds, schema: {type: integer}, example: 3600000}
    serviceName: {name: serviceName, in: query, description: Service name, schema: {type: string}, example: shop}
    requiredServiceName: {name: serviceName, in: query, required: true, description: Service name, schema: {type: string}, example: shop}
    remoteServiceName: {name: remoteServiceName, in: query, description: Value of `peer.service`, schema: {type: string}, example: db}
    spanName: {name: spanName, in: query, description: Span name, schema: {type: string}, example: checkout}
    annotationQuery: {name: annotationQuery, in: query, description: Tags and annotations joined by `and`, schema: {type: string}, example: error and http.method=GET}
    minMicros: {name: minDuration, in: query, description: Shortest span duration in microseconds, schema: {type: integer}, example: 1000}
    maxMicros: {name: maxDuration, in: query, description: Longest span duration in microseconds, schema: {type: integer}, example: 5000}
    traceIds: {name: traceIds, in: query, required: true, description: Comma-separated trace ids, schema: {type: string}, example: 'a1,b2'}
  responses:
    Done: {description: Done. Writes are durable.}
    Text: {description: Success, content: {text/plain: {}}}
    Json: {description: Success, content: {application/json: {}}}
    Tempo: {description: Success. `Accept` selects the format., content: {application/json: {}, application/protobuf: {}}}
    Data:
      description: Success. For Prometheus and Loki endpoints, `data` has the upstream format.
      content:
        application/json:
          schema: {$ref: '#/components/schemas/Success'}
    Query:
      description: Query result
      content:
        application/json:
          schema:
            allOf:
              - $ref: '#/components/schemas/Success'
              - properties:
                  data:
                    type: object
                    properties:
                      resultType: {type: string, enum: [scalar, string, vector, matrix, streams]}
                      result: {type: array, items: {}}
                      stats: {type: object}
          example: {status: success, data: {resultType: vector, result: [{metric: {job: shop}, value: [1767225600, '1']}]}}
    Rows:
      description: Result rows
      headers:
        Warning: {description: Says why the result may be incomplete, schema: {type: string}}
      content:
        application/json:
          schema: {type: array, items: {type: object}}
        text/csv: {}
        application/vnd.apache.arrow.stream: {}
    AlertmanagerError: {description: 'The reason as a JSON string, or as `message` if the request violates the schema of API v2.', content: {application/json: {}, text/plain: {}}}
    TooLarge: {description: The request exceeds `max_request_bytes` or the memory budget. Do not retry it.}
    Limited: {description: A tenant limit was reached. Retry after `Retry-After` seconds.}
    Unavailable: {description: The server is overloaded or a shard is unavailable. Retry after `Retry-After` seconds.}
    Error:
      description: >-
        400 invalid request, 401 missing tenant or credentials, 403 not permitted, 422 the query cannot be executed, 429 tenant limit,
        503 overload or timeout. The Prometheus and SQL APIs return this JSON, those of Loki, Tempo and Zipkin return text, and Jaeger's and each
        write protocol use their own format.
      content:
        text/plain: {}
        application/json:
          schema:
            type: object
            properties:
              errorType: {type: string}
              error: {}
          example: {status: error, errorType: bad_data, error: invalid parameter "query"}
  schemas:
    Success:
      type: object
      required: [status]
      properties:
        status: {type: string, enum: [success]}
        data: {}
        warnings: {type: array, items: {type: string}}
        infos: {type: array, items: {type: string}}
  securitySchemes:
    tenant: {type: apiKey, in: header, name: X-Scope-OrgID, description: The default is `anonymous`. Required if `multi_tenancy` is true. A query can name several tenants as `a|b`.}
    token: {type: http, scheme: bearer}
    password: {type: http, scheme: basic}
