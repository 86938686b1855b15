# Generated from deploy/helm/kelda by `make manifests`.
# The nodes. They need your image and a secret with their keys; see docs/run/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kelda
  labels:
    app.kubernetes.io/name: kelda
spec:
  replicas: 3
  serviceName: kelda-nodes
  # No node becomes ready alone, so an ordered start would never get past the first.
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and deletes a pod while another is down. Run deploy/update-pods instead.
  updateStrategy:
    type: OnDelete
    # Clears the default of an existing stateful set, which OnDelete does not allow.
    rollingUpdate: null
  # The pause before an update stops the next pod.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: kelda
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kelda
      annotations:
        prometheus.io/port: "8080"
        prometheus.io/scrape: "true"
    spec:
      automountServiceAccountToken: false
      # Their variables would start with KELDA_, like settings.
      enableServiceLinks: false
      # Covers preStop, --stop-timeout, and up to 5 s for transfers of leadership before and after it.
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: kelda
          # Only preferred, so that a cluster can have more nodes than zones.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: kelda
      containers:
        - name: kelda
          image: kelda:local
          imagePullPolicy: IfNotPresent
          args:
            - serve
            - --node-id=$(POD_NAME)
            - --rack=$(ZONE)
            - --address=0.0.0.0
            - --insecure
            # A new cluster forms with exactly these nodes. Later ones join it.
            - --bootstrap-expect=3
            - --seeds=kelda-0.kelda-nodes:7946,kelda-1.kelda-nodes:7946,kelda-2.kelda-nodes:7946
            - --gossip-key-file=/etc/kelda/keys
            - --data-dir=/var/lib/kelda
            - --allowed-hosts=kelda,kelda.$(NAMESPACE),.$(NAMESPACE).svc,.$(NAMESPACE).svc.cluster.local
            - --stop-timeout=10s
            - --log-format=json
            # The default is one per core of the machine, whatever the pod requests.
            - --workers=2
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Kubernetes 1.35 and newer copy this label from the machine. Without it, the node has no rack.
            - name: ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            # A pod with a new, empty volume holds up evictions until the lost replicas are replaced.
            # Unlike a flag, a variable does not stop an older image.
            - name: KELDA_READY_AFTER_REPLACEMENT
              value: "true"
          ports:
            - {name: client, containerPort: 8080, protocol: TCP}
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: peer, containerPort: 8946, protocol: TCP}
          # The probes need neither TLS nor a token.
          # A node is live also while it waits for the others, whose machines may still be starting.
          startupProbe:
            httpGet: {path: /health/live, port: client}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /health/live, port: client}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Passes once the node has caught up.
          readinessProbe:
            httpGet: {path: /health/ready, port: client}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            # The service stops sending new connections before the node refuses them.
            preStop:
              sleep: {seconds: 5}
          # Avoid a CPU limit: throttling delays heartbeats, which causes elections.
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/kelda}
            - {name: gossip, mountPath: /etc/kelda, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: gossip
          secret:
            secretName: "kelda-gossip"
            # A node refuses keys that everyone can read.
            defaultMode: 0440
        # CPU profiles need a temporary file.
        - name: tmp
          emptyDir: {sizeLimit: 64Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 50Gi
