{{- $name := include "nsqmesh.name" . }}
{{- /* An upgrade with --reuse-values may have no backup. */}}
{{- $backup := .Values.backup | default dict }}
{{- range $job, $schedule := $backup.schedules }}
{{- if not (or $backup.existingClaim $backup.pipe) }}
{{- fail "backup.schedules needs backup.existingClaim or backup.pipe" }}
{{- else if and $backup.pipe (not $backup.image) }}
{{- fail "backup.pipe needs a backup.image with a shell and the storage tool" }}
{{- end }}
{{- range $verb := ternary (list "backup") (list "backup" "restore") (not (empty $backup.pipe)) }}
{{- $restores := eq $verb "restore" }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- /* The name of a CronJob has at most 52 characters. */}}
  name: {{ $name | trunc (int (sub 50 (len (print $verb $job)))) | trimSuffix "-" }}-{{ $verb }}-{{ $job }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "nsqmesh.labels" $ | nindent 4 }}
spec:
  {{- if $restores }}
  # A template for "kubectl create job --from". It never runs by itself: February has no 31st.
  suspend: true
  schedule: "0 0 31 2 *"
  {{- else }}
  schedule: {{ quote $schedule }}
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      {{- with $backup.deadlineSeconds }}
      activeDeadlineSeconds: {{ int . }}
      {{- end }}
      template:
        metadata:
          labels:
            {{- include "nsqmesh.backupSelector" $ | nindent 12 }}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          securityContext: {{ include "nsqmesh.podSecurityContext" $ }}
          nodeSelector: {{ toJson $.Values.placement.nodeSelector }}
          tolerations: {{ toJson $.Values.placement.tolerations }}
          imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
          containers:
            - name: {{ $verb }}
              image: {{ $backup.image | default (printf "%s:%s" $.Values.image.repository ($.Values.image.tag | default $.Chart.AppVersion)) | quote }}
              imagePullPolicy: {{ $.Values.image.pullPolicy }}
              command: [/usr/bin/nsqmesh]
              args:
                - backup
                - {{ ternary "restore" "create" $restores }}
                - --lookupd-http-address=http://{{ $name }}.{{ $.Release.Namespace }}.svc:4161
                - --wait=5m # for a node that an upgrade restarts
                {{- if $.Values.login.enabled }}
                - --token-file=/etc/nsqmesh/secrets/token
                {{- end }}
                {{- if $.Values.tls.existingSecret }}
                - --http-client-tls-root-ca-file=/etc/nsqmesh/tls/ca.crt
                {{- end }}
                {{- if $backup.pipe }}
                - {{ print "--pipe=" $backup.pipe | quote }}
                {{- else if $restores }}
                - /backup/{{ $job }}.backup
                {{- else }}
                - --overwrite
                - /backup/{{ $job }}.backup
                {{- end }}
              env: {{ concat (list (dict "name" "SCHEDULE" "value" $job) (dict "name" "TMPDIR" "value" "/tmp")) ($backup.extraEnv | default list) | toJson }}
              resources: {{ toJson $backup.resources }}
              securityContext: {{ include "nsqmesh.securityContext" $ }}
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                {{- if $backup.existingClaim }}
                - {name: backup, mountPath: /backup}
                {{- end }}
                {{- if $.Values.login.enabled }}
                - {name: secrets, mountPath: /etc/nsqmesh/secrets, readOnly: true}
                {{- end }}
                {{- if $.Values.tls.existingSecret }}
                - {name: tls, mountPath: /etc/nsqmesh/tls, readOnly: true}
                {{- end }}
          volumes:
            - {name: tmp, emptyDir: {}}
            {{- with $backup.existingClaim }}
            - {name: backup, persistentVolumeClaim: {claimName: {{ quote . }}}}
            {{- end }}
            {{- if $.Values.login.enabled }}
            - name: secrets
              secret: {secretName: {{ $.Values.existingSecret | default $name | quote }}, defaultMode: 0440, items: [{key: token-backup, path: token}]}
            {{- end }}
            {{- with $.Values.tls.existingSecret }}
            - name: tls
              secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
            {{- end }}
{{- end }}
{{- end }}
