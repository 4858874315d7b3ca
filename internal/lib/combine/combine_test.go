package combine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// server answers a round when the test lets it.
type server struct {
	group   Group[string, int, string]
	answers chan struct{}
	results chan string
}

func newServer() *server {
	return &server{answers: make(chan struct{}), results: make(chan string, 10)}
}

func (s *server) call(ctx context.Context, key string, input int) {
	go func() {
		out, err := s.group.Do(ctx, key, input, func(ctx context.Context, inputs []int) (string, error) {
			select {
			case <-s.answers:
				return fmt.Sprint(key, inputs), nil
			case <-ctx.Done():
				s.results <- "round cancelled"
				return "", ctx.Err()
			}
		})
		s.results <- fmt.Sprint(input, ":", out, errors.Is(err, context.Canceled))
	}()
	synctest.Wait()
}

func (s *server) want(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	var got []string
	for len(s.results) > 0 {
		got = append(got, <-s.results)
	}

	if slices.Sort(got); !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func TestCallsShareTheRoundThatBeginsAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		for input := range 3 {
			s.call(t.Context(), "a", input)
		}

		s.answers <- struct{}{}
		s.want(t, "0:a[0]false")

		s.call(t.Context(), "b", 3)
		close(s.answers)
		s.want(t, "1:a[1 2]false", "2:a[1 2]false", "3:b[3]false")
		if len(s.group.next) > 0 {
			t.Errorf("%d keys are left", len(s.group.next))
		}
	})
}

func TestARoundEndsOnlyWithItsLastCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		first, endFirst := context.WithCancel(t.Context())
		second, endSecond := context.WithCancel(t.Context())
		s.call(first, "a", 1)
		s.call(second, "a", 2)
		s.call(t.Context(), "a", 3)

		endFirst()
		s.want(t, "1:true", "round cancelled")
		endSecond()
		s.want(t, "2:true")
		s.answers <- struct{}{}
		s.want(t, "3:a[2 3]false")
	})
}

func TestAPanicIsTheErrorOfItsRound(t *testing.T) {
	var group Group[int, int, int]
	_, err := group.Do(t.Context(), 0, 0, func(context.Context, []int) (int, error) { panic("broken") })
	if fault.Classify(err) != fault.ClassBug || !strings.Contains(err.Error(), "broken") {
		t.Errorf("got %v", err)
	}
}
