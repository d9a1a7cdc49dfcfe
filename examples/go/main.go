// Lock takes a lock in ZooKeeper, and holds it until Enter is pressed or the input ends.
//
//	lock HOST:PORT[,HOST:PORT...] PATH
//
// Each contender creates an ephemeral, numbered znode below PATH. The lowest number holds the lock.
// Everybody else watches the znode just before their own, so a release wakes only one of them.
package main

/*
#cgo pkg-config: libzookeeper_mt
#include <stdlib.h>
#include <zookeeper.h>

extern void watcher(zhandle_t *, int, int, char *, void *);
*/
import "C"

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"time"
	"unsafe"
)

const (
	timeout = 10 * time.Second
	prefix  = "lock-"
)

// woken gets a value when the session has begun, and when a watch fires.
var woken = make(chan struct{}, 1)

// watcher runs on a thread of the library, which it must not block.
//
//export watcher
func watcher(client *C.zhandle_t, kind, state C.int, path *C.char, context unsafe.Pointer) {
	if kind == C.ZOO_SESSION_EVENT && state != C.ZOO_CONNECTED_STATE {
		// The session may expire without our hearing of it, and then somebody else gets the lock.
		// So the work has to stop now. The server removes our znode when the session ends.
		fmt.Fprintln(os.Stderr, "the connection is lost")
		os.Exit(1)
	}
	select {
	case woken <- struct{}{}:
	default:
	}
}

// zooError is a return code of the library.
type zooError C.int

func (code zooError) Error() string { return C.GoString(C.zerror(C.int(code))) }

// call runs a function of the library with a path as a C string.
func call(path string, function func(path *C.char) C.int) error {
	text := C.CString(path)
	defer C.free(unsafe.Pointer(text))
	if code := function(text); code != C.ZOK {
		return zooError(code)
	}
	return nil
}

// create makes an empty znode, and returns its path with the number that the server has appended.
func create(client *C.zhandle_t, path string, mode C.int) (string, error) {
	created := make([]C.char, len(path)+16)
	err := call(path, func(path *C.char) C.int {
		acl := &C.ZOO_OPEN_ACL_UNSAFE
		return C.zoo_create(client, path, nil, -1, acl, mode, &created[0], C.int(len(created)))
	})
	return C.GoString(&created[0]), err
}

// findPredecessor returns the path of the contender just before own, or "" if there is none.
func findPredecessor(client *C.zhandle_t, lock, own string) (string, error) {
	var children C.struct_String_vector
	err := call(lock, func(path *C.char) C.int {
		return C.zoo_get_children(client, path, 0, &children)
	})
	if err != nil {
		return "", err
	}
	defer C.deallocate_String_vector(&children)
	before, isListed := "", false
	for _, name := range unsafe.Slice(children.data, children.count) {
		path := lock + "/" + C.GoString(name)
		isListed = isListed || path == own
		// The numbers have ten digits, so the names sort as they do.
		if strings.HasPrefix(path, lock+"/"+prefix) && before < path && path < own {
			before = path
		}
	}
	if !isListed {
		return "", zooError(C.ZNONODE)
	}
	return before, nil
}

// acquire waits for the lock, and returns the path of our znode.
func acquire(client *C.zhandle_t, lock string) (string, error) {
	_, err := create(client, lock, C.ZOO_PERSISTENT)
	if err != nil && err != zooError(C.ZNODEEXISTS) {
		return "", err
	}
	own, err := create(client, lock+"/"+prefix, C.ZOO_EPHEMERAL_SEQUENTIAL)
	if err != nil {
		return "", err
	}
	// A predecessor may leave without having held the lock, so look again after each event.
	for {
		before, err := findPredecessor(client, lock, own)
		if err != nil || before == "" {
			return own, err
		}
		// Unlike zoo_exists, this leaves no watch behind if the znode has gone meanwhile.
		err = call(before, func(path *C.char) C.int {
			data, length := C.char(0), C.int(1)
			return C.zoo_get(client, path, 1, &data, &length, nil)
		})
		if err == nil {
			fmt.Println("waiting for", before)
			<-woken
		} else if err != zooError(C.ZNONODE) {
			return "", err
		}
	}
}

func run(servers, lock string) error {
	C.zoo_set_debug_level(C.ZOO_LOG_LEVEL_ERROR)
	hosts := C.CString(servers)
	defer C.free(unsafe.Pointer(hosts))
	timeoutMs := C.int(timeout.Milliseconds())
	client, err := C.zookeeper_init(hosts, C.watcher_fn(C.watcher), timeoutMs, nil, nil, 0)
	if client == nil {
		return fmt.Errorf("%s: %w", servers, err)
	}
	// The end of the session deletes our znode, which releases the lock.
	defer C.zookeeper_close(client)
	select {
	case <-woken:
	case <-time.After(timeout):
		return fmt.Errorf("%s: no server answers", servers)
	}

	own, err := acquire(client, lock)
	if err != nil {
		return fmt.Errorf("%s: %w", lock, err)
	}
	fmt.Println("holding", own)
	bufio.NewScanner(os.Stdin).Scan()
	return nil
}

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: lock HOST:PORT[,HOST:PORT...] PATH")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
