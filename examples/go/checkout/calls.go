package checkout

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"net/http"
	"strings"
	"time"
)

const (
	// patience limits all tries of one call. It outlasts the election of a new leader.
	patience = 20 * time.Second
	// tryTimeout limits one try. A node answers within two seconds.
	tryTimeout = 3 * time.Second
	// The pause between two tries is random, so that callers do not return together.
	pauseMin = 50 * time.Millisecond
	pauseMax = 500 * time.Millisecond
	// answerBytesMax is far above the size of the largest order.
	answerBytesMax = 8 << 20
	// reserveMax is the number of idle connections to each node that are kept for urgent calls.
	reserveMax = 4
)

// A priority says whether a call continues a purchase, or may begin one.
type priority int

const (
	ordinary priority = iota
	urgent
)

// ErrUnanswered means that a request may still take effect.
var ErrUnanswered = errors.New("no answer from Holdfast")

// A hold has the members of an order that the checkout reads.
type hold struct {
	ID          string `json:"id"`
	State       string `json:"state"`
	ReplacedBy  string `json:"replaced_by"`
	PayInMS     int64  `json:"pay_in_ms"`
	ExtendsLeft *int64 `json:"extends_left"`
}

// An answer is an order, a receipt or a problem.
type answer struct {
	hold
	Hold           *hold           `json:"hold"`
	Type           string          `json:"type"`
	Status         int             `json:"status"`
	Reason         string          `json:"reason"`
	Detail         string          `json:"detail"`
	RetrySameKey   *bool           `json:"retry_same_key"`
	RenewalRefused json.RawMessage `json:"renewal_refused"`
}

// problem returns the kind of a problem, such as "sold-out". It is empty after a success.
func (a *answer) problem() string {
	return strings.TrimPrefix(a.Type, "/problems/")
}

// isRefusal returns whether a problem is about the order, and not about the caller or the cluster.
func (a *answer) isRefusal() bool {
	if a.Reason == "schema-version" {
		return false
	}
	isWrongOrder := a.problem() == "not-found" || a.problem() == "validation"
	return isWrongOrder || a.Status == http.StatusConflict || a.Status == http.StatusGone
}

func (a *answer) asError(key string) error {
	return fmt.Errorf("%s: %d %s: %s", key, a.Status, a.problem(), a.Detail)
}

// isFromHoldfast tells a node's answer from a gateway's. A gateway may have passed the request on.
func (a *answer) isFromHoldfast(path string, status int) bool {
	if status >= http.StatusMultipleChoices {
		isProblem := strings.HasPrefix(a.Type, "/problems/") && a.Status == status
		return isProblem && a.RetrySameKey != nil && a.Reason != "unknown-path"
	}
	if strings.HasSuffix(path, "/void") {
		return a.State == "voided" || (a.State == "committed" && a.Hold != nil)
	}
	return a.ExtendsLeft != nil
}

// post repeats a request on one node after another, until a node decides it.
func (s *Shop) post(ctx context.Context, path, key string, body any, rank priority) (*answer, error) {
	if len(s.Nodes) == 0 {
		return nil, errors.New("the shop has no nodes")
	}
	encoded, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, patience)
	defer stop()
	for turn := rand.Intn(len(s.Nodes)); ; turn++ {
		node := strings.TrimSuffix(s.Nodes[turn%len(s.Nodes)], "/")
		status, text, err := s.try(ctx, node+path, key, encoded, rank)
		if err == nil {
			var decided answer
			if json.Unmarshal(text, &decided) != nil || !decided.isFromHoldfast(path, status) {
				return nil, fmt.Errorf("%s: %w: this %d is not from Holdfast's API", key, ErrUnanswered, status)
			}
			return &decided, nil
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%s: %w: %v", key, ErrUnanswered, err)
		case <-time.After(pauseMin + time.Duration(rand.Int63n(int64(pauseMax-pauseMin)))):
		}
	}
}

// try sends a request once. It returns an error for every outcome that calls for another try.
func (s *Shop) try(ctx context.Context, target, key string, body []byte, rank priority) (int, []byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, target, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Idempotency-Key", key)
	if rank == urgent {
		// A balancer exempts the request from its limit on new placements.
		request.Header.Set("Holdfast-Urgent", "true")
	}
	if s.Token != "" {
		request.Header.Set("Authorization", "Bearer "+s.Token)
	}
	// A redirect can only come from a gateway, and would turn the POST into a GET.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client := http.Client{Transport: s.transport(rank), Timeout: tryTimeout, CheckRedirect: stay}
	response, err := client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, answerBytesMax))
	if err != nil {
		return 0, nil, err
	}
	status := response.StatusCode
	if status >= 500 || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests {
		return 0, nil, fmt.Errorf("%s: %.300s", response.Status, text)
	}
	return status, text, nil
}

// transport gives urgent calls a pool of their own. An overloaded node closes the connection of
// each placement that it sheds, and accepts few new ones.
func (s *Shop) transport(rank priority) http.RoundTripper {
	if rank == ordinary {
		return s.Transport
	}
	s.cloneOnce.Do(func() {
		s.reserve = cmp.Or(s.Transport, http.DefaultTransport)
		if shared, ok := s.reserve.(*http.Transport); ok {
			own := shared.Clone()
			own.MaxIdleConnsPerHost = max(own.MaxIdleConnsPerHost, reserveMax)
			s.reserve = own
		}
	})
	return s.reserve
}
