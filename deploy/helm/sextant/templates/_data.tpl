{{/* Guards the data, the agents and the retention of an installed release against a change of its backend. */}}

{{/* The bucket of these values, or nothing. */}}
{{- define "sextant.store" -}}
{{- if ne .Values.backend "none" }}{{ default .Values.objectStore .Values.config.object_store | trimSuffix "/" }}{{ end -}}
{{- end -}}

{{/* The `backend` and the `store` that run, or nothing. While a move is incomplete, that is the single process. */}}
{{- define "sextant.installed" -}}
{{- $prefix := include "sextant.fullname" . -}}
{{- $installed := dict -}}
{{- range $set := (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
{{- $isSingle := eq $set.metadata.name (printf "%s-single" $prefix) -}}
{{- if or $isSingle (and (not $installed) (eq (dig "serviceName" "" $set.spec) (printf "%s-ingester" $prefix))) -}}
{{- $installed = dict "backend" (ternary "single" "cluster" $isSingle) "store" (include "sextant.store" $) -}}
{{- range dig "template" "spec" "volumes" (list) $set.spec -}}
{{- if eq .name "config" -}}
{{- $name := dig "configMap" "name" "" (first (append (dig "projected" "sources" (list) .) .)) -}}
{{- with lookup "v1" "ConfigMap" $.Release.Namespace $name | dig "data" "sextant.yaml" "" -}}
{{- $_ := set $installed "store" (fromYaml . | dig "object_store" "" | trimSuffix "/") -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toYaml $installed -}}
{{- end -}}

{{/* Whether this upgrade runs the Jobs of the move. Without the cluster, they find out themselves whether it is done. */}}
{{- define "sextant.isMoving" -}}
{{- if eq (toString .Values.move) "true" -}}
{{- $installed := include "sextant.installed" . | fromYaml -}}
{{- $isThere := and (eq .Values.backend "single") (eq (default "" $installed.store) (include "sextant.store" .)) -}}
{{- if or (not .Values.seesCluster) (and (eq (default "" $installed.backend) "single") (not $isThere)) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{- define "sextant.strandingAdvice" -}}
These values give the release another backend or bucket, and would leave its data behind. To take a single process' data along, set move=true (docs/operate/move.md). To start without the data, uninstall the release first.
{{- end -}}

{{- define "sextant.movedAdvice" -}}
The value `move` keeps the agents and single.retention of the former single process. Keep it, as move=done, or state both agents.enabled and limits.defaults.retention.
{{- end -}}

{{/* Whether the values would drop what a release with `move` has. */}}
{{- define "sextant.forgetsMove" -}}
{{- $limits := (.Values.limits).defaults | default dict -}}
{{- $hasRetention := or (not .Values.single.retention) (hasKey $limits "retention") (hasKey $limits "compactor_blocks_retention_period") -}}
{{- if not (or .Values.move (and .Values.hasStatedAgents $hasRetention)) }}true{{ end -}}
{{- end -}}

{{/* What to do if `move` could give a release that was installed with a bucket a retention or agents. */}}
{{- define "sextant.addedAdvice" -}}
{{- if and .Values.move (or .Values.single.retention (not .Values.hasStatedAgents)) -}}
This release has a bucket, so `move` would add single.retention and the agents to it. Set single.retention="" and agents.enabled.
{{- end -}}
{{- end -}}

{{/* Without the cluster, a Job in upgrade.yaml does this. */}}
{{- define "sextant.refuseStranding" -}}
{{- $prefix := include "sextant.fullname" . -}}
{{- $stopped := "the upgrade has stopped before changing anything. " -}}
{{- with and .Release.IsUpgrade (include "sextant.installed" . | fromYaml) -}}
{{- $isSame := and (eq .backend $.Values.backend) (eq .store (include "sextant.store" $)) -}}
{{- if not (or $isSame (include "sextant.isMoving" $)) }}{{ fail (print $stopped (include "sextant.strandingAdvice" $)) }}{{ end -}}
{{- $wasMoved := lookup "v1" "ConfigMap" $.Release.Namespace (printf "%s-defaults" $prefix) | dig "data" "moved" "" -}}
{{- with and .store (not $wasMoved) (include "sextant.addedAdvice" $) }}{{ fail (print $stopped .) }}{{ end -}}
{{- if and $wasMoved (include "sextant.forgetsMove" $) }}{{ fail (print $stopped (include "sextant.movedAdvice" $)) }}{{ end -}}
{{- end -}}
{{- if and .Release.IsUpgrade (not .Values.agents.enabled) (not .Values.hasStatedAgents) -}}
{{- if or (lookup "apps/v1" "DaemonSet" .Release.Namespace (printf "%s-node-agent" $prefix)) (lookup "apps/v1" "Deployment" .Release.Namespace (printf "%s-cluster-agent" $prefix)) -}}
{{- fail (print $stopped "These values would remove the agents. Set agents.enabled to true or false.") -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The key in the ConfigMap `-defaults` that stands for the bucket. */}}
{{- define "sextant.storeKey" -}}
store-{{ include "sextant.store" . | sha256sum | trunc 16 }}
{{- end -}}

{{/*
The same refusals for that Job, by the name of their container. Each stops if the first variable is set and the second is not. The
variables come from Services, or from the keys of `-defaults` in `env`.
*/}}
{{- define "sextant.strandingStops" -}}
{{- $prefix := include "sextant.fullname" . | replace "-" "_" | upper -}}
{{- $any := printf "%s_WRITE_SERVICE_HOST" $prefix -}}
{{- $cluster := printf "%s_COMPACTOR_SERVICE_HOST" $prefix -}}
{{- $advice := include "sextant.strandingAdvice" . -}}
{{- $stops := dict -}}
{{- if not (include "sextant.isMoving" .) -}}
{{- $variables := get (dict "cluster" (list $any $cluster) "single" (list $cluster "NEVER") "none" (list $any "NEVER")) .Values.backend -}}
{{- $_ := set $stops "backend" (dict "args" (append $variables $advice) "env" dict) -}}
{{- $_ := set $stops "store" (dict "args" (list "HAS_STORE" "IS_SAME" $advice) "env" (dict "HAS_STORE" "store" "IS_SAME" (include "sextant.storeKey" .))) -}}
{{- end -}}
{{- if include "sextant.forgetsMove" . -}}
{{- $_ := set $stops "moved" (dict "args" (list "WAS_MOVED" "NEVER" (include "sextant.movedAdvice" .)) "env" (dict "WAS_MOVED" "moved")) -}}
{{- end -}}
{{- with include "sextant.addedAdvice" . -}}
{{- $_ := set $stops "added" (dict "args" (list "HAS_BUCKET" "WAS_MOVED" .) "env" (dict "HAS_BUCKET" "bucket" "WAS_MOVED" "moved")) -}}
{{- end -}}
{{- toYaml $stops -}}
{{- end -}}
