{{/*
Completes and validates .Values in place, and resolves each `auto`. Every template calls it first.
`helm upgrade --reuse-values` keeps the defaults of the installed chart, so sections that it lacks come from defaults.json.
*/}}
{{- define "sextant.prepare" -}}
{{- if not .Values.isPrepared -}}
{{- $v := .Values -}}
{{- $defaults := .Files.Get "defaults.json" | fromJson -}}
{{- if not (default dict $v.single).persistence -}}
{{- include "sextant.addDefaults" (list $v (pick $defaults "backend" "single" "agents" "receivers" "configCheck")) -}}
{{- end -}}
{{- if not (and (default dict $v.ruler).enabled (default dict $v.ruler).scratchSize (default dict $v.ruler).service) -}}
{{- include "sextant.addDefaults" (list $v (pick $defaults "alerting" "ruler" "clusterTls")) -}}
{{- end -}}
{{- include "sextant.addDefaults" (list $v (pick $defaults "ebpf" "auth" "ingress" "upgrade")) -}}
{{- include "sextant.addDefaults" (list $v.alerting (pick $defaults.alerting "heartbeatUrl" "heartbeatSecret")) -}}
{{- include "sextant.addDefaults" (list $v.agents (pick $defaults.agents "createPriorityClass")) -}}
{{- include "sextant.addDefaults" (list $v.agents.cluster (pick $defaults.agents.cluster "alertmanagerConfigs")) -}}
{{- if eq $v.backend "auto" -}}
{{- if not $v.objectStore -}}
{{- include "sextant.validateNoCluster" (list . $defaults) -}}
{{- end -}}
{{- $_ := set $v "backend" (ternary "cluster" (ternary "single" "none" (empty $v.agents.url)) (not (empty $v.objectStore))) -}}
{{- end -}}
{{- if and $v.move (eq $v.backend "cluster") -}}
{{- /* A load balancer keeps its address. */ -}}
{{- range $role := list "distributor" "querier" -}}
{{- if eq (toJson (get $v $role).service) (toJson (get $defaults $role).service) }}{{ $_ := set (get $v $role) "service" $v.single.service }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $_ := set $v "hasStatedAgents" (ne (toString $v.agents.enabled) "auto") -}}
{{- if not $v.hasStatedAgents -}}
{{- $_ := set $v.agents "enabled" (or (empty $v.objectStore) (not (empty $v.move)) (not (empty $v.agents.url)) $v.ebpf.tracing $v.ebpf.profiling) -}}
{{- end -}}
{{- if eq (toString $v.ruler.enabled) "auto" -}}
{{- /* Values that predate the ruler come without its certificate. */ -}}
{{- $_ := set $v.ruler "enabled" (or (not $v.clusterTls.enabled) (not (empty $v.clusterTls.secrets.ruler))) -}}
{{- end -}}
{{- if eq $v.zones.from "auto" -}}
{{- $_ := set $v.zones "from" (ternary "none" "label" (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version)) -}}
{{- /* The nodes may have no zones. */ -}}
{{- $_ := set $v.zones "whenUnsatisfiable" "ScheduleAnyway" -}}
{{- end -}}
{{- $_ := set $v "formerClusterNames" (include "sextant.formerClusterNames" . | fromYamlArray) -}}
{{- include "sextant.resolveAuth" . -}}
{{- include "sextant.validate" . -}}
{{- /* A list from a cluster has fields even if it has no items. */ -}}
{{- $_ := set $v "seesCluster" (not (empty (lookup "v1" "ConfigMap" .Release.Namespace ""))) -}}
{{- include "sextant.refuseRemoved" . -}}
{{- include "sextant.refuseUnstated" . -}}
{{- include "sextant.refuseStranding" . -}}
{{- $_ := set $v "isPrepared" true -}}
{{- end -}}
{{- end -}}

{{/* Fills sections of the values from their defaults. Arguments: values, the defaults of those sections. */}}
{{- define "sextant.addDefaults" -}}
{{- $v := index . 0 -}}
{{- range $key, $default := index . 1 -}}
{{- $_ := set $v $key (get (mustMergeOverwrite (dict $key (deepCopy $default)) (pick $v $key)) $key) -}}
{{- end -}}
{{- end -}}

{{/* Rejects values that are meant for a cluster, and the loss of an installed one's. Arguments: root, defaults. */}}
{{- define "sextant.validateNoCluster" -}}
{{- $root := index . 0 -}}
{{- $defaults := index . 1 -}}
{{- $required := "objectStore is required: s3://bucket/prefix, gs://…, az://… or file:///… on a shared volume" -}}
{{- range list "s3" "cluster" "clusterTls" "ingester" "distributor" "querier" "compactor" "ruler" -}}
{{- if ne (toJson (get $root.Values .)) (toJson (get $defaults .)) -}}
{{- $hint := ternary " The label `cluster` is agents.clusterName." "" (eq . "cluster") -}}
{{- fail (printf "%s. The values under `%s` ask for a cluster; remove them or set `backend`.%s" $required . $hint) -}}
{{- end -}}
{{- end -}}
{{- if $root.Values.zones.names -}}
{{- fail (printf "%s. zones.names asks for a cluster." $required) -}}
{{- end -}}
{{- if and $root.Release.IsUpgrade (lookup "v1" "Service" $root.Release.Namespace (printf "%s-ingester" (include "sextant.fullname" $root))) -}}
{{- fail (printf "%s. This release is a cluster; pass its values again." $required) -}}
{{- end -}}
{{- end -}}

