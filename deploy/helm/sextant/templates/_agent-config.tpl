{{/* The roles of the installed agents. The templates below take the arguments root and one of these roles. */}}
{{- define "sextant.agents" -}}
{{- $roles := list -}}
{{- range list "node" "cluster" -}}
{{- if and $.Values.agents.enabled (get $.Values.agents .).enabled }}{{ $roles = append $roles (printf "%s-agent" .) }}{{ end -}}
{{- end -}}
{{- toYaml $roles -}}
{{- end -}}

{{/* The ports of an agent's receivers by name. */}}
{{- define "sextant.agentPorts" -}}
{{- $agents := (index . 0).Values.agents -}}
{{- if eq (index . 1) "node-agent" }}
{{- if $agents.node.otlp }}
otlp-grpc: 4317
otlp-http: 4318
{{- end }}
{{- if $agents.node.forward.enabled }}
forward: 24224
{{- end }}
{{- else if $agents.cluster.auditWebhook.enabled }}
audit: 9013
{{- end }}
{{- end -}}

{{/* The name of the Secret that the cluster agent must fill, if any. Without the cluster, each rendering would make another key. */}}
{{- define "sextant.emptyHashKey" -}}
{{- if not (or .Values.seesCluster .Values.agents.cluster.hashKeySecret.name) }}{{ include "sextant.fullname" . }}-hash-key{{ end -}}
{{- end -}}

