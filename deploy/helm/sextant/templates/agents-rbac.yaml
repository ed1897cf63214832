{{- include "sextant.prepare" . }}
{{- range $role := include "sextant.agents" . | fromYamlArray }}
{{- $name := printf "%s-%s" (include "sextant.fullname" $) $role }}
{{- $global := printf "%s:%s" $.Release.Namespace $name }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "sextant.metadata" (list $ $role $role) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $global }}
  labels:
    {{- include "sextant.labels" (list $ $role) | nindent 4 }}
rules:
  {{- if eq $role "node-agent" }}
  - {apiGroups: [""], resources: [pods, nodes], verbs: [list, watch]}
  - {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
  - {apiGroups: [monitoring.coreos.com], resources: [podmonitors], verbs: [list, watch]}
  - {nonResourceURLs: [/metrics, /metrics/slis], verbs: [get]}
  {{- if $.Values.agents.cluster.enabled }}
  # To leave an annotated pod, an exporter or a component to the ServiceMonitor or ScrapeConfig that selects it.
  - {apiGroups: [monitoring.coreos.com], resources: [servicemonitors, scrapeconfigs], verbs: [list, watch]}
  - {apiGroups: [""], resources: [services, endpoints], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  {{- else if $.Values.ebpf.tracing }}
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  {{- end }}
  {{- end }}
  {{- with ternary $.Values.agents.node.extraRules $.Values.agents.cluster.rules (eq $role "node-agent") }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $global }}
  labels:
    {{- include "sextant.labels" (list $ $role) | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $global | quote }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.Release.Namespace | quote }}}]
{{- if $.Values.agents.cluster.enabled }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "sextant.metadata" (list $ $role $role) | nindent 2 }}
rules:
  {{- if eq $role "node-agent" }}
  # The leader lists there which monitors lack their Secrets.
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ include "sextant.fullname" $ }}-cluster-agent], verbs: [get]}
  {{- else }}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ $name }}], verbs: [get, update]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ $name }}-replicas], verbs: [patch]}
  {{- with include "sextant.emptyHashKey" $ }}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ . }}], verbs: [get, update]}
  {{- end }}
  # RBAC cannot limit `create` to a name.
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "sextant.metadata" (list $ $role $role) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.Release.Namespace | quote }}}]
{{- end }}
{{- end }}
