# Restores a backup into the first pod's volume. Apply this before kubernetes.yaml, with the image,
# memory and storage of a node. docs/operating/kubernetes.md has the steps.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The StatefulSet adopts the claim by this name.
  name: data-holdfast-0
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 20Gi}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: holdfast-restore
spec:
  # After exit code 4 the volume is filled, and a second attempt would only refuse it.
  backoffLimit: 0
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast-restore}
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
        - name: restore
          image: example.com/holdfast:0.2.0
          args:
            - restore
            - $(BACKUP_URL)
            - --identity=/run/holdfast/restore/backup.key
            - --sales=/run/holdfast/restore/paid.csv
            - --to=/var/lib/holdfast
            - --accept-loss
            # States that all nodes of the old cluster are gone for good.
            - --yes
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
            - {name: HOLDFAST_TOKEN_FILE, value: /run/holdfast/operator/token}
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/holdfast}
            - {name: restore, mountPath: /run/holdfast/restore, readOnly: true}
            - {name: authority, mountPath: /run/holdfast/ca, readOnly: true}
            - {name: token, mountPath: /run/holdfast/operator, readOnly: true}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-holdfast-0}
        - name: restore
          secret: {secretName: holdfast-restore, defaultMode: 0440}
        - name: authority
          secret:
            secretName: holdfast-tls
            items: [{key: ca.crt, path: ca.crt}]
        - name: token
          secret: {secretName: holdfast-operator, defaultMode: 0440}
