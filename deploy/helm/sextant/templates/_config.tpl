{{/* The backend's configuration file. Per-pod settings are environment variables. */}}
{{- define "sextant.config" -}}
{{- $at := .Values.listenAddress -}}
{{- $isCluster := eq .Values.backend "cluster" -}}
{{- $config := dict
  "data_dir" "/var/lib/sextant/data"
  "shutdown_timeout" (printf "%ds" (int .Values.shutdownTimeoutSeconds))
  "http" (dict "listen" (printf "%s:9009" $at))
  "grpc" (dict "listen" (printf "%s:9010" $at))
  "otlp" (dict "grpc" (dict "listen" (printf "%s:4317" $at)) "http" (dict "listen" (printf "%s:4318" $at)))
  "postgres" (dict "listen" (printf "%s:9432" $at))
-}}
{{- with .Values.objectStore }}{{ $_ := set $config "object_store" . }}{{ end -}}
{{- if $isCluster -}}
{{- $_ := set $config "cluster" (dict
  "listen" (printf "%s:9011" $at)
  "name" .Values.cluster.name
  "replication" (int .Values.cluster.replication)
  "peers" (include "sextant.peers" .)) -}}
{{- $_ := set $config "ingester" (dict "shards" (int .Values.cluster.shards)) -}}
{{- if and (include "sextant.hasReadOnlyQueriers" .) (not (include "sextant.stated" (list . "querier.read_only"))) }}{{ $_ := set $config "querier" (dict "read_only" true) }}{{ end -}}
{{- $size := include "sextant.bytes" .Values.querier.cache.size | int64 -}}
{{- /* A disk cache has a minimum size, so a smaller volume gets none. */ -}}
{{- include "sextant.deriveSize" (list . $config "querier" "cache_disk_bytes" (ternary (div $size 2) 0 (ge $size 33554432))) -}}
{{- include "sextant.deriveSize" (list . $config "querier" "spill_max_bytes" (min (div $size 4) 1073741824)) -}}
{{- else -}}
{{- /* The node agent collects the host's metrics. */ -}}
{{- $_ := set $config "agent" (dict "host_metrics" false) -}}
{{- $size := include "sextant.bytes" .Values.single.persistence.size | int64 -}}
{{- include "sextant.deriveSize" (list . $config "ingester" "wal_max_size" (min (div $size 4) 8589934592)) -}}
{{- include "sextant.deriveSize" (list . $config "ingester" "wal_segment_size" (min (div $size 64) 67108864)) -}}
{{- include "sextant.deriveSize" (list . $config "querier" "cache_disk_bytes" (ternary 0 (div $size 4) (empty .Values.objectStore))) -}}
{{- include "sextant.deriveSize" (list . $config "querier" "spill_max_bytes" (min (div $size 8) 1073741824)) -}}
{{- end -}}
{{- /* Distributors redact the audit logs of managed control planes. */ -}}
{{- range $name, $patterns := .Values.agents.redact -}}
{{- if and $patterns (not (hasKey $.Values.config (printf "agent.redact.%s" (snakecase $name)))) -}}
{{- $_ := mustMergeOverwrite $config (dict "agent" (dict "redact" (dict (snakecase $name) (println (join "\n" $patterns))))) -}}
{{- end -}}
{{- end -}}
{{- if .Values.receivers.jaeger -}}
{{- $_ := set $config "jaeger" (dict "grpc" (dict "listen" (printf "%s:14250" $at)) "http" (dict "listen" (printf "%s:14268" $at))) -}}
{{- end -}}
{{- if .Values.receivers.zipkin }}{{ $_ := set $config "zipkin" (dict "listen" (printf "%s:9411" $at)) }}{{ end -}}
{{- if include "sextant.alertingRole" . }}{{ include "sextant.addAlerting" (list . $config) }}{{ end -}}
{{- $s3 := dict -}}
{{- with .Values.s3.endpoint }}{{ $_ := set $s3 "endpoint" . }}{{ end -}}
{{- with .Values.s3.region }}{{ $_ := set $s3 "region" . }}{{ end -}}
{{- if .Values.s3.allowHttp }}{{ $_ := set $s3 "allow_http" true }}{{ end -}}
{{- if $s3 }}{{ $_ := set $config "s3" $s3 }}{{ end -}}
{{- if include "sextant.limits" . }}{{ $_ := set $config "limits_file" "/etc/sextant/config/limits.yaml" }}{{ end -}}
{{- if .Values.tls.secret -}}
{{- $tls := dict "cert_file" "/etc/sextant/tls/tls.crt" "key_file" "/etc/sextant/tls/tls.key" -}}
{{- with .Values.tls.clientCaKey }}{{ $_ := set $tls "client_ca_file" (printf "/etc/sextant/tls/%s" .) }}{{ end -}}
{{- $_ := set $config "tls" $tls -}}
{{- end -}}
{{- if and $isCluster .Values.clusterTls.enabled -}}
{{- $_ := set $config "cluster_tls" (dict
  "cert_file" "/etc/sextant/cluster-tls/tls.crt"
  "key_file" "/etc/sextant/cluster-tls/tls.key"
  "ca_file" "/etc/sextant/cluster-tls/ca.crt") -}}
{{- end -}}
{{- if or .Values.auth.enabled .Values.auth.secret }}{{ $_ := set $config "auth" (dict "file" "/etc/sextant/auth/auth.yaml") }}{{ end -}}
{{- /* For an earlier release's data that no Helm upgrade sees, as with the plain manifests. */ -}}
{{- if .Values.hasUnstatedAuth }}{{ $_ := set $config "upgrade" (dict "unstated_auth" true) }}{{ end -}}
{{- mustMergeOverwrite $config (deepCopy .Values.config) | toYaml -}}
{{- end -}}

