# Creates the volume of quorate-0 from a snapshot. Do not start a member with it, but make a backup of it: see
# docs/guides/kubernetes.md#volume-snapshots.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-quorate-0
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 10Gi }
  # Set the name of your VolumeSnapshot.
  dataSource: { apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: quorate-0-snapshot }
