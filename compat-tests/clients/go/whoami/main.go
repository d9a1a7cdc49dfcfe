// Connects twice over TLS, and prints each time who the server takes this client for and whether TLS was resumed.
//
// Usage: whoami host:port AUTHORITY CERTIFICATE KEY
package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"github.com/go-zookeeper/zk"
)

func main() {
	authority, err := os.ReadFile(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	certificate, err := tls.LoadX509KeyPair(os.Args[3], os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authority)
	config := &tls.Config{
		RootCAs:            trusted,
		Certificates:       []tls.Certificate{certificate},
		ServerName:         "localhost",
		ClientSessionCache: tls.NewLRUClientSessionCache(1),
	}
	isResumed := false
	// The library gives a second, which is too short for a Java server's first handshake.
	dial := func(network, address string, _ time.Duration) (net.Conn, error) {
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: time.Minute}, network, address, config)
		if err != nil {
			return nil, err
		}
		isResumed = conn.ConnectionState().DidResume
		return conn, nil
	}
	for attempt := 0; attempt < 2; attempt++ {
		conn, _, err := zk.Connect([]string{os.Args[1]}, 30*time.Second, zk.WithDialer(dial), zk.WithLogger(log.Default()))
		if err != nil {
			log.Fatal(err)
		}
		path, err := conn.Create("/who-", nil, zk.FlagEphemeral|zk.FlagSequence, zk.AuthACL(zk.PermAll))
		if err != nil {
			log.Fatal(err)
		}
		entries, _, err := conn.GetACL(path)
		if err != nil {
			log.Fatal(err)
		}
		for _, entry := range entries {
			fmt.Printf("%s:%s\n", entry.Scheme, entry.ID)
		}
		fmt.Println("resumed", isResumed)
		conn.Close()
	}
}
