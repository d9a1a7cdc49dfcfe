// The sequential specification of one register: a znode whose sequential children form a queue.

package main

import "github.com/anishathalye/porcupine"

const (
	anyVersion = -1
	noNode     = -101
	badVersion = -103
)

// event is one request with its reply, as compat-tests/src/checkers/consistency/porcupine.rs encodes it.
type event struct {
	Call, Return int64 // nanoseconds
	Ops          []op  // none for a read, several for a multi
	Value        int64 // the data that was written or read
	Unknown      bool  // the write took effect between Call and Return, or never
	Reply        reply
	Text         string // describes the event in reports
}

type op struct {
	Type     string
	Version  int // the condition of a setData
	Sequence int // the child to delete
}

// reply has zeros in the fields that the request does not return.
type reply struct {
	Error    int
	Stat     stat
	Sequence int
}

type stat struct{ Version, Cversion, NumChildren int }

// register has the children head to tail-1. There are no gaps, because a client deletes a child
// only after it has seen that all older ones are gone.
type register struct {
	value               int64
	version, head, tail int
}

func (r register) stat() stat {
	return stat{Version: r.version, Cversion: r.tail + r.head, NumChildren: r.tail - r.head}
}

// write applies all operations of a request, or none if one fails.
func (r register) write(e *event) (register, reply) {
	next, result := r, reply{}
	for _, op := range e.Ops {
		switch op.Type {
		case "setData":
			if op.Version != anyVersion && op.Version != next.version {
				return r, reply{Error: badVersion}
			}
			next.value = e.Value
			next.version++
			result.Stat = next.stat()
		case "create":
			result.Sequence = next.tail
			next.tail++
		case "delete":
			if op.Sequence != next.head || next.head == next.tail {
				return r, reply{Error: noNode}
			}
			next.head++
		default:
			panic("unknown operation " + op.Type)
		}
	}
	return next, result
}

// step returns the possible states after an event: none if its reply is impossible in this state.
func step(state, input, _ any) []any {
	r, e := state.(register), input.(*event)
	if len(e.Ops) == 0 {
		if e.Value == r.value && e.Reply.Stat == r.stat() {
			return []any{r}
		}
		return nil
	}
	next, expected := r.write(e)
	if e.Unknown {
		return []any{r, next}
	}
	if e.Reply == expected {
		return []any{next}
	}
	return nil
}

var model = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{register{}} },
	Step: step,
}).ToModel()
