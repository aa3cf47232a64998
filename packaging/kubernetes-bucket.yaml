# Encrypted backups of the nodes in kubernetes.yaml into an S3 bucket. Replace both images.
# docs/operating/kubernetes.md creates the Secrets.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: holdfast-follow
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast-follow}
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast-follow}
    spec:
      restartPolicy: Always
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: backup
          image: example.com/holdfast:0.2.0
          args: [backup, --to, $(BACKUP_URL), --encrypt-to, $(PUBLIC_KEY), --follow]
          envFrom:
            - secretRef: {name: holdfast-bucket}
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: NODES, value: "holdfast-nodes.$(NAMESPACE).svc:7101"}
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
            - {name: spool, mountPath: /var/tmp}
            - {name: authority, mountPath: /run/holdfast/ca, readOnly: true}
            - {name: token, mountPath: /run/holdfast/backup, readOnly: true}
      volumes:
        # Each file waits here in clear text, so it needs room for a base.
        - {name: spool, emptyDir: {}}
        - name: authority
          secret:
            secretName: holdfast-tls
            items: [{key: ca.crt, path: ca.crt}]
        - name: token
          secret: {secretName: holdfast-backup, defaultMode: 0440}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: holdfast-bucket
spec:
  # An hour before the CronJob of kubernetes.yaml, because a node sends one base at a time.
  schedule: "0 2 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would keep the next one from starting.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels: {app.kubernetes.io/name: holdfast-bucket}
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: example.com/holdfast:0.2.0
              args: [backup, --to, $(BACKUP_URL), --encrypt-to, $(PUBLIC_KEY), --keep, 7d]
              envFrom:
                - secretRef: {name: holdfast-bucket}
              env:
                - name: NAMESPACE
                  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
                - {name: NODES, value: "holdfast-nodes.$(NAMESPACE).svc:7101"}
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
                - {name: spool, mountPath: /var/tmp}
                - {name: authority, mountPath: /run/holdfast/ca, readOnly: true}
                - {name: token, mountPath: /run/holdfast/backup, readOnly: true}
          volumes:
            # Each file waits here in clear text, so it needs room for a base.
            - {name: spool, emptyDir: {}}
            - name: authority
              secret:
                secretName: holdfast-tls
                items: [{key: ca.crt, path: ca.crt}]
            - name: token
              secret: {secretName: holdfast-backup, defaultMode: 0440}
