{{/*
Refuses a choice that this chart would lose. `auto` and `true` of a removed value pass, because they are what the chart does,
and `--reuse-values` brings them along. Charts up to 0.5.0 remembered choices that later values omit, in the ConfigMap `-data-defaults`.
*/}}
{{- define "sextant.refuseRemoved" -}}
{{- $v := .Values -}}
{{- $advice := dict
  "single.expireAllTables" "single.retention applies to every table. To keep a table for ever, give it 0s in limits.defaults.table_retention: profiles, resources, events, audit_writes or alerts."
  "agents.hostPodLabels" "Host metrics get the labels namespace and pod. To omit them, set agents.node.config.agent.host_pod to an empty string."
  "agents.trimMetrics" "Agents drop unused series. To keep them, set agents.trimMetrics=false." -}}
{{- range $path, $given := dict "single.expireAllTables" $v.single.expireAllTables "agents.hostPodLabels" $v.agents.hostPodLabels -}}
{{- if eq (toString $given) "false" -}}
{{- fail (printf "%s was removed. %s Then remove the value, or set it to auto." $path (get $advice $path)) -}}
{{- end -}}
{{- end -}}
{{- if $v.seesCluster -}}
{{- $name := printf "%s-data-defaults" (include "sextant.fullname" .) -}}
{{- $remembered := dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace $name) -}}
{{- $lost := list -}}
{{- range $path, $text := $advice -}}
{{- $parts := split "." $path -}}
{{- if and (eq (get $remembered $parts._1) "false") (not (kindIs "bool" (get (get $v $parts._0) $parts._1))) -}}
{{- $lost = append $lost (printf "- %s=false. %s" $path $text) -}}
{{- end -}}
{{- end -}}
{{- with $lost -}}
{{- fail (printf "only the ConfigMap %s holds these choices, and the chart no longer reads it:\n%s\nSet what you want to keep, and then run: kubectl -n %s delete configmap %s" $name (join "\n" .) $.Release.Namespace $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
