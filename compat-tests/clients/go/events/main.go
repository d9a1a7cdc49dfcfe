// A load that prints every result and every change of its connection.
//
// Usage: events hosts parent [CA,CERTIFICATE,KEY]. Writes numbered nodes until a line arrives on its input. Prints
// "ready", "acknowledged <path>", "error <kind>", "disconnected", "lost" after the loss of the session, "session <id>"
// twice, and "done". Each node is watched before it is created, and must cause an event.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

func tlsDialer(files []string) zk.Dialer {
	authority, err := os.ReadFile(files[0])
	if err != nil {
		log.Fatal(err)
	}
	certificate, err := tls.LoadX509KeyPair(files[1], files[2])
	if err != nil {
		log.Fatal(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{certificate}}
	config.RootCAs.AppendCertsFromPEM(authority)

	return func(network, address string, _ time.Duration) (net.Conn, error) {
		return tls.DialWithDialer(&net.Dialer{Timeout: time.Minute}, network, address, config)
	}
}

func connect(hosts string, dial zk.Dialer) *zk.Conn {
	report := func(event zk.Event) {
		if event.Type == zk.EventSession && event.State == zk.StateDisconnected {
			fmt.Println("disconnected")
		} else if event.State == zk.StateExpired {
			fmt.Println("lost")
		}
	}
	conn, _, err := zk.Connect(strings.Split(hosts, ","), 30*time.Second, zk.WithDialer(dial), zk.WithEventCallback(report))
	if err != nil {
		log.Fatal(err)
	}
	return conn
}

func createWatched(conn *zk.Conn, path string) error {
	_, _, events, err := conn.ExistsW(path)
	if err != nil {
		return err
	}
	time.Sleep(5 * time.Millisecond)
	if _, err := conn.Create(path, nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		return err
	}
	fmt.Println("acknowledged", path)

	select {
	case event := <-events:
		return event.Err
	case <-time.After(20 * time.Second):
		return fmt.Errorf("WatchLost")
	}
}

// The library has no single error for a lost connection.
func kind(err error) string {
	var network net.Error
	if errors.Is(err, zk.ErrConnectionClosed) || errors.Is(err, zk.ErrNoServer) || errors.As(err, &network) {
		return "ConnectionLoss"
	}
	return err.Error()
}

func main() {
	dial := zk.Dialer(net.DialTimeout)
	if len(os.Args) > 3 {
		dial = tlsDialer(strings.Split(os.Args[3], ","))
	}
	conn := connect(os.Args[1], dial)
	parent := os.Args[2]
	if _, err := conn.Create(parent, nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("session %x\nready\n", conn.SessionID())

	input := make(chan bool, 1)
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1))
		input <- true
	}()
	for number := 1; len(input) == 0; number++ {
		if err := createWatched(conn, fmt.Sprintf("%s/%06d", parent, number)); err != nil {
			fmt.Println("error", kind(err))
		}
	}
	fmt.Printf("session %x\ndone\n", conn.SessionID())
	// The test ends the process, so that the session lives until then.
	time.Sleep(time.Hour)
}
