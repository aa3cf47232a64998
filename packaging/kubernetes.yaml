# Three Holdfast nodes with TLS, tokens and a nightly backup. docs/operating/kubernetes.md creates
# the three Secrets.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-nodes
spec:
  clusterIP: None
  # No node is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: holdfast}
  ports:
    - {name: https, port: 7101}
    - {name: peer, port: 7201}
    - {name: probes, port: 7301}
---
# The address for applications. It lists ready nodes only.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
spec:
  selector: {app.kubernetes.io/name: holdfast}
  ports:
    - {name: https, port: 7101}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast
data:
  node.toml: |
    [node]
    data_dir = "/var/lib/holdfast"

    [http]
    listen = "0.0.0.0:7101"
    tls_cert = "/run/holdfast/tls/tls.crt"
    tls_key = "/run/holdfast/tls/tls.key"

    [peer]
    listen = "0.0.0.0:7201"
    tls_cert = "/run/holdfast/tls/tls.crt"
    tls_key = "/run/holdfast/tls/tls.key"
    tls_ca = "/run/holdfast/tls/ca.crt"

    [access]
    mode = "required"
    operator_token_file = "/run/holdfast/operator/token"
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
spec:
  serviceName: holdfast-nodes
  # Run `holdfast node remove` before you lower this: deleting a pod removes no voter.
  replicas: 3
  # The default policy would wait for the first pod, which cannot become ready alone.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast}
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast}
    spec:
      # Links would set HOLDFAST_PORT and others, and a node refuses unknown HOLDFAST_ variables.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: holdfast}
      containers:
        - name: holdfast
          # Replace this, here and in the CronJob, with the image that you built and pushed.
          image: example.com/holdfast:0.2.0
          args: [serve, --config, /etc/holdfast/node.toml]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: POD_HOST, value: "$(POD).holdfast-nodes.$(NAMESPACE).svc"}
            - {name: HOLDFAST_NODE__NAME, value: "$(POD)"}
            - {name: HOLDFAST_HTTP__ADVERTISE, value: "$(POD_HOST):7101"}
            - {name: HOLDFAST_PEER__ADVERTISE, value: "$(POD_HOST):7201"}
            # Not in the ConfigMap: a pod of 0.1.1 reads that too, and would refuse the key.
            - {name: HOLDFAST_HTTP__PROBE_PORT, value: "7301"}
            - {name: HOLDFAST_STOP_DELAY_MS, value: "6000"}
            # For commands run by `kubectl exec`.
            - {name: HOLDFAST_URL, value: "https://$(POD_HOST):7101"}
            - {name: HOLDFAST_CA, value: /run/holdfast/tls/ca.crt}
            - {name: HOLDFAST_TOKEN_FILE, value: /run/holdfast/operator/token}
          ports:
            - {name: https, containerPort: 7101}
            - {name: peer, containerPort: 7201}
            - {name: probes, containerPort: 7301}
          # A rolling update goes on only when every shard runs on the new pod. The threshold is
          # weeks, because a restart does not help a pod that waits for its cluster. A pod whose disk
          # runs short must start, because it still confirms paid orders.
          startupProbe:
            httpGet: {path: "/readyz?exclude=disk-space", port: 7301, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1000000
          # With plain /readyz here, one paused shard would take every pod out of the Service.
          readinessProbe:
            httpGet: {path: "/readyz?shards=any", port: 7301, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # With /readyz here, a lost quorum would restart every node.
          livenessProbe:
            httpGet: {path: /livez, port: 7301, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # No CPU limit: a throttled leader misses heartbeats.
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          # No subPath: such mounts never receive a renewed Secret.
          volumeMounts:
            - {name: data, mountPath: /var/lib/holdfast}
            - {name: config, mountPath: /etc/holdfast, readOnly: true}
            - {name: tls, mountPath: /run/holdfast/tls, readOnly: true}
            - {name: operator, mountPath: /run/holdfast/operator, readOnly: true}
      volumes:
        - name: config
          configMap: {name: holdfast}
        - name: tls
          secret: {secretName: holdfast-tls, defaultMode: 0440}
        - name: operator
          secret: {secretName: holdfast-operator, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
# Choose a storage class that outlives the nodes' volumes and has the reclaim policy Retain.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: holdfast-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 20Gi}
---
# Writes one base every night, then verifies the directory.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: holdfast-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would keep the next one from starting.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          # Not the nodes' label: the Services and the disruption budget select by it.
          labels: {app.kubernetes.io/name: holdfast-backup}
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            # The default policy would make the earlier files readable for the group.
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          initContainers:
            - name: backup
              image: example.com/holdfast:0.2.0
              args: [backup, --to, /var/backups/holdfast, --keep, 7d]
              env:
                - name: NAMESPACE
                  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
                - {name: NODES, value: "holdfast-nodes.$(NAMESPACE).svc:7101"}
                # Each node by name, so that all of them learn the time of the backup.
                - name: HOLDFAST_URL
                  value: "https://holdfast-2.$(NODES),https://holdfast-1.$(NODES),\
                    https://holdfast-0.$(NODES)"
                - {name: HOLDFAST_CA, value: /run/holdfast/ca/ca.crt}
                - {name: HOLDFAST_TOKEN_FILE, value: /run/holdfast/backup/token}
              resources:
                requests: {cpu: 500m, memory: 256Mi}
                limits: {memory: 256Mi}
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /var/backups}
                - {name: authority, mountPath: /run/holdfast/ca, readOnly: true}
                - {name: backup-token, mountPath: /run/holdfast/backup, readOnly: true}
          containers:
            - name: verify
              image: example.com/holdfast:0.2.0
              args: [backup, verify, /var/backups/holdfast]
              # `verify` loads the whole state: give it the memory of a node.
              resources:
                requests: {cpu: 500m, memory: 2Gi}
                limits: {memory: 2Gi}
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /var/backups, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: holdfast-backup}
            # Only the authority's certificate: the Secret also has the nodes' key.
            - name: authority
              secret:
                secretName: holdfast-tls
                items: [{key: ca.crt, path: ca.crt}]
            - name: backup-token
              secret: {secretName: holdfast-backup, defaultMode: 0440}
