options:
  authProvider.1: org.apache.zookeeper.server.auth.SASLAuthenticationProvider
  sessionRequireClientSASLAuth: true
  quorum.auth.enableSasl: true
  quorum.auth.learnerRequireSasl: true
  quorum.auth.serverRequireSasl: true
  quorum.auth.kerberos.servicePrincipal: zkquorum/_HOST
extraEnvVars:
  - name: POD_NAME
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
  - name: JVMFLAGS
    value: >-
      -Djava.security.auth.login.config=/kerberos/jaas.conf
      -Djava.security.krb5.conf=/kerberos/krb5.conf
      -Dpod=$(POD_NAME)
  - name: CLIENT_JVMFLAGS
    value: -Dzookeeper.server.principal=zookeeper/zk
extraVolumes:
  - { name: kerberos, secret: { secretName: kerberos } }
extraVolumeMounts:
  - { name: kerberos, mountPath: /kerberos, readOnly: true }
