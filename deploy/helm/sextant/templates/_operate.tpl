{{/* The host name of the service that takes queries and operators' commands. */}}
{{- define "sextant.queryHost" -}}
{{- printf "%s-query.%s.svc.%s" (include "sextant.fullname" .) .Release.Namespace .Values.clusterDomain -}}
{{- end -}}

{{/* The key of an admin's token in its Secret, or nothing. */}}
{{- define "sextant.adminTokenKey" -}}
{{- ternary "admin" .Values.auth.adminTokenKey .Values.auth.enabled -}}
{{- end -}}

{{/* The variables with which `sextant status` and the like need no flags. Arguments: root, whether the pod serves queries itself. */}}
{{- define "sextant.commandEnv" -}}
{{- $root := index . 0 -}}
{{- if or $root.Values.tls.secret (not (index . 1)) }}
- name: SEXTANT_URL
  value: {{ include "sextant.scheme" $root }}://{{ include "sextant.queryHost" $root }}:9009
{{- end }}
{{- with include "sextant.adminTokenKey" $root }}
- name: SEXTANT_TOKEN_FILE
  value: /etc/sextant/auth/{{ . }}
{{- end }}
{{- with $root.Values.tls.caKey }}
- name: SEXTANT_CA_FILE
  value: /etc/sextant/tls/{{ . }}
{{- end }}
{{- end -}}

{{/* The installed ingesters that must be drained before this upgrade. Fails if that cannot work. */}}
{{- define "sextant.leavingIngesters" -}}
{{- $v := .Values -}}
{{- $wanted := dict -}}
{{- range include "sextant.ingesterSets" . | fromYamlArray }}{{ $_ := set $wanted .name .replicas }}{{ end -}}
{{- $lacksToken := and $v.auth.secret (not $v.auth.adminTokenKey) -}}
{{- $isByHand := or $lacksToken (and $v.tls.secret (not $v.tls.caKey)) -}}
{{- $leaving := list -}}
{{- $staying := 0 -}}
{{- $installed := 0 -}}
{{- range $set := (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
{{- if eq (dig "serviceName" "" $set.spec) (printf "%s-ingester" (include "sextant.fullname" $)) -}}
{{- $kept := get $wanted $set.metadata.name | int -}}
{{- $staying = add $staying (min $kept $set.spec.replicas) -}}
{{- $installed = add $installed $set.spec.replicas -}}
{{- range untilStep $kept (int $set.spec.replicas) 1 -}}
{{- $name := printf "%s-%d" $set.metadata.name . -}}
{{- $isReady := false -}}
{{- range lookup "v1" "Pod" $.Release.Namespace $name | dig "status" "conditions" (list) -}}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end -}}
{{- end -}}
{{- /* Not ready are those drained by hand, and those of a lost zone, whose replacements only this upgrade creates. */ -}}
{{- if or $isReady (and $kept (not $isByHand)) }}{{ $leaving = append $leaving $name }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if and $leaving (lt (int $staying) (int $v.cluster.replication)) -}}
{{- fail (printf "this upgrade removes %s and keeps %d ingesters, fewer than cluster.replication: see \"Drain and scale\" in deploy/README.md" (join ", " $leaving) $staying) -}}
{{- end -}}
{{- if and $installed (not $staying) -}}
{{- fail "this upgrade keeps none of the installed ingesters: see \"Drain and scale\" in deploy/README.md" -}}
{{- end -}}
{{- if and $leaving $lacksToken -}}
{{- fail (printf "this upgrade removes %s: set auth.adminTokenKey, or first run `sextant ingester drain NAME --wait` for each" (join ", " $leaving)) -}}
{{- end -}}
{{- toYaml $leaving -}}
{{- end -}}

{{/* What the pods of the Jobs share. */}}
{{- define "sextant.jobPod" -}}
{{- $v := .Values -}}
{{- $placement := get (dict "cluster" $v.distributor "single" $v.single "none" $v.agents.cluster) $v.backend -}}
restartPolicy: Never
{{- with $v.image.pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- /* An anti-affinity to the pods that it precedes could keep it from running. */}}
{{- $affinity := pick (default dict $placement.affinity) "nodeAffinity" }}
{{ include "sextant.placement" (set (deepCopy $placement) "affinity" $affinity) }}
securityContext:
  {{- toYaml $v.podSecurityContext | nindent 2 }}
{{- end -}}

{{/* What the containers of the Jobs share. */}}
{{- define "sextant.jobContainer" -}}
image: {{ include "sextant.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 512Mi}
{{ include "sextant.containerDefaults" . }}
{{- end -}}

{{/* The metadata of what runs before an upgrade. Arguments: root, suffix of the name, weight. */}}
{{- define "sextant.hook" -}}
{{ include "sextant.metadata" (list (index . 0) (index . 1) (index . 1)) }}
annotations:
  helm.sh/hook: pre-upgrade
  helm.sh/hook-weight: {{ index . 2 | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  helm.sh/hook-output-log-policy: hook-failed
{{- end -}}

{{/* The Secrets of an admin's token and of the CA, by the name of their directory. */}}
{{- define "sextant.commandSecrets" -}}
{{- $secrets := dict -}}
{{- with include "sextant.adminTokenKey" . -}}
{{- $_ := set $secrets "auth" (dict "name" (default (include "sextant.tokens" $) $.Values.auth.secret) "key" .) -}}
{{- end -}}
{{- with .Values.tls.caKey }}{{ $_ := set $secrets "tls" (dict "name" $.Values.tls.secret "key" .) }}{{ end -}}
{{- toYaml $secrets -}}
{{- end -}}

{{/* Their volumes. */}}
{{- define "sextant.commandVolumes" -}}
{{- range $volume, $secret := include "sextant.commandSecrets" . | fromYaml }}
- name: {{ $volume }}
  secret:
    secretName: {{ quote $secret.name }}
    items: [{key: {{ quote $secret.key }}, path: {{ quote $secret.key }}}]
    defaultMode: 288 # 0440
    # The command then names a missing file, where the pod would never start.
    optional: true
{{- end }}
{{- end -}}
