# Made from the chart by `deploy/check --write`.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: sextant-secrets
  labels:
    app.kubernetes.io/name: sextant
    app.kubernetes.io/instance: sextant
    app.kubernetes.io/component: secrets
    app.kubernetes.io/version: "0.5.0"
---
apiVersion: v1
kind: Secret
metadata:
  name: sextant-cluster-key
  labels:
    app.kubernetes.io/name: sextant
    app.kubernetes.io/instance: sextant
    app.kubernetes.io/version: "0.5.0"
  annotations:
    # A reinstall keeps the values, which clients outside the release may have.
    helm.sh/resource-policy: keep
---
apiVersion: v1
kind: Secret
metadata:
  name: sextant-tokens
  labels:
    app.kubernetes.io/name: sextant
    app.kubernetes.io/instance: sextant
    app.kubernetes.io/version: "0.5.0"
  annotations:
    # A reinstall keeps the values, which clients outside the release may have.
    helm.sh/resource-policy: keep
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: sextant-secrets
  labels:
    app.kubernetes.io/name: sextant
    app.kubernetes.io/instance: sextant
    app.kubernetes.io/component: secrets
    app.kubernetes.io/version: "0.5.0"
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames:
      - sextant-cluster-key
      - sextant-tokens
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: sextant-secrets
  labels:
    app.kubernetes.io/name: sextant
    app.kubernetes.io/instance: sextant
    app.kubernetes.io/component: secrets
    app.kubernetes.io/version: "0.5.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: sextant-secrets}
subjects:
  - kind: ServiceAccount
    name: sextant-secrets
---
# Manifests that are rendered without the cluster cannot keep random values, so this Job adds those that the Secrets lack.
apiVersion: batch/v1
kind: Job
metadata:
  name: sextant-secrets
  labels:
    app.kubernetes.io/name: sextant
    app.kubernetes.io/instance: sextant
    app.kubernetes.io/component: secrets
    app.kubernetes.io/version: "0.5.0"
  annotations:
    # It runs with each sync, beside the pods that wait for it.
    argocd.argoproj.io/hook: Sync
spec:
  # A Job cannot be changed, so it must be gone before the next apply.
  ttlSecondsAfterFinished: 120
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sextant
        app.kubernetes.io/instance: sextant
        app.kubernetes.io/component: secrets
    spec:
      serviceAccountName: sextant-secrets
      enableServiceLinks: false
      restartPolicy: Never
      nodeSelector:
        kubernetes.io/os: linux
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: cluster-key
          command: [sextant-agent]
          args: ["fill-secret","--","sextant-cluster-key","key"]
          image: "sextant:0.5.0"
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 512Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
        - name: tokens
          command: [sextant-agent]
          args: ["fill-secret","--","sextant-tokens","admin","metrics","agents"]
          image: "sextant:0.5.0"
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 512Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
