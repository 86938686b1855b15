{{- $name := include "kelda.name" . -}}
{{- $security := .Values.security -}}
{{- if and (not $security.enabled) (or $security.secret $security.certificateSecret $security.oidc.issuers $security.kubernetes.enabled) -}}
{{- fail "the values under security have no effect without security.enabled=true" -}}
{{- end -}}
{{- if and (not (.Values.kafka).enabled) (or (.Values.kafka).autoCreate (.Values.kafka).advertisedAddress) -}}
{{- fail "the values under kafka have no effect without kafka.enabled=true" -}}
{{- end -}}
{{- $tier := .Values.tier | default dict -}}
{{- if and $tier.location $tier.claim -}}
{{- fail "set tier.location or tier.claim, not both" -}}
{{- end -}}
{{- if and $tier.secret (not $tier.location) -}}
{{- fail "tier.secret has no effect without tier.location" -}}
{{- end -}}
{{- $scheme := include "kelda.scrapesWithTLS" . | empty | ternary dict (dict "prometheus.io/scheme" "https") -}}
# The nodes. They need your image and a secret with their keys; see docs/run/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node becomes ready alone, so an ordered start would never get past the first.
  podManagementPolicy: Parallel
  {{- if eq .Values.updateStrategy "OnDelete" }}
  # A rolling update ignores the disruption budget, and deletes a pod while another is down. Run deploy/update-pods instead.
  updateStrategy:
    type: OnDelete
    # Clears the default of an existing stateful set, which OnDelete does not allow.
    rollingUpdate: null
  {{- else if semverCompare "<1.34.0-0" .Capabilities.KubeVersion.Version }}
  {{- fail "updateStrategy RollingUpdate needs Kubernetes 1.34 or newer: see docs/run/kubernetes.md" }}
  {{- else }}
  updateStrategy:
    type: RollingUpdate
  {{- end }}
  # The pause before an update stops the next pod.
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with mergeOverwrite $scheme (.Values.podAnnotations | default dict) }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- if .Values.serviceAccountName }}
      serviceAccountName: {{ quote .Values.serviceAccountName }}
      {{- else if $security.kubernetes.enabled }}
      serviceAccountName: {{ $name }}
      {{- end }}
      automountServiceAccountToken: {{ $security.kubernetes.enabled }}
      # Their variables would start with KELDA_, like settings.
      enableServiceLinks: false
      # Covers preStop, --stop-timeout, and up to 5 s for transfers of leadership before and after it.
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        {{- /* OpenShift refuses a pod that chooses its own ids. */}}
        {{- if not (or .Values.platformAssignsUser (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
        {{- $id := .Values.userId | default 10001 | int64 }}
        runAsUser: {{ $id }}
        runAsGroup: {{ $id }}
        fsGroup: {{ $id }}
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          {{- if .Values.onePodPerMachine }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: {{ $name }}
          {{- end }}
          # Only preferred, so that a cluster can have more nodes than zones.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: {{ $name }}
      containers:
        - name: kelda
          image: {{ include "kelda.image" .Values.image }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - serve
            - --node-id=$(POD_NAME)
            - --rack=$(ZONE)
            - --address=0.0.0.0
            {{- if $security.enabled }}
            {{- include "kelda.securityArgs" $security | nindent 12 }}
            {{- else }}
            - --insecure
            {{- end }}
            {{- /* A node refuses a higher number. Without the flag, it only joins. */}}
            {{- if le (int .Values.replicas) 9 }}
            # A new cluster forms with exactly these nodes. Later ones join it.
            - --bootstrap-expect={{ .Values.replicas }}
            {{- end }}
            - --seeds={{ include "kelda.seeds" . }}
            {{- if not $security.enabled }}
            - --gossip-key-file=/etc/kelda/keys
            {{- end }}
            - --data-dir=/var/lib/kelda
            - --allowed-hosts={{ $name }},{{ $name }}.$(NAMESPACE),.$(NAMESPACE).svc,.$(NAMESPACE).svc.{{ .Values.clusterDomain }}{{ range .Values.allowedHosts }},{{ . }}{{ end }}
            - --stop-timeout=10s
            - --log-format=json
            # The default is one per core of the machine, whatever the pod requests.
            - --workers={{ .Values.workers }}
            {{- if (.Values.kafka).enabled }}
            - --kafka-port=9092
            - --advertise-kafka-address={{ .Values.kafka.advertisedAddress | default (printf "$(POD_NAME).%s-nodes.$(NAMESPACE).svc:9092" $name) }}
            {{- if .Values.kafka.autoCreate }}
            - --kafka-auto-create
            {{- end }}
            {{- end }}
            {{- if or $tier.location $tier.claim }}
            - {{ print "--tier=" ($tier.location | default "/mnt/tier") | quote }}
            {{- end }}
            {{- with .Values.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $tier.secret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: client, containerPort: 8080, protocol: TCP}
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: peer, containerPort: 8946, protocol: TCP}
            {{- if (.Values.kafka).enabled }}
            - {name: kafka, containerPort: 9092, protocol: TCP}
            {{- end }}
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
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/kelda}
            {{- if $security.enabled }}
            {{- include "kelda.securityMounts" $security | nindent 12 }}
            {{- else }}
            - {name: gossip, mountPath: /etc/kelda, readOnly: true}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
            {{- if $tier.claim }}
            - {name: tier, mountPath: /mnt/tier}
            {{- end }}
      volumes:
        {{- with $tier.claim }}
        - name: tier
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
        {{- if $security.enabled }}
        {{- include "kelda.securityVolumes" . | nindent 8 }}
        {{- else }}
        - name: gossip
          secret:
            secretName: {{ .Values.gossipSecret | default (print $name "-gossip") | quote }}
            # A node refuses keys that everyone can read.
            defaultMode: 0440
        {{- end }}
        # CPU profiles need a temporary file.
        - name: tmp
          emptyDir: {sizeLimit: 64Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
