// A load with go-zookeeper that prints every result, while servers are replaced.
//
// Usage: swap hosts parent. Writes numbered nodes until a line arrives on its input. Prints "ready",
// "acknowledged <path>", "error <kind>", "disconnected", "lost" after the loss of the session, "session <id>" twice, and
// "done".
package main

import (
	"bufio"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

func report(event zk.Event) {
	switch event.State {
	case zk.StateDisconnected:
		fmt.Println("disconnected")
	case zk.StateExpired:
		fmt.Println("lost")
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
	conn, _, err := zk.Connect(strings.Split(os.Args[1], ","), 30*time.Second, zk.WithEventCallback(report))
	if err != nil {
		log.Fatal(err)
	}
	parent := os.Args[2]
	if _, err := conn.Create(parent, nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("session %x\nready\n", conn.SessionID())

	end := make(chan struct{})
	go func() {
		bufio.NewScanner(os.Stdin).Scan()
		close(end)
	}()
	for number := 1; ; number++ {
		select {
		case <-end:
			fmt.Printf("session %x\ndone\n", conn.SessionID())
			// The test ends the process, so that the session lives until then.
			select {}
		case <-time.After(5 * time.Millisecond):
		}
		path, err := conn.Create(fmt.Sprintf("%s/%06d", parent, number), nil, 0, zk.WorldACL(zk.PermAll))
		if err == nil {
			fmt.Println("acknowledged", path)
		} else {
			fmt.Println("error", kind(err))
		}
	}
}
