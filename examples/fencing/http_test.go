package fencing

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
)

// reports is a service that others protect with their lock: they send its fencing token.
// The text must not depend on a read; see readReport.
type reports struct {
	mu    sync.Mutex
	text  string // guarded by mu, as is fence
	fence uint64
}

func (s *reports) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	fence, err := strconv.ParseUint(r.Header.Get("Fence"), 10, 64)
	text, readErr := io.ReadAll(r.Body)
	if err != nil || readErr != nil {
		http.Error(w, "the header Fence must contain a fencing token", http.StatusBadRequest)
		return
	}
	s.mu.Lock() // the check and the write must be atomic
	defer s.mu.Unlock()
	if fence < s.fence {
		http.Error(w, "somebody else has had the lock since", http.StatusPreconditionFailed)
		return
	}
	s.text, s.fence = string(text), fence
}

func put(ctx context.Context, url, text string, fence uint64) (status string) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader(text))
	if err != nil {
		log.Fatal(err)
	}
	r.Header.Set("Fence", strconv.FormatUint(fence, 10))
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		log.Fatal(err)
	}
	_ = response.Body.Close()
	return response.Status
}

func Example_http() {
	service := httptest.NewServer(new(reports))
	defer service.Close()
	first, second := twoHolders("june")
	fmt.Println("second:", put(ctx, service.URL, "all of it", second.Fence()))
	fmt.Println("first:", put(ctx, service.URL, "a half", first.Fence()))
	// Output:
	// second: 200 OK
	// first: 412 Precondition Failed
}
