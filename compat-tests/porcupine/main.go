// Checks with Porcupine that the history of one register is linearizable.
//
// Standard input is a JSON array of events (model.go), sorted by call time. The exit code is 0 for
// a linearizable history, 1 for a violation, which is printed, and 2 for invalid input.
//
// The search has no timeout, so the verdict does not depend on the machine's speed. The load keeps
// it small: each client has at most one write and one read open at a time.
package main

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/anishathalye/porcupine"
)

// The number of events printed on each side of a violation.
const contextEvents = 8

func main() {
	var events []*event
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&events); err != nil {
		fmt.Fprintln(os.Stderr, "invalid history:", err)
		os.Exit(2)
	}
	history := make([]porcupine.Operation, len(events))
	for i, e := range events {
		history[i] = porcupine.Operation{Input: e, Call: e.Call, Return: e.Return}
	}
	if !porcupine.CheckOperations(model, history) {
		explain(events, history)
		os.Exit(1)
	}
}

// explain prints where the longest valid order ends. It searches again, because tracking partial
// orders is too slow for the histories that pass.
func explain(events []*event, history []porcupine.Operation) {
	_, info := porcupine.CheckOperationsVerbose(model, history, 0)
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	fmt.Printf("the longest valid order has %d of %d requests\n", len(longest), len(events))
	isOrdered := make([]bool, len(events))
	for position, i := range longest {
		isOrdered[i] = true
		if position >= len(longest)-contextEvents {
			fmt.Println("  ordered:", events[i].Text)
		}
	}
	for i, shown := 0, 0; i < len(events) && shown < contextEvents; i++ {
		if !isOrdered[i] {
			fmt.Println("  remaining:", events[i].Text)
			shown++
		}
	}
}
