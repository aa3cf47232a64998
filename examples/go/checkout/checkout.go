// Package checkout sells an order through Holdfast's HTTP API, with the standard library only.
//
// Store each order before its first checkout, and repeat the checkout until it has a verdict. The
// buyer's button, the provider's callback and a job may all run it, even at the same time.
package checkout

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"sync"
	"time"
)

// payWithin is the time that a buyer has to pay. The order holds its units that long, up to the
// tenant's max_lifetime_ms.
const payWithin = 30 * time.Minute

// validKey excludes quotes, because Holdfast ignores a pair of them around a key.
var validKey = regexp.MustCompile(`^[!#-~]{1,128}$`)

// A Line asks for units of one item.
type Line struct {
	Item     string `json:"item"`
	Quantity int64  `json:"quantity"`
	// Region is only for an item that has regions.
	Region string `json:"region,omitempty"`
}

// An Order is one attempt to buy. Every repeat must have the same key, buyer, reference and lines.
type Order struct {
	// Key names the attempt and its payment: up to 128 ASCII characters, without spaces or quotes.
	Key   string
	Buyer string
	// Reference is the shop's own order number, by which the staff finds the order.
	Reference string
	Lines     []Line
	// Paid says that the key has money. Ask the provider before each repeat.
	Paid bool
}

// A Payment is the result of a charge so far.
type Payment int

// The results of a charge. A decline puts the units on sale again.
const (
	Open Payment = iota
	Paid
	Declined
)

// A Provider moves the money. Its calls return an error if their outcome is unknown.
type Provider interface {
	// Charge begins or takes the key's payment, at most once for each key.
	Charge(ctx context.Context, key string) (Payment, error)
	// Refund pays back the money that the key has now, and cancels a payment that is still open.
	// Otherwise it does nothing.
	Refund(ctx context.Context, key string) error
}

// A Verdict is the outcome of a checkout. All but Pending are final.
type Verdict string

const (
	// Pending means that the checkout must be repeated. Refund nothing.
	Pending Verdict = "pending"
	// Sold means that the key has bought, now or earlier.
	Sold Verdict = "sold"
	// Refused means that the key never held units. Its payment is refunded.
	Refused Verdict = "refused"
	// Cancelled means that the order ended unsold. Its payment is refunded.
	Cancelled Verdict = "cancelled"
	// Returned means that the order was sold and has come back. Its return owes the refund.
	Returned Verdict = "returned"
)

// A Result is the state of an order after a checkout.
type Result struct {
	Verdict Verdict
	// OrderID is the id to store after Sold. A late payment can renew an order under a new id.
	OrderID string
	// Reason explains Refused, such as "sold-out". A repeat calls it "key-voided".
	Reason string
}

// A Shop holds the settings of the checkout and its connections. Share one between all goroutines.
type Shop struct {
	// Nodes are the URLs of all nodes, or that of a load balancer.
	Nodes []string
	// Token needs the scope "sell". It also selects the tenant. An open cluster needs none.
	Token string
	// Transport is http.DefaultTransport if nil. Set it to trust the cluster's own authority.
	// Urgent calls use a clone of it, if it is an *http.Transport.
	Transport http.RoundTripper
	Provider  Provider

	cloneOnce sync.Once
	reserve   http.RoundTripper
}

// Checkout takes an order as far as its payment allows. With an error, the verdict is Pending.
func (s *Shop) Checkout(ctx context.Context, order Order) (Result, error) {
	if !validKey.MatchString(order.Key) {
		return Result{Verdict: Pending}, fmt.Errorf("the key %q must match %s", order.Key, validKey)
	}
	held, refusal, err := s.place(ctx, order)
	if err != nil {
		return Result{Verdict: Pending}, err
	}
	if held == nil {
		return s.refund(ctx, order, Result{Verdict: Refused, Reason: refusal})
	}
	switch held.State {
	case "sold":
		return Result{Verdict: Sold, OrderID: held.ID}, nil
	case "returned":
		if held.ReplacedBy != "" {
			// An exchange has passed the units on, and the payment stays.
			return Result{Verdict: Sold, OrderID: held.ID}, nil
		}
		return Result{Verdict: Returned, OrderID: held.ID}, nil
	case "held":
		return s.pay(ctx, order, held.ID)
	case "expired", "released":
		if held.State == "expired" && held.PayInMS > 0 {
			// A payment can still take the units again.
			return Result{Verdict: Pending}, nil
		}
		return s.cancel(ctx, order, held.ID)
	default:
		return Result{Verdict: Pending}, fmt.Errorf("%s has the state %q", order.Key, held.State)
	}
}

