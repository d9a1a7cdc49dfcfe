#!/bin/sh
# Makes the chains of this directory: an authority (NAME-ca.pem) and a certificate of it with its key (NAME.pem). Run it in an empty directory.
set -eu
DAYS=36500

key() { # file, kind
    case $2 in
    p*) openssl ecparam -name "$3" -genkey -noout 2>/dev/null | openssl pkcs8 -topk8 -nocrypt -out "$1" ;;
    rsa-pss) openssl genpkey -algorithm RSA-PSS -pkeyopt rsa_keygen_bits:2048 -out "$1" 2>/dev/null ;;
    rsa*) openssl genpkey -algorithm RSA -pkeyopt "rsa_keygen_bits:${2#rsa}" -out "$1" 2>/dev/null ;;
    *) openssl genpkey -algorithm "$2" -out "$1" 2>/dev/null ;;
    esac
}
curve() { case $1 in p256) echo prime256v1 ;; p384) echo secp384r1 ;; p521) echo secp521r1 ;; *) echo - ;; esac; }
chain() { # name, the authority's key, the other key, extensions, options for signing
    name=$1 authority=$2 own=$3 extensions=$4
    shift 4
    key ca.key "$authority" "$(curve "$authority")"
    key own.key "$own" "$(curve "$own")"
    openssl req -x509 -new -key ca.key -days $DAYS -out "$name-ca.pem" -subj "/CN=CA $name" "$@" 2>/dev/null
    openssl req -new -key own.key -subj "/CN=$name" -out own.csr 2>/dev/null
    printf 'subjectAltName=DNS:localhost\n%b\n' "$extensions" > own.ext
    openssl x509 -req -in own.csr -CA "$name-ca.pem" -CAkey ca.key -CAcreateserial -days $DAYS -extfile own.ext -out own.crt "$@" 2>/dev/null
    cat own.key own.crt > "$name.pem"
    rm -- ca.key own.key own.c* own.ext "$name-ca.srl"
}

# Each way to sign: the curves with every hash, short RSA keys, and RSA-PSS with OpenSSL's choice of salt and with others.
for curve in p256 p384 p521; do
    for hash in sha256 sha384 sha512; do chain $curve-$hash $curve p256 "" -$hash; done
done
chain rsa1024-sha256 rsa1024 p256 "" -sha256
chain rsa1024-sha512 rsa1024 p256 "" -sha512
chain rsa2048-sha384 rsa2048 p256 "" -sha384
PSS="-sigopt rsa_padding_mode:pss"
chain pss1024 rsa1024 p256 "" -sha256 $PSS
chain pss2048 rsa2048 p256 "" -sha256 $PSS
chain pss3072 rsa3072 p256 "" -sha512 $PSS
chain pss-digest rsa2048 p256 "" -sha256 $PSS -sigopt rsa_pss_saltlen:-1
chain pss1024-digest rsa1024 p256 "" -sha256 $PSS -sigopt rsa_pss_saltlen:-1
chain pss-20 rsa2048 p256 "" -sha384 $PSS -sigopt rsa_pss_saltlen:20
chain pss-key rsa-pss p256 "" -sha256

# Keys that sign handshakes.
chain own-p521 p256 p521 "" -sha256
chain own-rsa1024 p256 rsa1024 "" -sha256

# What is not supported.
chain sha1 rsa2048 p256 "" -sha1
chain sha224 p256 p256 "" -sha224
chain ed448 ed448 p256 ""

# What a certificate may be used for.
chain use-any p256 p256 "extendedKeyUsage=anyExtendedKeyUsage" -sha256
chain use-client p256 p256 "extendedKeyUsage=clientAuth" -sha256
chain use-server p256 p256 "extendedKeyUsage=serverAuth" -sha256
chain use-mail p256 p256 "extendedKeyUsage=emailProtection" -sha256
chain use-signature p256 p256 "keyUsage=critical,digitalSignature" -sha256
chain use-encipherment p256 rsa2048 "keyUsage=critical,keyEncipherment" -sha256

# An authority between both, with extensions of its own.
between() { # name, its extensions
    key ca.key p256 prime256v1
    key middle.key p256 prime256v1
    key own.key p256 prime256v1
    openssl req -x509 -new -key ca.key -days $DAYS -out "$1-ca.pem" -subj "/CN=CA $1" 2>/dev/null
    sign() { # name, subject, extensions, authority's certificate, authority's key
        openssl req -new -key "$1.key" -subj "$2" -out "$1.csr" 2>/dev/null
        printf '%b\n' "$3" > "$1.ext"
        openssl x509 -req -in "$1.csr" -CA "$4" -CAkey "$5" -CAcreateserial -days $DAYS -extfile "$1.ext" -out "$1.crt" 2>/dev/null
    }
    sign middle "/CN=Middle $1" "basicConstraints=critical,CA:TRUE\n$2" "$1-ca.pem" ca.key
    sign own "/CN=$1" "subjectAltName=DNS:localhost" middle.crt middle.key
    cat own.key own.crt middle.crt > "$1.pem"
    rm -- ca.key own.* middle.* "$1-ca.srl"
}
between middle-default "keyUsage=critical,keyCertSign"
between middle-for-mail "extendedKeyUsage=emailProtection"
between middle-for-servers "extendedKeyUsage=serverAuth"
between middle-without-signing "keyUsage=critical,digitalSignature"

# A self-signed issuer with these extensions. Without any it is of version 1.
issuer() { # name, its extensions
    key ca.key p256 prime256v1
    key own.key p256 prime256v1
    printf '%b\n' "$2" > ca.ext
    openssl req -new -key ca.key -subj "/CN=Issuer $1" | openssl x509 -req -signkey ca.key -days $DAYS ${2:+-extfile ca.ext} -out "$1-ca.pem" 2>/dev/null
    echo subjectAltName=DNS:localhost > own.ext
    openssl req -new -key own.key -subj "/CN=$1" | openssl x509 -req -CA "$1-ca.pem" -CAkey ca.key -set_serial 2 -days $DAYS -extfile own.ext -out own.crt 2>/dev/null
    cat own.key own.crt > "$1.pem"
    rm -- ca.key ca.ext own.*
}
issuer issuer-peer "basicConstraints=critical,CA:FALSE"
issuer issuer-unconstrained "subjectKeyIdentifier=hash"
issuer issuer-without-signing "basicConstraints=critical,CA:TRUE\nkeyUsage=digitalSignature"
issuer issuer-first-version ""
