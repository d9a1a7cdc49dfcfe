#!/bin/sh
# Makes the first tokens of two clients, with tickets for decades, and the keytab that opens them. Run it in an empty directory, with MIT's KDC
# installed. Each token is good for the five minutes after it was made.
set -eu
PLACE=$PWD/kdc
mkdir "$PLACE"
PORT=$(python3 -c "import socket; s = socket.socket(); s.bind(('127.0.0.1', 0)); print(s.getsockname()[1])")
cat > "$PLACE/krb5.conf" <<END
[libdefaults]
 default_realm=TEST.LOCAL
 dns_lookup_kdc=false
 udp_preference_limit=1
[realms]
 TEST.LOCAL = {
  kdc=127.0.0.1:$PORT
 }
END
cat > "$PLACE/kdc.conf" <<END
[kdcdefaults]
 kdc_listen=127.0.0.1:$PORT
 kdc_tcp_listen=127.0.0.1:$PORT
[realms]
 TEST.LOCAL = {
  database_name=$PLACE/db
  key_stash_file=$PLACE/stash
  max_life=20000d
 }
END
export KRB5_CONFIG="$PLACE/krb5.conf" KRB5_KDC_PROFILE="$PLACE/kdc.conf" KRB5CCNAME="FILE:$PLACE/tickets" PATH="$PATH:/usr/sbin"
kdb5_util create -s -r TEST.LOCAL -P master
ask() { kadmin.local -q "$1"; }
ask 'modprinc -maxlife "20000 days" krbtgt/TEST.LOCAL'
ask 'addprinc -randkey -maxlife "20000 days" zookeeper/localhost'
ask 'addprinc -pw secret -maxlife "20000 days" alice'
ask "ktadd -e aes256-cts-hmac-sha1-96:normal -k zookeeper.keytab zookeeper/localhost"
krb5kdc -n &
KDC=$!
trap 'kill $KDC; rm -r "$PLACE"' EXIT
sleep 1
echo secret | kinit -l 20000d alice
python3 - <<'END'
import ctypes

class Bytes(ctypes.Structure):
    _fields_ = [("length", ctypes.c_size_t), ("value", ctypes.c_char_p)]

class Oid(ctypes.Structure):
    _fields_ = [("length", ctypes.c_uint32), ("elements", ctypes.c_char_p)]

class Token(ctypes.Structure):
    _fields_ = [("length", ctypes.c_size_t), ("value", ctypes.c_void_p)]

library = ctypes.CDLL("libgssapi_krb5.so.2")
kerberos = bytes.fromhex("2a864886f712010202")
principal = b"zookeeper/localhost@TEST.LOCAL"
minor, name = ctypes.c_uint32(), ctypes.c_void_p()
own = Oid(10, kerberos + b"\x01")
library.gss_import_name(ctypes.byref(minor), ctypes.byref(Bytes(len(principal), principal)), ctypes.byref(own), ctypes.byref(name))
# 2: the server must prove itself, too.
for file, flags in (("plain", 0), ("mutual", 2)):
    context, token = ctypes.c_void_p(), Token()
    library.gss_init_sec_context(ctypes.byref(minor), None, ctypes.byref(context), name, ctypes.byref(Oid(9, kerberos)), flags, 0, None,
                                 None, None, ctypes.byref(token), None, None)
    open(file, "wb").write(ctypes.string_at(token.value, token.length))
END
