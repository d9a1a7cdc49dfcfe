apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: zk-backups }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 1Gi } }
