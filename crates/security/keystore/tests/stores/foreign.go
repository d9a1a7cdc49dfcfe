// Writes stores with the two libraries that cert-manager uses. See make-foreign.sh.
package main

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	pkcs12 "software.sslmate.com/src/go-pkcs12"
)

const password = "changeit"

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func der(file string) []byte {
	block, _ := pem.Decode(must(os.ReadFile(file)))
	return block.Bytes
}

func main() {
	key := must(x509.ParsePKCS8PrivateKey(der("client.key")))
	leaf := must(x509.ParseCertificate(der("client.crt")))
	authorities := []*x509.Certificate{must(x509.ParseCertificate(der("ca.pem")))}
	for name, encoder := range map[string]*pkcs12.Encoder{
		"rc2": pkcs12.LegacyRC2, "modern": pkcs12.Modern2023, "pbmac1": pkcs12.Modern2026,
	} {
		store := must(encoder.Encode(key, leaf, authorities, password))
		check(os.WriteFile("go-"+name+".p12", store, 0o644))
	}
	trust := must(pkcs12.Passwordless.EncodeTrustStore(authorities, ""))
	check(os.WriteFile("go-trust.p12", trust, 0o644))

	store := keystore.New()
	chain := []keystore.Certificate{{Type: "X509", Content: leaf.Raw}, {Type: "X509", Content: der("ca.pem")}}
	own := keystore.PrivateKeyEntry{CreationTime: time.Now(), PrivateKey: der("client.key"), CertificateChain: chain}
	check(store.SetPrivateKeyEntry("certificate", own, []byte(password)))
	check(store.SetTrustedCertificateEntry("ca", keystore.TrustedCertificateEntry{CreationTime: time.Now(), Certificate: chain[1]}))
	check(store.Store(must(os.Create("go.jks")), []byte(password)))
}
