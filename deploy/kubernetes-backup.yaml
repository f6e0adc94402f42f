# Writes a backup each night, and keeps the last seven. Copy them to a place outside of this cluster, too. For certificates, see
# docs/guides/kubernetes.md#certificates.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: quorate-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 40Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: quorate-backup
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 7200
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: quorate
              image: quorate:0.5.0
              args: [backup, /backups, --keep=7]
              env:
                - { name: QUORATE_ENDPOINTS, value: "quorate:7000" }
                - { name: QUORATE_SECRET_FILE, value: /credentials/secret }
                #TLS - { name: QUORATE_TLS_CERT, value: /credentials/tls.crt }
                #TLS - { name: QUORATE_TLS_KEY, value: /credentials/tls.key }
                #TLS - { name: QUORATE_TLS_CA, value: /credentials/ca.crt }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: credentials, mountPath: /credentials }
              resources:
                requests: { cpu: 100m }
                limits: { memory: 512Mi }
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: { drop: [ALL] }
                readOnlyRootFilesystem: true
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
            runAsGroup: 1000
            fsGroup: 1000
            seccompProfile: { type: RuntimeDefault }
          volumes:
            - { name: backups, persistentVolumeClaim: { claimName: quorate-backups } }
            - { name: credentials, secret: { secretName: quorate } }
