{{- $name := include "nsqmesh.name" . }}
{{- $timing := .Values.timing }}
{{- /* The node needs a moment to end after a drain that takes all its time. */}}
{{- $drainWait := add $timing.drainSeconds 10 }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.nodes }}
  # Replicated topics need a quorum, so nodes start together. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: {{ $timing.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "nsqmesh.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "nsqmesh.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- merge (dict "checksum/config" (include "nsqmesh.readAtStart" . | sha256sum)) .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      # An upper limit: a restart takes only as long as the node needs to stop.
      terminationGracePeriodSeconds: {{ add $timing.stopDelaySeconds $drainWait (include "nsqmesh.stopGraceSeconds" .) $timing.stopSeconds }}
      securityContext: {{ include "nsqmesh.podSecurityContext" $ }}
      {{- if .Values.placement.oneNodePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "nsqmesh.selector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ .Values.placement.zoneSpread }}
          labelSelector:
            matchLabels:
              {{- include "nsqmesh.selector" . | nindent 14 }}
      {{- with .Values.placement.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with .Values.placement.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      {{- with .Values.placement.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      containers:
        - name: nsqmesh
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - serve
            - --config=/etc/nsqmesh/config/nsqmesh.toml
            - --node-name=$(POD_NAME)
            - --broadcast-address=$(POD_NAME).{{ include "nsqmesh.domain" . }}
            - --gossip-advertise=$(POD_IP)
            - --topology-zone=$(POD_ZONE)
            - --topology-region=$(POD_REGION)
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Kubernetes copies these labels from the machine to the pod (feature PodTopologyLabelsAdmission).
            - name: POD_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: POD_REGION
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/region']"}}
            {{- if .Values.login.enabled }}
            # For commands under kubectl exec. Whoever may do that can read the users file, whose secret is worth as much.
            - name: NSQMESH_TOKEN
              valueFrom: {secretKeyRef: {name: {{ .Values.existingSecret | default $name | quote }}, key: token-kubectl, optional: true}}
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            # Commands under kubectl exec trust the CA of the mesh.
            - {name: SSL_CERT_FILE, value: /etc/nsqmesh/tls/ca.crt}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            {{- range $name, $port := include "nsqmesh.clientPorts" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
            - {name: gossip, containerPort: 4155}
            - {name: gossip-udp, containerPort: 4155, protocol: UDP}
            - {name: cluster, containerPort: 4156}
          # The plain port answers probes also when TLS is required.
          startupProbe:
            httpGet: {path: /health/live, port: nsqd-http}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /health/live, port: nsqd-http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A restarted node is ready once its replicas have caught up, so an update waits for them before it stops the next one.
          readinessProbe:
            httpGet: {path: /health/ready, port: nsqd-http}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command: [/usr/bin/nsqmesh, pre-stop, --delay={{ $timing.stopDelaySeconds }}s, --wait={{ $drainWait }}s]
          resources: {{ toJson .Values.resources }}
          securityContext: {{ include "nsqmesh.securityContext" $ }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/nsqmesh/config, readOnly: true}
            - {name: secrets, mountPath: /etc/nsqmesh/secrets, readOnly: true}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /etc/nsqmesh/tls, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: secrets
          secret:
            secretName: {{ .Values.existingSecret | default $name | quote }}
            defaultMode: 0440
            items: # not the passwords and tokens themselves
              - {key: gossip.keys, path: gossip.keys}
              {{- if .Values.login.enabled }}
              - {key: users, path: users}
              {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  # A volume stays when its node is scaled away, so a drain that fails loses nothing.
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size | quote }}}}
