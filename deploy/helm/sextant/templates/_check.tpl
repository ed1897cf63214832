{{/*
What the check of the backend reads beside its settings: `secret` has the files that this upgrade writes, and `sources` those of each
directory below /etc/sextant. Your own Secrets are optional, so that the check names a missing file where the pod would never start.
*/}}
{{- define "sextant.checkedFiles" -}}
{{- $v := .Values -}}
{{- $hook := printf "%s-check" (include "sextant.fullname" .) -}}
{{- $own := dict -}}
{{- $sources := dict "auth" list "alertmanager" list "heartbeat" list "rules" list "tls" list "cluster-tls" list -}}
{{- $theirs := dict "auth" $v.auth.secret "tls" $v.tls.secret -}}
{{- if $v.auth.enabled -}}
{{- $files := dict "auth.yaml" (include "sextant.authFile" .) -}}
{{- if and $v.auth.tokenSecret (include "sextant.hasAllSecrets" .) -}}
{{- $_ := set $theirs "auth" $v.auth.tokenSecret -}}
{{- else -}}
{{- /* Nothing is served with these. */ -}}
{{- range include "sextant.credentials" . | fromYamlArray }}{{ with .token_file }}{{ if not (contains "/" .) }}{{ $_ := set $files . (sha256sum .) }}{{ end }}{{ end }}{{ end -}}
{{- end -}}
{{- with $v.auth.oidc.clientSecret -}}
{{- if and .name (include "sextant.hasAllSecrets" $) -}}
{{- $_ := set $sources "auth" (list (dict "secret" (dict "name" .name "optional" true "items" (list (dict "key" .key "path" "oidc.secret"))))) -}}
{{- else if .name }}{{ $_ := set $files "oidc.secret" (sha256sum "oidc") }}{{ end -}}
{{- end -}}
{{- $_ := set $own "auth" $files -}}
{{- end -}}
{{- if and (eq $v.backend "cluster") $v.clusterTls.enabled -}}
{{- $_ := set $theirs "cluster-tls" (default (printf "%s-ingester-cluster-tls" (include "sextant.fullname" .)) $v.clusterTls.secrets.ingester) -}}
{{- end -}}
{{- with $v.alerting -}}
{{- $_ := set $theirs "alertmanager" .alertmanager.existingSecret.name -}}
{{- if .alertmanager.config -}}
{{- $files := dict -}}
{{- range $name, $content := merge (dict "alertmanager.yml" .alertmanager.config) .alertmanager.templates }}{{ $_ := set $files $name (include "sextant.text" $content) }}{{ end -}}
{{- $_ := set $own "alertmanager" $files -}}
{{- end -}}
{{- with .heartbeatUrl }}{{ $_ := set $own "heartbeat" (dict "url" .) }}{{ end -}}
{{- with .heartbeatSecret }}{{ if .name -}}
{{- $_ := set $sources "heartbeat" (list (dict "secret" (dict "name" .name "optional" true "items" (list (dict "key" .key "path" "url"))))) -}}
{{- end }}{{ end -}}
{{- if .ruleFiles }}{{ $_ := set $sources "rules" (list (dict "configMap" (dict "name" $hook))) }}{{ end -}}
{{- with .ruleConfigMap -}}
{{- if and (include "sextant.hasAllSecrets" $) (not (lookup "v1" "ConfigMap" $.Release.Namespace .)) -}}
{{- fail (printf "alerting.ruleConfigMap: the ConfigMap %s does not exist" .) -}}
{{- end -}}
{{- $_ := set $sources "rules" (append $sources.rules (dict "configMap" (dict "name" . "optional" true))) -}}
{{- end -}}
{{- end -}}
{{- range $directory, $name := $theirs -}}
{{- if $name }}{{ $_ := set $sources $directory (append (get $sources $directory) (dict "secret" (dict "name" $name "optional" true))) }}{{ end -}}
{{- end -}}
{{- $secret := dict -}}
{{- range $directory, $files := $own -}}
{{- $items := list -}}
{{- range $name, $text := $files -}}
{{- $_ := set $secret (printf "%s.%s" $directory $name) (b64enc $text) -}}
{{- $items = append $items (dict "key" (printf "%s.%s" $directory $name) "path" $name) -}}
{{- end -}}
{{- $_ := set $sources $directory (append (get $sources $directory) (dict "secret" (dict "name" $hook "items" $items))) -}}
{{- end -}}
{{- range $directory, $given := $sources }}{{ if not $given }}{{ $_ := unset $sources $directory }}{{ end }}{{ end -}}
{{- dict "secret" $secret "sources" $sources | toYaml -}}
{{- end -}}

{{/* Whether your own Secrets must exist before this upgrade. A parent chart or Argo CD may create them with it. */}}
{{- define "sextant.hasAllSecrets" -}}
{{- if and .Values.seesCluster .Chart.IsRoot .Release.IsUpgrade }}true{{ end -}}
{{- end -}}

{{/* The variables of the check. Arguments: root, the variables of the part's pods. */}}
{{- define "sextant.checkedEnv" -}}
{{- $hasAll := include "sextant.hasAllSecrets" (index . 0) -}}
{{- $env := list -}}
{{- range index . 1 -}}
{{- if eq .name "SEXTANT_CLUSTER_KEY" -}}
{{- /* This upgrade may create the real one. */ -}}
{{- $env = append $env (dict "name" .name "value" (sha256sum "key")) -}}
{{- else if or $hasAll (and .value (not (contains "$(" (toString .value)))) -}}
{{- $env = append $env . -}}
{{- end -}}
{{- end -}}
{{- toJson $env -}}
{{- end -}}