{{/* The keys of Secrets that an agent reads as files, by the setting that names the file. */}}
{{- define "sextant.agentSecrets" -}}
{{- $root := index . 0 -}}
{{- $agents := $root.Values.agents -}}
{{- $all := dict
  "token_file" $agents.tokenSecret
  "tls.ca_file" $agents.caSecret
  "tls.cert_file" (dict "name" $agents.clientCertSecret "key" "tls.crt")
  "tls.key_file" (dict "name" $agents.clientCertSecret "key" "tls.key") -}}
{{- if eq (index . 1) "cluster-agent" -}}
{{- if not (include "sextant.emptyHashKey" $root) -}}
{{- $generated := dict "name" (printf "%s-hash-key" (include "sextant.fullname" $root)) "key" "hash_key" -}}
{{- $_ := set $all "objects.hash_key_file" (ternary $generated $agents.cluster.hashKeySecret (empty $agents.cluster.hashKeySecret.name)) -}}
{{- end -}}
{{- with $agents.cluster.alertmanagerConfigs }}{{ if .enabled }}{{ $_ := set $all "alertmanager_configs.token_file" .tokenSecret }}{{ end }}{{ end -}}
{{- with $agents.cluster.auditWebhook -}}
{{- if .enabled -}}
{{- $_ := set $all "audit.token_file" .tokenSecret -}}
{{- $_ := set $all "audit.tls.cert_file" (dict "name" .tlsSecret "key" "tls.crt") -}}
{{- $_ := set $all "audit.tls.key_file" (dict "name" .tlsSecret "key" "tls.key") -}}
{{- end -}}
{{- end -}}
{{- else if $agents.node.forward.enabled -}}
{{- $_ := set $all "forward.shared_key_file" $agents.node.forward.sharedKeySecret -}}
{{- end -}}
{{- range $setting, $secret := $all }}
{{- if $secret.name }}
{{ $setting }}: {{ toJson $secret }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The files of an agent's ConfigMap by name. */}}
{{- define "sextant.agentFiles" -}}
{{- $root := index . 0 -}}
{{- $mode := trimSuffix "-agent" (index . 1) -}}
{{- $agents := $root.Values.agents -}}
{{- $values := get $agents $mode -}}
{{- $at := $root.Values.listenAddress -}}
{{- $files := dict -}}
{{- /* Dotted keys below `agent`. */ -}}
{{- $keys := dict
  "mode" $mode
  "cluster" (default "default" $agents.clusterName)
  "url" (default (printf "%s://%s:9009" (include "sextant.scheme" $root) (include "sextant.writeHost" $root)) $agents.url)
  "buffer_bytes" (printf "%dKiB" (div (include "sextant.bytes" $values.bufferSize | int64) 1024)) -}}
{{- if $agents.cluster.enabled -}}
{{- $_ := set $keys "lease" (printf "%s/%s-cluster-agent" $root.Release.Namespace (include "sextant.fullname" $root)) -}}
{{- end -}}
{{- with $agents.tenant }}{{ $_ := set $keys "tenant" . }}{{ end -}}
{{- /* The token would reject a series whose target has a label `cluster` of its own. */ -}}
{{- if $root.Values.auth.enabled }}{{ $_ := set $keys "scrape.honor_cluster" false }}{{ end -}}
{{- range $name, $patterns := $agents.redact -}}
{{- with $patterns }}{{ $_ := set $keys (printf "redact.%s" (snakecase $name)) (println (join "\n" .)) }}{{ end -}}
{{- end -}}
{{- /* An agent that is not installed replaces no exporter. */ -}}
{{- if not (or (and $agents.node.enabled $agents.cluster.enabled) (contains "replaced_jobs" (toJson $agents)) (eq (toString $agents.preferMonitors) "true")) -}}
{{- $_ := set $keys "scrape.replaced_jobs" (ternary "node-exporter" "kube-state-metrics" (eq $mode "node")) -}}
{{- end -}}
{{- /* Nor do its monitors override annotations. */ -}}
{{- range $others := ternary (list "service_monitors" "scrape_configs") (list "pod_monitors") (eq $mode "node") -}}
{{- if not (or (and $agents.node.enabled $agents.cluster.enabled) (contains $others (toJson (list $agents.config $values.config)))) -}}
{{- $_ := set $keys (printf "scrape.%s" $others) false -}}
{{- end -}}
{{- end -}}
{{- range $setting, $_ := include "sextant.agentSecrets" . | fromYaml -}}
{{- $_ := set $keys $setting (printf "/etc/sextant/secrets/%s" $setting) -}}
{{- end -}}
{{- $listeners := dict "otlp-grpc" "otlp.grpc" "otlp-http" "otlp.http" "forward" "forward" "audit" "audit" -}}
{{- range $name, $port := include "sextant.agentPorts" . | fromYaml -}}
{{- $_ := set $keys (printf "%s.listen" (get $listeners $name)) (printf "%s:%v" $at $port) -}}
{{- end -}}
{{- if eq $mode "node" -}}
{{- $_ := mustMergeOverwrite $keys (dict
  "host_root" "/host"
  "scrape.kubelet_insecure_tls" $values.kubeletInsecureTls
  "logs.pods" (toString $values.logs.pods)
  "logs.journal" $values.logs.journal
  "audit.files" $values.auditFiles) -}}
{{- with $values.logs.podLabels }}{{ $_ := set $keys "logs.pod_labels" (join "," .) }}{{ end -}}
{{- with $root.Values.ebpf -}}
{{- if or .tracing .profiling -}}
{{- $_ := set $keys "ebpf" (dict
  "tracing" .tracing
  "profiling" .profiling
  "tls" .tls
  "namespaces" (join "," .namespaces)
  "cgroups" (join "," .cgroups)
  "sample_ratio" (toString .sampleRatio)
  "spans_per_second" (int64 .spansPerSecond)) -}}
{{- with .routes }}{{ $_ := set $keys.ebpf "routes" (join "," .) }}{{ end -}}
{{- end -}}
{{- end -}}
{{- if or $values.logs.rules $values.logs.files -}}
{{- $_ := set $files "logs.yaml" (pick $values.logs "rules" "files") -}}
{{- $_ := set $keys "logs.config_file" "/etc/sextant/config/logs.yaml" -}}
{{- end -}}
{{- else -}}
{{- with include "sextant.emptyHashKey" $root }}{{ $_ := set $keys "objects.hash_key_secret" (printf "%s/%s" $root.Release.Namespace .) }}{{ end -}}
{{- with $values.alertmanagerConfigs -}}
{{- if .enabled -}}
{{- $url := .url -}}
{{- if and (eq $root.Values.backend "cluster") (not $url) (not $agents.url) -}}
{{- if not $root.Values.ruler.enabled }}{{ fail "agents.cluster.alertmanagerConfigs needs ruler.enabled" }}{{ end -}}
{{- $url = include "sextant.alertingUrl" $root -}}
{{- end -}}
{{- $_ := set $keys "alertmanager_configs" (dict "enabled" true "url" $url "cluster_wide_namespaces" (join "," .clusterWideNamespaces)) -}}
{{- end -}}
{{- end -}}
{{- $scrape := deepCopy $agents.scrapeConfig -}}
{{- if $agents.ownMetrics -}}
{{- $_ := set $scrape "scrape_configs" (concat (default (list) $scrape.scrape_configs) (include "sextant.ownJobs" $root | fromYamlArray)) -}}
{{- end -}}
{{- if $scrape -}}
{{- $_ := set $files "scrape.yaml" $scrape -}}
{{- $_ := set $keys "scrape_config" "/etc/sextant/config/scrape.yaml" -}}
{{- end -}}
{{- end -}}
{{- $config := dict "data_dir" "/var/lib/sextant/data" "http" (dict "listen" (printf "%s:9012" $at)) -}}
{{- range $key, $value := $keys -}}
{{- range splitList "." $key | reverse }}{{ $value = dict . $value }}{{ end -}}
{{- $_ := mustMergeOverwrite $config (dict "agent" $value) -}}
{{- end -}}
{{- $_ := set $files "sextant.yaml" (mustMergeOverwrite $config (deepCopy $agents.config) (deepCopy $values.config)) -}}
{{- range $name, $content := $files }}
{{ $name }}: |
  {{- toYaml $content | nindent 2 }}
{{- end }}
{{- end -}}

{{/* A warning about the sections of agents.scrapeConfig that no pod reads, or nothing. Argument: root. */}}
{{- define "sextant.scrapeWarning" -}}
{{- $warnings := list -}}
{{- range $section, $instead := dict "alerting" "alerting.alertmanager.url" "rule_files" "alerting.ruleFiles" "otlp" "the otel_ keys of limits" -}}
{{- if get ($.Values.agents.scrapeConfig | default dict) $section -}}
{{- $warnings = append $warnings (printf "WARNING: agents.scrapeConfig.%s is ignored. Set %s instead." $section $instead) -}}
{{- end -}}
{{- end -}}
{{- join " " $warnings -}}
{{- end -}}

{{/* Scrape jobs for the pods of this release. Argument: root. */}}
{{- define "sextant.ownJobs" -}}
{{- $selector := printf "app.kubernetes.io/name=%s,app.kubernetes.io/instance=%s" (include "sextant.name" .) .Release.Name -}}
{{- $jobs := dict "sextant-agent" "node-agent,cluster-agent" -}}
{{- /* With `agents.url`, the credentials are those of another backend. */ -}}
{{- if and (ne .Values.backend "none") (not (and .Values.agents.url (or .Values.tls.secret .Values.auth.secret))) -}}
{{- $_ := set $jobs "sextant" "single,ingester,distributor,querier,compactor,ruler" -}}
{{- end -}}
{{- range $job, $roles := $jobs }}
- job_name: {{ $job }}
  scrape_interval: 30s
  {{- if eq $job "sextant" }}
  {{- if $.Values.tls.secret }}
  scheme: https
  tls_config:
    server_name: {{ include "sextant.writeHost" $ }}
    {{- if $.Values.agents.caSecret.name }}
    ca_file: /etc/sextant/secrets/tls.ca_file
    {{- end }}
  {{- end }}
  {{- if $.Values.auth.enabled }}
  authorization: {credentials_file: /etc/sextant/secrets/metrics_token}
  {{- else if $.Values.auth.secret }}
  authorization: {credentials_file: /etc/sextant/secrets/token_file}
  {{- end }}
  {{- end }}
  kubernetes_sd_configs:
    - role: pod
      namespaces: {names: [{{ $.Release.Namespace | quote }}]}
      selectors: [{role: pod, label: "{{ $selector }},app.kubernetes.io/component in ({{ $roles }})"}]
  relabel_configs:
    - {action: keep, source_labels: [__meta_kubernetes_pod_container_port_name, __meta_kubernetes_pod_phase], regex: http;Running}
    - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
    - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
    - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], target_label: component}
{{- end }}
{{- end -}}
