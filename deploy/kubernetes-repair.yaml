# A pod with the data of quorate-0, for "quorate backup --data". No member may run at the same time.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-repair
spec:
  containers:
    - name: quorate
      image: quorate:0.5.0
      # The first process of a container ignores SIGTERM unless it has a handler.
      command: [sh, -c, "trap exit TERM; sleep infinity & wait"]
      volumeMounts: [{ name: data, mountPath: /data }, { name: tmp, mountPath: /tmp }]
      resources:
        limits: { memory: 2Gi }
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
    - { name: data, persistentVolumeClaim: { claimName: data-quorate-0 } }
    - { name: tmp, emptyDir: {} }
