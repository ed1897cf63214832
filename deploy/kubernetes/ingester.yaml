# Made from the chart by `deploy/check --write`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sextant-ingester
  labels:
    app.kubernetes.io/name: sextant
    app.kubernetes.io/instance: sextant
    app.kubernetes.io/component: ingester
    app.kubernetes.io/version: "0.5.0"
spec:
  serviceName: sextant-ingester
  replicas: 3
  # All peers must be up at the first start, and a replacement must not wait for pods that are not ready.
  podManagementPolicy: Parallel
  minReadySeconds: 15
  revisionHistoryLimit: 3
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
  # The volume holds the ingester's identity and WAL, so it is never deleted automatically.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: sextant
      app.kubernetes.io/instance: sextant
      app.kubernetes.io/component: ingester
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sextant
        app.kubernetes.io/instance: sextant
        app.kubernetes.io/component: ingester
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: tmp
    spec:
      serviceAccountName: sextant
      automountServiceAccountToken: false
      # Service link variables (SEXTANT_*) could collide with settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      # Covers the preStop sleep, requests in flight, closing the WAL and the shard handover.
      terminationGracePeriodSeconds: 75
      containers:
        - name: sextant
          image: "sextant:0.5.0"
          imagePullPolicy: IfNotPresent
          command: [sextant]
          args:
            - ingester
            - --config=/etc/sextant/config/sextant.yaml
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SEXTANT_CLUSTER_ADVERTISE
              value: $(POD_NAME).sextant-ingester.sextant.svc.cluster.local:9011
            - name: SEXTANT_CLUSTER_KEY
              valueFrom:
                secretKeyRef:
                  name: sextant-cluster-key
                  key: key
            - name: SEXTANT_CLUSTER_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: SEXTANT_S3_ACCESS_KEY_ID
              valueFrom:
                secretKeyRef:
                  name: sextant-s3
                  optional: true
                  key: access_key_id
            - name: SEXTANT_S3_SECRET_ACCESS_KEY
              valueFrom:
                secretKeyRef:
                  name: sextant-s3
                  optional: true
                  key: secret_access_key
          ports:
            - name: cluster
              containerPort: 9011
            - name: http
              containerPort: 9009
          # An ingester replays its WAL before it responds.
          startupProbe:
            httpGet:
              path: /healthz
              port: http
              scheme: HTTP
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 360
          readinessProbe:
            httpGet:
              path: /ready
              port: http
              scheme: HTTP
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
              scheme: HTTP
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            limits:
              memory: 8Gi
            requests:
              cpu: "1"
              memory: 6Gi
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/sextant
            - name: tmp
              mountPath: /tmp
            - name: config
              mountPath: /etc/sextant/config
              readOnly: true
            - name: auth
              mountPath: /etc/sextant/auth
              readOnly: true
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          configMap:
            name: sextant
        - name: auth
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret: {name: sextant-credentials}
              - secret: {name: "sextant-tokens"}
      nodeSelector:
        kubernetes.io/os: linux
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: sextant
                  app.kubernetes.io/instance: sextant
                  app.kubernetes.io/component: ingester
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          # Otherwise a lost zone counts as the emptiest, and no other may take its replacements.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: sextant
              app.kubernetes.io/instance: sextant
              app.kubernetes.io/component: ingester
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 50Gi
