"$OXKEEPER" certs
mv certs/member-localhost.pem member.pem
mv certs/ca.pem certs/client-client.pem .
openssl pkey -in member.pem >key.pem
openssl x509 -in member.pem >certificate.pem

cp ca.pem ca.crt
cp member.pem pem.p12
sed 's/^/  /' member.pem >indented.pem
cat ca.pem member.pem >ca-first.pem
openssl pkey -in key.pem -traditional | cat - certificate.pem >sec1.pem
sed 's/PRIVATE KEY/EC PRIVATE KEY/' member.pem >relabelled.pem
openssl pkcs8 -topk8 -in key.pem -passout pass:secret -v1 PBE-SHA1-3DES | cat - certificate.pem >pbes1.pem
openssl pkcs8 -topk8 -in key.pem -passout pass:secret -v2 aes-256-cbc | cat - certificate.pem >pbes2.pem
openssl genpkey -algorithm ed25519 >ed25519.key
openssl req -x509 -key ed25519.key -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 \
  -addext basicConstraints=CA:FALSE -CA ca.pem -CAkey certs/ca.key | cat ed25519.key - >ed25519.pem

openssl pkcs12 -export -in member.pem -passout pass:secret -out member.p12
openssl pkcs12 -export -in member.pem -passout "pass:$(printf 'geheim\303\244')" -out umlaut.p12
cp member.p12 member.pfx
cp member.p12 p12.jks
printf 'secret\n' >password
printf 'secret\r\n' >password-crlf

module=org.apache.zookeeper.server.auth.DigestLoginModule
echo "Server { $module required user_app=\"secret\"; };" >server.jaas
echo "Client { $module required username=\"app\" password=\"secret\"; };" >client.jaas
printf '/*\n# users\n*/\n' | cat - server.jaas >block.jaas
echo '# the users' | cat - server.jaas >hash.jaas
printf '\357\273\277' | cat - server.jaas >bom.jaas
