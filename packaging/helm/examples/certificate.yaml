# Requests the Secret zk-tls from cert-manager, for the release zk in the namespace default.
# Name your issuer, apply this file, and set `existingSecret: zk-tls` in `tls.client` and `tls.quorum`.
# Keep the wildcard names, because the members verify each other's host names.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: zk-tls }
spec:
  secretName: zk-tls
  issuerRef: { name: YOUR-ISSUER }
  commonName: zk
  usages: [digital signature, key encipherment, server auth, client auth]
  dnsNames: [zk, zk.default.svc, "*.zk-members", "*.zk-members.default.svc.cluster.local"]