// place returns the key's order in any state. If the key has none and never will, it returns the
// reason instead.
func (s *Shop) place(ctx context.Context, order Order) (*hold, string, error) {
	body := map[string]any{
		"buyer":         order.Buyer,
		"lines":         order.Lines,
		"pay_within_ms": payWithin.Milliseconds(),
		"reacquire":     order.Paid,
	}
	if order.Reference != "" {
		body["reference"] = order.Reference
	}
	placed, err := s.post(ctx, "/v1/orders", order.Key, body, placementPriority(order))
	if err != nil {
		return nil, "", err
	}
	if placed.problem() == "" {
		return &placed.hold, "", nil
	}
	if placed.problem() == "hold-expired" && placed.Hold != nil {
		placed.Hold.PayInMS = placed.PayInMS
		if placed.RenewalRefused != nil {
			placed.Hold.PayInMS = 0
		}
		return placed.Hold, "", nil
	}
	if !placed.isRefusal() {
		return nil, "", placed.asError(order.Key)
	}
	held, err := s.void(ctx, order)
	return held, placed.problem(), err
}

func placementPriority(order Order) priority {
	if order.Paid {
		return urgent
	}
	return ordinary
}

// void returns the order that an earlier try has made, or ensures that no try will make one.
func (s *Shop) void(ctx context.Context, order Order) (*hold, error) {
	path := "/v1/receipts/" + url.PathEscape(order.Key) + "/void"
	scope := map[string]any{"order": true, "buyer": order.Buyer}
	receipt, err := s.post(ctx, path, order.Key, scope, urgent)
	if err != nil {
		return nil, err
	}
	if receipt.problem() != "" {
		return nil, receipt.asError(order.Key)
	}
	return receipt.Hold, nil
}

// pay charges the buyer for held units, and then confirms or cancels the order.
func (s *Shop) pay(ctx context.Context, order Order, id string) (Result, error) {
	if !order.Paid {
		payment, err := s.Provider.Charge(ctx, order.Key)
		if err != nil || payment == Open {
			return Result{Verdict: Pending}, err
		}
		if payment == Declined {
			return s.cancel(ctx, order, id)
		}
	}
	// The key of a confirm or a release counts only within its order.
	confirmed, err := s.post(ctx, "/v1/orders/"+id+"/confirm", "confirm", struct{}{}, urgent)
	if err != nil {
		return Result{Verdict: Pending}, err
	}
	if confirmed.problem() != "" && confirmed.problem() != "hold-confirmed" {
		// The next checkout renews the order, or finds that it has ended.
		return Result{Verdict: Pending}, confirmed.asError(order.Key)
	}
	return Result{Verdict: Sold, OrderID: id}, nil
}

// cancel releases an order before it refunds, because an expired order can still be sold.
func (s *Shop) cancel(ctx context.Context, order Order, id string) (Result, error) {
	released, err := s.post(ctx, "/v1/orders/"+id+"/release", "release", struct{}{}, urgent)
	if err != nil {
		return Result{Verdict: Pending}, err
	}
	if released.problem() != "" {
		// Another caller may have sold or renewed the order.
		return Result{Verdict: Pending}, released.asError(order.Key)
	}
	return s.refund(ctx, order, Result{Verdict: Cancelled})
}

// refund pays back a key that can never buy. The verdict counts only once that has succeeded.
func (s *Shop) refund(ctx context.Context, order Order, result Result) (Result, error) {
	if err := s.Provider.Refund(ctx, order.Key); err != nil {
		return Result{Verdict: Pending}, err
	}
	return result, nil
}
