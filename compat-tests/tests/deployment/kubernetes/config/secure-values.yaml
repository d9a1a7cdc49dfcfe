tls:
  quorum: { enabled: true, existingSecret: zk-tls }
auth:
  client: { enabled: true, existingSecret: zk-passwords, serverUsers: "alice,bob", clientUser: alice }
  quorum: { enabled: true, existingSecret: zk-passwords }
