#!/bin/sh
# Makes the key stores of this directory with keytool 17 and OpenSSL 3. Run it in an empty directory: keys and dates differ in each run.
set -eu
PW=changeit
DAYS=36500

# A CA, and two certificates of it: for servers on loopback and for a client.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days $DAYS -keyout ca.key -out ca.pem -subj "/C=DE/O=Acme/CN=Test CA" 2>/dev/null
leaf() { # name, subject, extensions
    openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$1.key" -out "$1.csr" -subj "$2" 2>/dev/null
    printf '%s\n' "$3" > "$1.ext"
    openssl x509 -req -in "$1.csr" -CA ca.pem -CAkey ca.key -CAcreateserial -days $DAYS -extfile "$1.ext" -out "$1.crt" 2>/dev/null
}
leaf server "/C=DE/O=Acme/CN=server" "subjectAltName=DNS:localhost,IP:127.0.0.1"
leaf client "/C=DE/O=Acme/CN=client" "subjectAltName=DNS:client.example.org"
leaf localhost "/C=DE/O=Acme/CN=localhost" "subjectAltName=DNS:localhost"
cat server.crt ca.pem server.key > server.pem
cat client.key client.crt > client.pem
cat localhost.key localhost.crt > localhost.pem
rm localhost.key localhost.crt

# Certificates that no server can use: of version 1, and of the years 2020 and 2100.
openssl req -new -key client.key -subj "/CN=first" | openssl x509 -req -signkey client.key -days $DAYS -out first.crt 2>/dev/null
cat client.key first.crt > first-version.pem
keytool -genkeypair -alias node -keyalg EC -startdate "2020/01/01 00:00:00" -validity 1 -dname "CN=old" -storetype PKCS12 \
    -keystore expired.p12 -storepass $PW 2>/dev/null
keytool -genkeypair -alias node -keyalg EC -startdate "2100/01/01 00:00:00" -validity 1 -dname "CN=new" -storetype PKCS12 \
    -keystore future.p12 -storepass $PW 2>/dev/null

# Keys in PEM files: PKCS#8 with the old and the new encryptions, and the forms from before PKCS#8.
openssl pkcs8 -topk8 -in client.key -passout pass:$PW > key-pbes2.pem
openssl pkcs8 -topk8 -in client.key -passout pass:$PW -v1 PBE-SHA1-3DES > key-3des.pem
openssl pkcs8 -topk8 -in client.key -passout pass:$PW -v1 PBE-MD5-DES -provider legacy -provider default > key-md5des.pem
openssl ec -in client.key -out key-sec1.pem 2>/dev/null
openssl ec -in client.key -aes256 -passout pass:$PW -out key-traditional.pem 2>/dev/null
openssl genrsa -traditional -out key-pkcs1.pem 2048 2>/dev/null

# A server certificate for the RSA cipher suites of TLS 1.2.
openssl req -new -key key-pkcs1.pem -subj "/C=DE/O=Acme/CN=server" |
    openssl x509 -req -CA ca.pem -CAkey ca.key -days $DAYS -extfile server.ext 2>/dev/null | cat - key-pkcs1.pem > server-rsa.pem

# PKCS12 by OpenSSL: version 3, the form of version 1, without protection, and certificates alone.
p12() { openssl pkcs12 -export -in client.crt -inkey client.key -certfile ca.pem -name client "$@"; }
p12 -passout pass:$PW -out openssl3.p12
p12 -passout pass:$PW -legacy -out openssl1.p12
p12 -passout pass: -keypbe NONE -certpbe NONE -nomac -out plain.p12
p12 -passout pass: -out empty-password.p12
openssl pkcs12 -export -nokeys -in ca.pem -passout pass:$PW -out openssl-nokeys.p12

# Java's tools: what keytool 8 and 11 write is "legacy" to 17.
LEGACY=-J-Dkeystore.pkcs12.legacy
new() { # file, type, algorithm, more
    file=$1 type=$2 algorithm=$3
    shift 3
    keytool -genkeypair "$@" -alias node -keyalg "$algorithm" -validity $DAYS -dname "CN=node, O=Acme, C=DE" \
        -ext san=dns:localhost,ip:127.0.0.1 -storetype "$type" -keystore "$file" -storepass $PW -keypass $PW 2>/dev/null
}
new keytool17.p12 PKCS12 EC
new keytool8.p12 PKCS12 EC $LEGACY
new keytool.jks JKS RSA -keysize 2048
# Several keys in one store: one after the other, and for one purpose each.
entry() { # file, alias, first day, days, more
    file=$1 alias=$2 start=$3 days=$4
    shift 4
    keytool -genkeypair "$@" -alias "$alias" -keyalg EC -startdate "$start 00:00:00" -validity "$days" -dname "CN=$alias" \
        -ext san=dns:localhost -storetype PKCS12 -keystore "$file" -storepass $PW 2>/dev/null
}
entry entries.p12 first 2020/01/01 365
entry entries.p12 third 2100/01/01 365
entry entries.p12 second 2020/12/01 29000
entry purposes.p12 client 2020/01/01 $DAYS -ext eku=clientAuth
entry purposes.p12 server 2020/01/01 $DAYS -ext eku=serverAuth
trust() { # file, type, more
    file=$1 type=$2
    shift 2
    keytool -importcert "$@" -noprompt -alias "Test CA" -file ca.pem -storetype "$type" -keystore "$file" -storepass $PW 2>/dev/null
}
trust trust17.p12 PKCS12
trust trust8.p12 PKCS12 $LEGACY
trust trust.jks JKS
trust trust.jceks JCEKS
rm -f first.crt ./*.csr ./*.ext ./*.srl
