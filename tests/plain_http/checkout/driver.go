// Runs one checkout of examples/go. See `go_checkout` in test_checkouts.py for the protocol.
package main

import (
	"context"
	"encoding/json"
	"os"

	"shop/checkout"
)

type provider struct {
	// charge is the result of every charge: paid, declined, or open if nil.
	charge *bool
	calls  []string
}

func (p *provider) Charge(context.Context, string) (checkout.Payment, error) {
	p.calls = append(p.calls, "charge")
	if p.charge == nil {
		return checkout.Open, nil
	}
	if *p.charge {
		return checkout.Paid, nil
	}
	return checkout.Declined, nil
}

func (p *provider) Refund(context.Context, string) error {
	p.calls = append(p.calls, "refund")
	return nil
}

func main() {
	var job struct {
		checkout.Order
		Nodes  []string
		Charge *bool
	}
	if err := json.NewDecoder(os.Stdin).Decode(&job); err != nil {
		panic(err)
	}
	payments := provider{charge: job.Charge, calls: []string{}}
	shop := checkout.Shop{Nodes: job.Nodes, Provider: &payments}
	result, err := shop.Checkout(context.Background(), job.Order)
	reply := map[string]any{"verdict": result.Verdict, "calls": payments.calls, "error": ""}
	if err != nil {
		reply["error"] = err.Error()
	}
	if err := json.NewEncoder(os.Stdout).Encode(reply); err != nil {
		panic(err)
	}
}