{{- define "sextant.validate" -}}
{{- if and .Values.move (not (include "sextant.store" .)) -}}
{{- fail "move needs objectStore, to which the data goes" -}}
{{- end -}}
{{- if eq .Values.backend "cluster" -}}
{{- include "sextant.validateCluster" . -}}
{{- end -}}
{{- with .Values.agents -}}
{{- if and (eq $.Values.backend "none") (not (and .enabled .url)) -}}
{{- fail "without a backend, agents.url must be set and the agents enabled" -}}
{{- end -}}
{{- if and .enabled .url (not .clusterName) -}}
{{- fail "agents.clusterName is required with agents.url: clusters that share a backend need different names" -}}
{{- end -}}
{{- if and (or $.Values.ebpf.tracing $.Values.ebpf.profiling) (not (and .enabled .node.enabled)) -}}
{{- fail "ebpf.tracing and ebpf.profiling need the node agent: set agents.enabled and agents.node.enabled" -}}
{{- end -}}
{{- if and .enabled $.Values.auth.secret (not .url) (not .tokenSecret.name) -}}
{{- fail "auth.secret is set, so the agents need agents.tokenSecret.name" -}}
{{- end -}}
{{- end -}}
{{- include "sextant.validateAlerting" . -}}
{{- if and .Values.tls.caKey (not .Values.tls.secret) -}}
{{- fail "tls.caKey names a key of tls.secret, which is not set" -}}
{{- end -}}
{{- if dig "tls" "require_client_cert" false .Values.config -}}
{{- fail "config.tls.require_client_cert: the kubelet's probes have no certificate and no pod would become ready; use tls.clientCaKey or auth.secret" -}}
{{- end -}}
{{- if or (dig "cluster" "key" "" .Values.config) (hasKey .Values.config "cluster.key") -}}
{{- fail "config.cluster.key would be readable in a ConfigMap: remove it, or set SEXTANT_CLUSTER_KEY from a Secret in extraEnv" -}}
{{- end -}}
{{- if dig "s3" "secret_access_key" "" .Values.config -}}
{{- fail "config.s3.secret_access_key would be readable in a ConfigMap: use s3.existingSecret" -}}
{{- end -}}
{{- end -}}

{{- define "sextant.validateAlerting" -}}
{{- $alerting := .Values.alerting -}}
{{- if and $alerting.heartbeatUrl $alerting.heartbeatSecret.name -}}
{{- fail "alerting.heartbeatSecret replaces alerting.heartbeatUrl: set only one" -}}
{{- end -}}
{{- with $alerting.alertmanager -}}
{{- if and .existingSecret.name (or .config .templates) -}}
{{- fail "alerting.alertmanager.existingSecret replaces config and templates: set only one" -}}
{{- end -}}
{{- if and .templates (not .config) -}}
{{- fail "alerting.alertmanager.templates need alerting.alertmanager.config" -}}
{{- end -}}
{{- if regexMatch "://[^/]*@" .url -}}
{{- fail "the credentials in alerting.alertmanager.url would be readable in the pod: set SEXTANT_RULER_ALERTMANAGER_URL from a Secret in extraEnv" -}}
{{- end -}}
{{- if and (or $alerting.ruleFiles $alerting.ruleConfigMap (include "sextant.heartbeatSecret" $) .config .existingSecret.name .url) (not (include "sextant.alertingRole" $)) -}}
{{- fail "the values under `alerting` need a single process or a ruler. With clusterTls, name the ruler's certificate in clusterTls.secrets.ruler" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "sextant.validateCluster" -}}
{{- if not .Values.objectStore -}}
{{- fail "objectStore is required: s3://bucket/prefix, gs://…, az://… or file:///… on a shared volume" -}}
{{- end -}}
{{- if gt (int .Values.cluster.firstIngesters) (int .Values.ingester.replicas) -}}
{{- fail "cluster.firstIngesters exceeds ingester.replicas: the cluster would wait forever for the missing pods" -}}
{{- end -}}
{{- if eq .Values.zones.from "names" -}}
{{- if not .Values.zones.names -}}
{{- fail "zones.from is \"names\" and zones.names is empty" -}}
{{- end -}}
{{- if mod (int .Values.ingester.replicas) (len .Values.zones.names) -}}
{{- fail "ingester.replicas is not a multiple of the number of zones.names" -}}
{{- end -}}
{{- range include "sextant.ingesterSets" . | fromYamlArray -}}
{{- if gt (len .name) 52 -}}
{{- fail (printf "the StatefulSet's name %s is longer than 52 characters: shorten fullnameOverride or the zone" .name) -}}
{{- end -}}
{{- end -}}
{{- else if .Values.zones.names -}}
{{- fail "zones.names is set and zones.from is not \"names\"" -}}
{{- else if and (eq .Values.zones.from "label") (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) -}}
{{- fail "zones.from \"label\" needs Kubernetes 1.35, which copies the node's zone to its pods: use \"names\" or \"none\"" -}}
{{- end -}}
{{- end -}}
