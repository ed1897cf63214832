{{/* The chart's name in labels. */}}
{{- define "sextant.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* Prefix of all object names. Short enough to append a zone, an ordinal and a hash. */}}
{{- define "sextant.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 30 | trimSuffix "-" -}}
{{- else if contains (include "sextant.name" .) .Release.Name -}}
{{- .Release.Name | trunc 30 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "sextant.name" .) | trunc 30 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{/* Immutable selector labels. Arguments: root, role. Without a role, they select the whole release. */}}
{{- define "sextant.selector" -}}
{{- $root := index . 0 -}}
app.kubernetes.io/name: {{ include "sextant.name" $root }}
app.kubernetes.io/instance: {{ $root.Release.Name }}
{{- with index . 1 }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end -}}

{{- define "sextant.labels" -}}
{{- $root := index . 0 -}}
{{ include "sextant.selector" . }}
app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" }}
{{- end -}}

{{- define "sextant.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "sextant.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "sextant.image" -}}
{{- if .Values.image.digest -}}
{{- printf "%s@%s" .Values.image.repository .Values.image.digest -}}
{{- else -}}
{{- printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) -}}
{{- end -}}
{{- end -}}

{{/* The ingesters' StatefulSets: a list of name, zone, replicas. */}}
{{- define "sextant.ingesterSets" -}}
{{- $name := printf "%s-ingester" (include "sextant.fullname" .) -}}
{{- $sets := list -}}
{{- if eq .Values.zones.from "names" -}}
{{- $replicas := div (int .Values.ingester.replicas) (max 1 (len .Values.zones.names)) -}}
{{- range .Values.zones.names -}}
{{- $sets = append $sets (dict "name" (printf "%s-%s" $name .) "zone" . "replicas" $replicas) -}}
{{- end -}}
{{- else -}}
{{- $sets = append $sets (dict "name" $name "zone" "" "replicas" (int .Values.ingester.replicas)) -}}
{{- end -}}
{{- toYaml $sets -}}
{{- end -}}

{{/* The suffix of an ingester pod's address. It must be identical in `cluster.peers` and `cluster.advertise`. */}}
{{- define "sextant.ingesterDomain" -}}
{{- printf "%s-ingester.%s.svc.%s:9011" (include "sextant.fullname" .) .Release.Namespace .Values.clusterDomain -}}
{{- end -}}

{{/* `cluster.peers`: the first pods of each StatefulSet in turn. */}}
{{- define "sextant.peers" -}}
{{- $domain := include "sextant.ingesterDomain" . -}}
{{- $sets := include "sextant.ingesterSets" . | fromYamlArray -}}
{{- $count := len $sets -}}
{{- $each := div (add (int .Values.cluster.firstIngesters) $count -1) $count -}}
{{- $peers := list -}}
{{- range $ordinal := until (int $each) -}}
{{- range $sets -}}
{{- $peers = append $peers (printf "%s-%d.%s" .name $ordinal $domain) -}}
{{- end -}}
{{- end -}}
{{- join "," $peers -}}
{{- end -}}

{{/* A Kubernetes quantity, in bytes. */}}
{{- define "sextant.bytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" . -}}
{{- $bytes := trimSuffix $unit . | float64 -}}
{{- range until (get (dict "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5) (trimSuffix "i" $unit) | int) -}}
{{- $bytes = mulf $bytes (ternary 1024 1000 (hasSuffix "i" $unit)) -}}
{{- end -}}
{{- int64 $bytes -}}
{{- end -}}

{{- define "sextant.scheme" -}}
{{- ternary "https" "http" (not (empty .Values.tls.secret)) -}}
{{- end -}}

{{/* The host name of the service that takes writes. */}}
{{- define "sextant.writeHost" -}}
{{- printf "%s-write.%s.svc.%s" (include "sextant.fullname" .) .Release.Namespace .Values.clusterDomain -}}
{{- end -}}

{{/* The roles of the backend that are installed. */}}
{{- define "sextant.roles" -}}
{{- $cluster := concat (list "ingester" "distributor" "querier" "compactor") (ternary (list "ruler") (list) .Values.ruler.enabled) -}}
{{- get (dict "cluster" $cluster "single" (list "single") "none" (list)) .Values.backend | toYaml -}}
{{- end -}}

{{/* The role that evaluates rules, if there is one. */}}
{{- define "sextant.alertingRole" -}}
{{- range include "sextant.roles" . | fromYamlArray }}{{ if has . (list "single" "ruler") }}{{ . }}{{ end }}{{ end -}}
{{- end -}}

{{/* Without credentials, only the network policies keep readers from writing. */}}
{{- define "sextant.hasReadOnlyQueriers" -}}
{{- $policy := .Values.networkPolicy -}}
{{- $isSeparated := and $policy.enabled $policy.writersFrom (include "sextant.isOpen" .) -}}
{{- $stated := include "sextant.stated" (list . "querier.read_only") -}}
{{- if and (eq .Values.backend "cluster") (or (eq $stated "true") (and $isSeparated (not $stated))) }}true{{ end -}}
{{- end -}}

{{/* The base URL of the service that has the Alertmanager, the ruler API and the runbooks. */}}
{{- define "sextant.alertingUrl" -}}
{{- $service := printf "%s-%s" (include "sextant.fullname" .) (ternary "ruler" "query" (not (empty (include "sextant.hasReadOnlyQueriers" .)))) -}}
{{- printf "%s://%s.%s.svc.%s:9009" (include "sextant.scheme" .) $service .Release.Namespace .Values.clusterDomain -}}
{{- end -}}

{{/* The name and key of the Secret with the heartbeat's URL, or nothing. */}}
{{- define "sextant.heartbeatSecret" -}}
{{- if .Values.alerting.heartbeatUrl -}}
{{- dict "name" (printf "%s-heartbeat" (include "sextant.fullname" .)) "key" "url" | toYaml -}}
{{- else if .Values.alerting.heartbeatSecret.name -}}
{{- toYaml .Values.alerting.heartbeatSecret -}}
{{- end -}}
{{- end -}}

{{/* The name of the chart's PriorityClass, or nothing. It is unique in the Kubernetes cluster. */}}
{{- define "sextant.agentsPriorityClass" -}}
{{- if .Values.agents.createPriorityClass }}agents.{{ include "sextant.fullname" . }}.{{ .Release.Namespace }}{{ end -}}
{{- end -}}

{{/* The name, namespace and labels of an object. Arguments: root, suffix of the name, role. */}}
{{- define "sextant.metadata" -}}
{{- $root := index . 0 -}}
name: {{ include "sextant.fullname" $root }}-{{ index . 1 }}
namespace: {{ $root.Release.Namespace }}
labels:
  {{- include "sextant.labels" (list $root (index . 2)) | nindent 2 }}
{{- end -}}

{{/* What `extraEnv` or `config` says about a setting of the backend, in lower case, or nothing. Arguments: root, the dotted key. */}}
{{- define "sextant.stated" -}}
{{- $v := (index . 0).Values -}}
{{- $key := index . 1 -}}
{{- $nested := $v.config -}}
{{- range splitList "." $key }}{{ $nested = get (ternary $nested dict (kindIs "map" $nested)) . }}{{ end -}}
{{- $value := ternary (get $v.config $key) $nested (hasKey $v.config $key) -}}
{{- range $v.extraEnv -}}
{{- if eq .name (printf "SEXTANT_%s" (replace "." "_" $key | upper)) }}{{ $value = default .value .valueFrom }}{{ end -}}
{{- end -}}
{{- if not (kindIs "invalid" $value) }}{{ toString $value | lower }}{{ end -}}
{{- end -}}

{{/* Helm would fail to create a ServiceMonitor. A rendering without the cluster cannot tell. */}}
{{- define "sextant.lacksMonitorDefinition" -}}
{{- if and .Values.seesCluster .Chart.IsRoot (not (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/ServiceMonitor")) }}true{{ end -}}
{{- end -}}
