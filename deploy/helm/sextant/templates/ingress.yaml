{{- include "sextant.prepare" . }}
{{- with .Values.ingress }}
{{- if .enabled }}
{{- $paths := dict "query" (list "/") }}
{{- if eq $.Values.backend "cluster" }}
{{- /* Queriers would take these too, but heavy queries must not slow down writes and alerts. */}}
{{- $_ := set $paths "write" (list
  "/api/v1/push" "/api/v1/write" "/prometheus/api/v1/push" "/prometheus/api/v1/write" "/loki/api/v1/push" "/api/prom/push"
  "/otlp" "/api/v1/otlp" "/v1" "/v1development" "/api/v1/kubernetes" "/api/v1/ebpf" "/api/v1/cloud" "/api/v1/compatibility"
  "/insert" "/elasticsearch" "/_bulk" "/api/v2/spans" "/api/traces" "/ingest" "/pyroscope/ingest" "/push.v1.PusherService/Push"
  "/parca.profilestore.v1alpha1.ProfileStoreService/WriteRaw" "/parca.profilestore.v1alpha1.ProfileStoreService/WriteArrow"
  "/parca.profilestore.v1alpha1.ProfileStoreService/Write" "/parca.debuginfo.v1alpha1.DebuginfoService/ShouldInitiateUpload") }}
{{- if $.Values.ruler.enabled }}
{{- $_ := set $paths "ruler" (list
  "/alertmanager" "/api/v1/alerts" "/prometheus/api/v1/alerts" "/api/v1/rules" "/config/v1" "/prometheus/config" "/promql/config"
  "/loki/api/v1/rules" "/api/prom/rules" "/loki/loki/api/v1/rules" "/loki/api/prom/rules") }}
{{- end }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "sextant.metadata" (list $ "http" "") | nindent 2 }}
  {{- /* ingress-nginx allows 1 MB and 60 seconds, less than Sextant's own limits. Other controllers ignore these. */}}
  {{- $nginx := dict "proxy-body-size" "64m" "proxy-read-timeout" "300" "backend-protocol" (ternary "HTTP" "HTTPS" (empty $.Values.tls.secret)) }}
  {{- $annotations := deepCopy (default (dict) .annotations) }}
  {{- range $key, $value := $nginx }}{{ $_ := merge $annotations (dict (printf "nginx.ingress.kubernetes.io/%s" $key) $value) }}{{ end }}
  annotations:
    {{- toYaml $annotations | nindent 4 }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- if .tlsSecret }}
  tls: [{hosts: [{{ quote .host }}], secretName: {{ quote .tlsSecret }}}]
  {{- end }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          {{- range $service := list "write" "ruler" "query" }}
          {{- range default (list) (get $paths $service) }}
          - path: {{ . }}
            {{- /* Some controllers reject a prefix with a dot. */}}
            pathType: {{ ternary "ImplementationSpecific" "Prefix" (contains "." .) }}
            backend: {service: {name: {{ include "sextant.fullname" $ }}-{{ $service }}, port: {name: http}}}
          {{- end }}
          {{- end }}
{{- end }}
{{- end }}
