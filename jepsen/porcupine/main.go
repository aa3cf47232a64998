// Command porcupine checks the output of `holdfast-jepsen export --porcupine`, read from stdin.
//
// Exit codes: 0 linearizable, 1 illegal, 2 bad input, 3 undecided. See
// docs/internals/outside-checkers.md.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// item is one line of the export.
type item struct {
	Item         string
	Total, Limit int
	Ops          []struct {
		Call, Return int64
		Input        input
		Output       *output
	}
}

// operations prepares an item's history for the model.
func (it item) operations() []porcupine.Operation {
	// The model names a hold by its placing key, which the suite sends as the hold's reference.
	keys := map[string]string{}
	var last int64
	for _, op := range it.Ops {
		if op.Output != nil {
			keys[op.Output.Row.ID] = op.Output.Row.Reference
			last = max(last, op.Return)
		}
	}
	ops := []porcupine.Operation{
		{Input: input{F: "end"}, Output: (*output)(nil), Call: last + 1, Return: last + 1},
	}
	for _, op := range it.Ops {
		if op.Input.Hold != "" {
			op.Input.Key = keys[op.Input.Hold]
		}
		if op.Output == nil || op.Output.dependsOnState() {
			ops = append(ops, porcupine.Operation{
				Input: op.Input, Output: op.Output, Call: op.Call, Return: op.Return,
			})
		}
	}
	return ops
}

func main() {
	timeout := flag.Duration("timeout", 10*time.Second, "search time per item")
	flag.Parse()
	counts := map[porcupine.CheckResult]int{}
	for decoder := json.NewDecoder(os.Stdin); ; {
		var it item
		err := decoder.Decode(&it)
		if err == io.EOF && len(counts) > 0 {
			break
		}
		if err != nil || it.Ops == nil {
			fmt.Fprintln(os.Stderr, "stdin must be a complete `holdfast-jepsen export --porcupine`")
			os.Exit(2)
		}
		result := porcupine.CheckOperationsTimeout(model(it), it.operations(), *timeout)
		counts[result]++
		if result != porcupine.Ok {
			fmt.Printf("%q: %s\n", it.Item, result)
		}
	}
	fmt.Printf("%d linearizable, %d illegal, %d undecided\n",
		counts[porcupine.Ok], counts[porcupine.Illegal], counts[porcupine.Unknown])
	if counts[porcupine.Illegal] > 0 {
		os.Exit(1)
	}
	if counts[porcupine.Unknown] > 0 {
		os.Exit(3)
	}
}
