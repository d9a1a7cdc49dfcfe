#!/bin/sh
# Makes stores of other producers from the key and certificates of make.sh. Run it in this directory,
# with Go, and with the path of Bouncy Castle's bcprov jar as its argument.
set -eu
PW=changeit
WORK=$(mktemp -d)
cp foreign.go "$WORK"
(cd "$WORK" && go mod init foreign && go mod tidy && go build -o foreign .)
"$WORK/foreign"
rm -r "$WORK"

convert() { # file, type, more
    file=$1 type=$2
    shift 2
    rm -f "$file"
    keytool -importkeystore -srckeystore go.jks -srcstorepass $PW -destkeystore "$file" \
        -deststoretype "$type" -deststorepass $PW "$@" 2>/dev/null
}
PROVIDER=org.bouncycastle.jce.provider.BouncyCastleProvider
convert keytool.jceks JCEKS
convert bc.bcfks BCFKS -providerpath "$1" -providerclass $PROVIDER
convert bc.p12 PKCS12 -providerpath "$1" -providerclass $PROVIDER -destprovidername BC
