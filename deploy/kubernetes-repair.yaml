# A pod with the data of quorate-0, for "quorate recover" and "quorate restore". No member may run at the same time.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-repair
spec:
  containers:
    - name: quorate
      image: quorate:0.3.0
      command: [sleep, infinity]
      volumeMounts: [{ name: data, mountPath: /data }]
  securityContext: { runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 }
  volumes: [{ name: data, persistentVolumeClaim: { claimName: data-quorate-0 } }]
