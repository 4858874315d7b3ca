//go:build servers

package library

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
)

const (
	shopToken = "tok-4711-very-secret"
	pageSize  = 50
)

// shop is a service with orders and payments. It knows no idempotency keys: each request is a charge.
type shop struct {
	*httptest.Server

	mu       sync.Mutex
	orders   int            // with the ids 1 to orders
	charges  map[string]int // by the id of the order
	serials  map[string]int // of the first charge of each order
	total    int
	receipts map[string]map[int]bool // the serials that arrived for each order
	letters  map[string]bool
	// onCharge is called with the number of charges so far.
	onCharge func(total int)
}

type receipt struct {
	ID     string `json:"id"`
	Serial int    `json:"serial,omitempty"`
}

func newShop(t *testing.T) *shop {
	s := &shop{charges: map[string]int{}, serials: map[string]int{}, receipts: map[string]map[int]bool{}, letters: map[string]bool{}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /orders", s.listOrders)
	mux.HandleFunc("POST /charges", s.charge)
	mux.HandleFunc("POST /receipts", func(_ http.ResponseWriter, r *http.Request) {
		s.eachLine(r, func(line receipt) {
			if s.receipts[line.ID] == nil {
				s.receipts[line.ID] = map[int]bool{}
			}

			s.receipts[line.ID][line.Serial] = true
		})
	})
	mux.HandleFunc("POST /letters", func(_ http.ResponseWriter, r *http.Request) {
		s.eachLine(r, func(line receipt) { s.letters[line.ID] = true })
	})

	s.Server = httptest.NewServer(mux)
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s
}

func (s *shop) addOrders(n int, onCharge func(total int)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orders, s.onCharge = s.orders+n, onCharge
}

func (s *shop) listOrders(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	after, _ := strconv.Atoi(r.URL.Query().Get("after"))
	page := []receipt{}
	for id := after + 1; id <= min(s.orders, after+pageSize); id++ {
		page = append(page, receipt{ID: strconv.Itoa(id)})
	}

	_ = json.NewEncoder(w).Encode(page)
}

func (s *shop) charge(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Authorization") != "Bearer "+shopToken {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}

	s.eachLine(r, func(order receipt) {
		s.total++
		if s.charges[order.ID]++; s.charges[order.ID] == 1 {
			s.serials[order.ID] = s.total
		}

		if s.onCharge != nil {
			s.onCharge(s.total)
		}

		_, _ = w.Write([]byte(receiptText(order.ID, s.total)))
	})
}

func receiptText(id string, serial int) string {
	return fmt.Sprintf(`{"id":%q,"serial":%d}`, id, serial)
}

// eachLine reads the request before it takes the lock, since its sender may be frozen.
func (s *shop) eachLine(r *http.Request, use func(receipt)) {
	for lines := json.NewDecoder(r.Body); ; {
		var line receipt
		if lines.Decode(&line) != nil {
			return
		}

		s.mu.Lock()
		use(line)
		s.mu.Unlock()
	}
}

// lookUp returns the receipt of an order, or "" if it was not charged.
func (s *shop) lookUp(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.charges[id] == 0 {
		return ""
	}

	return receiptText(id, s.serials[id])
}

// checkComplete returns an error until each order has a receipt or a dead letter.
func (s *shop) checkComplete() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := 1; n <= s.orders; n++ {
		if id := strconv.Itoa(n); s.receipts[id] == nil && !s.letters[id] {
			return fmt.Errorf("order %s of %d has no receipt", id, s.orders)
		}
	}

	return nil
}

// checkBooks fails unless each order was charged once and has that receipt. Skipped orders must be dead
// letters instead, with at most one charge.
func (s *shop) checkBooks(t *testing.T, skipped map[string]bool) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := 1; n <= s.orders; n++ {
		id := strconv.Itoa(n)
		isPaid := s.charges[id] == 1 && len(s.receipts[id]) == 1 && s.receipts[id][s.serials[id]] && !s.letters[id]
		isSetAside := s.charges[id] <= 1 && s.receipts[id] == nil && s.letters[id]
		if !skipped[id] && !isPaid || skipped[id] && !isSetAside {
			t.Errorf("order %s: %d charges, receipts %v, dead letter %t, skipped %t", id, s.charges[id], s.receipts[id], s.letters[id], skipped[id])
		}
	}
}