{{/* Adds the settings for `alerting`, except those that `config` has as dotted keys. Arguments: root, settings. */}}
{{- define "sextant.addAlerting" -}}
{{- $root := index . 0 -}}
{{- $config := index . 1 -}}
{{- $alerting := $root.Values.alerting -}}
{{- $alertmanager := $alerting.alertmanager -}}
{{- $keys := dict
  "ruler.external_url" (default (printf "%s://%s:9009" (include "sextant.scheme" $root) (include "sextant.queryHost" $root)) $alerting.externalUrl)
  "ruler.builtin_rules" (get (dict "true" "on" "on" "on" "false" "off" "off" "off" "agents" "agents") (toString $alerting.builtinRules))
  "ruler.disabled_rules" (join "," $alerting.disabledRules)
  "ruler.tuning" (ternary "" (toJson $alerting.tuning) (empty $alerting.tuning)) -}}
{{- /* The operator's rules and receivers belong where the agents write. */ -}}
{{- if not (include "sextant.stated" (list $root "multi_tenancy")) -}}
{{- $_ := set $keys "ruler.tenant" (dig "agent" "tenant" $root.Values.agents.tenant $root.Values.agents.config) -}}
{{- end -}}
{{- if or $alerting.ruleFiles $alerting.ruleConfigMap }}{{ $_ := set $keys "ruler.rule_files" "/etc/sextant/rules/*.y*ml" }}{{ end -}}
{{- if or $alertmanager.config $alertmanager.existingSecret.name -}}
{{- $file := ternary "alertmanager.yml" $alertmanager.existingSecret.key (empty $alertmanager.existingSecret.name) -}}
{{- $_ := set $keys "alertmanager.config_file" (printf "/etc/sextant/alertmanager/%s" $file) -}}
{{- end -}}
{{- range $key, $value := $keys -}}
{{- if and $value (not (hasKey $root.Values.config $key)) -}}
{{- $_ := mustMergeOverwrite $config (dict (split "." $key)._0 (dict (split "." $key)._1 $value)) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* A file's text, from a string or from nested YAML. */}}
{{- define "sextant.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* Sets a size, unless `config` has it as a dotted key. Arguments: root, settings, section, key, bytes. */}}
{{- define "sextant.deriveSize" -}}
{{- if not (hasKey (index . 0).Values.config (printf "%s.%s" (index . 2) (index . 3))) -}}
{{- $_ := mustMergeOverwrite (index . 1) (dict (index . 2) (dict (index . 3) (printf "%dMiB" (div (index . 4) 1048576)))) -}}
{{- end -}}
{{- end -}}

{{/* The limits file, or nothing. */}}
{{- define "sextant.limits" -}}
{{- $limits := dict -}}
{{- if or .Values.move (and (eq .Values.backend "single") (not .Values.objectStore)) -}}
{{- with .Values.single.retention -}}
{{- $tables := dict "spans" . "profiles" . "resources" . "events" . "audit_writes" . "alerts" . -}}
{{- $limits = dict "defaults" (dict "retention" . "log_retention" . "table_retention" $tables) -}}
{{- range $ours, $theirs := dict "retention" "compactor_blocks_retention_period" "log_retention" "retention_period" -}}
{{- if hasKey (($.Values.limits).defaults | default dict) $theirs }}{{ $_ := unset $limits.defaults $ours }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- with mustMergeOverwrite $limits (deepCopy (.Values.limits | default dict)) }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/*
The end of that file's ConfigMap name. Charts before 0.5.0 used `limits` for a shorter list of tables. Their pod would reload this one
during the upgrade, and delete rows without a grace period.
*/}}
{{- define "sextant.limitsName" -}}
{{- if and (eq .Values.backend "single") (not .Values.objectStore) }}single-{{ end }}limits
{{- end -}}

{{/* The files in the ConfigMap of "backend" or of an agent, by name. Arguments: root, that role. */}}
{{- define "sextant.files" -}}
{{- if eq (index . 1) "backend" -}}
{{- dict "sextant.yaml" (printf "%s\n" (include "sextant.config" (index . 0))) | toYaml -}}
{{- else -}}
{{- include "sextant.agentFiles" . -}}
{{- end -}}
{{- end -}}

{{/* The name of that ConfigMap. It changes with the content, so a pod keeps the files of its revision. */}}
{{- define "sextant.configMap" -}}
{{- printf "%s-%s-%s" (include "sextant.fullname" (index . 0)) (index . 1) (include "sextant.files" . | sha256sum | trunc 10) -}}
{{- end -}}

{{/* "backend" and the agents, as far as they are installed. */}}
{{- define "sextant.parts" -}}
{{- $parts := ternary (list) (list "backend") (eq .Values.backend "none") -}}
{{- concat $parts (include "sextant.agents" . | fromYamlArray) | toYaml -}}
{{- end -}}
