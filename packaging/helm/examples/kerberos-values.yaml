# Values that make clients authenticate with Kerberos. Replace VERSION, and pass this file with `-f`.
#
# First put krb5.conf, the keytab and jaas.conf into a Secret named kerberos. For the JAAS file, see
# docs/operate/authentication.md. Leave `auth` disabled. The root file system stays read-only.
#
# Here, all servers share the principal zookeeper/zk. For one per pod, write ${pod} in the JAAS file.
# The tools in a pod use that file's Client section.
image: { tag: VERSION-kerberos }
options:
  authProvider.1: org.apache.zookeeper.server.auth.SASLAuthenticationProvider
  sessionRequireClientSASLAuth: true
extraEnvVars:
  - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
  - name: JVMFLAGS
    value: -Djava.security.auth.login.config=/kerberos/jaas.conf -Djava.security.krb5.conf=/kerberos/krb5.conf -Dpod=$(POD_NAME)
  - { name: CLIENT_JVMFLAGS, value: -Dzookeeper.server.principal=zookeeper/zk }
extraVolumes: [{ name: kerberos, secret: { secretName: kerberos } }]
extraVolumeMounts: [{ name: kerberos, mountPath: /kerberos, readOnly: true }]
