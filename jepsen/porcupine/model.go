// A sequential model of an item with one bucket whose holds do not expire.

package main

import (
	"cmp"
	"maps"

	"github.com/anishathalye/porcupine"
)

type input struct {
	F, Key, Hold, Buyer string
	Quantity, Delta     int
}

type output struct {
	Status                       int
	Error, Receipt               string
	Available, Held, Sold, Total int
	Row                          struct {
		ID, Reference, State string
		Sold                 int
	}
}

// dependsOnState is false for responses that any state allows, such as an unavailable node's.
func (out *output) dependsOnState() bool {
	if out.Error == "item-paused" || out.Error == "item-closed" {
		return false // The model has no pause or close.
	}
	return out.Status != 0 && out.Status != 408 && out.Status < 500 && out.Receipt != "in_flight"
}

// entry is the effect of one key: a hold, a void or an adjustment.
type entry struct {
	state, buyer          string
	quantity, sold, delta int
}

type state struct {
	keys map[string]entry
	// ended is set after the last response. Unanswered requests without effect are ordered there
	// and nowhere else, which spares the search their many equivalent positions.
	ended bool
}

type stock struct{ available, held, sold, total, ofBuyer int }

// refusals maps a hold's state to the refusal of an operation that needs another state.
var refusals = map[string]string{
	"":         "not-found",
	"voided":   "key-voided",
	"held":     "hold-not-sold",
	"sold":     "hold-confirmed",
	"released": "hold-released",
	"returned": "hold-released",
}

func model(it item) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return state{keys: map[string]entry{}} },
		Equal: func(a, b any) bool {
			x, y := a.(state), b.(state)
			return x.ended == y.ended && maps.Equal(x.keys, y.keys)
		},
		Step: func(before, request, response any) (bool, any) {
			s, in, out := before.(state), request.(input), response.(*output)
			if s.ended || in.F == "end" {
				return true, state{ended: true}
			}
			figures := s.stock(it.Total, in.Buyer)
			next, refusal := apply(s.keys[in.Key], in, figures, it.Limit)
			changed := next != s.keys[in.Key]
			legal := changed
			if out != nil {
				legal = matches(in, out, next, refusal, figures)
			}
			if legal && changed {
				s.keys = maps.Clone(s.keys)
				s.keys[in.Key] = next
			}
			return legal, s
		},
	}
}

func (s state) stock(total int, buyer string) stock {
	sum := stock{total: total}
	for _, e := range s.keys {
		held := 0
		if e.state == "held" {
			held = e.quantity
		}
		sum.held += held
		sum.sold += e.sold
		sum.total += e.delta
		if e.buyer == buyer {
			sum.ofBuyer += held + e.sold
		}
	}
	sum.available = sum.total - sum.held - sum.sold
	return sum
}

// apply returns the key's entry after a request, and the refusal if there is one.
func apply(e entry, in input, figures stock, limit int) (entry, string) {
	if in.F == "place" && e.quantity != 0 && e.quantity != in.Quantity {
		return e, "idempotency-key-reused"
	}
	switch in.F + " " + cmp.Or(e.state, "new") {
	case "place new":
		switch {
		case limit != 0 && figures.ofBuyer+in.Quantity > limit:
			return e, "buyer-limit"
		case figures.available == 0:
			return e, "sold-out"
		case figures.available < in.Quantity:
			return e, "insufficient-stock"
		}
		e = entry{state: "held", buyer: in.Buyer, quantity: in.Quantity}
	case "confirm held":
		e.state, e.sold = "sold", cmp.Or(in.Quantity, e.quantity)
	case "confirm sold":
		if cmp.Or(in.Quantity, e.sold) != e.sold {
			return e, "validation"
		}
	case "release held", "release released":
		e.state = "released"
	case "return sold", "return returned":
		e.state, e.sold = "returned", 0
	case "void new":
		e.state = "voided"
	case "adjust new":
		if figures.available+in.Delta < 0 {
			return e, "stock-committed"
		}
		e = entry{state: "adjusted", delta: in.Delta}
	case "place held", "extend held":
	default:
		switch in.F {
		case "place", "extend", "confirm", "release", "return":
			return e, refusals[e.state]
		}
	}
	return e, ""
}

// matches reports whether a response agrees with the model's result.
func matches(in input, out *output, e entry, refusal string, figures stock) bool {
	switch {
	case out.Error == "extend-budget-spent":
		return refusal == ""
	case out.Error != "" || refusal != "":
		return out.Error == refusal
	case in.F == "stock" || in.F == "audit":
		return figures == stock{out.Available, out.Held, out.Sold, out.Total, figures.ofBuyer}
	case out.Receipt == "voided":
		return e.state == "voided"
	default:
		return in.F == "adjust" || (out.Row.State == e.state && out.Row.Sold == e.sold)
	}
}
