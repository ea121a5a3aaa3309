package warlock

// The tests in this file need a cluster at WARLOCK_ADDRESS. `scripts/python.sh --test` starts one,
// and also runs the faults that all clients must survive.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

const testPatience = time.Minute

var background = context.Background()

// start returns a client whose locks outlast any stall, and a name that only this test uses.
func start(t *testing.T) (*Client, string) {
	address := os.Getenv("WARLOCK_ADDRESS")
	if address == "" {
		t.Skip("WARLOCK_ADDRESS is not set")
	}
	client := must(Connect(background, []string{address},
		WithTTL(3*testPatience), WithTimeout(testPatience)))
	t.Cleanup(func() { client.Close() })
	// Whatever gives up has time to clean up, also after a stall.
	client.cluster.patience = testPatience
	return client, fmt.Sprint(t.Name(), time.Now().UnixNano())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func second[T any](_ T, err error) error { return err }

func expect(t *testing.T, err error, kinds ...error) {
	t.Helper()
	for _, kind := range kinds {
		if !errors.Is(err, kind) {
			t.Fatalf("expected %v, and got %v", kind, err)
		}
	}
}

func equal(t *testing.T, found, expected any) {
	t.Helper()
	if found != expected {
		t.Fatalf("expected %v, and got %v", expected, found)
	}
}

func eventually(t *testing.T, probe func() bool) {
	t.Helper()
	for began := time.Now(); !probe(); pause(background, 10*time.Millisecond, nil) {
		if time.Since(began) > testPatience {
			t.Fatal("gave up waiting")
		}
	}
}

func ask(client *Client, words ...string) any {
	return must(client.cluster.query(background, words...))
}

func waiters(client *Client, name string) int {
	return len(list(field(ask(client, "LOCK.INFO", name), "waiters")))
}

func TestAWaitThatEndsNamesTheHolderAndLeavesTheQueue(t *testing.T) {
	client, name := start(t)
	holder := must(client.Lock(background, name))
	prefix := fmt.Sprintf("%.64s:%d#", must(os.Hostname()), os.Getpid())
	equal(t, strings.HasPrefix(holder.Owner(), prefix), true)

	_, err := client.Lock(background, name+"free", Also(name), Wait(50*time.Millisecond))
	var busy *BusyError
	equal(t, errors.As(err, &busy), true)
	equal(t, busy.Name+busy.Owner, name+holder.Owner())
	equal(t, strings.Contains(err.Error(), holder.Owner()+`" has held it for`), true)
	eventually(t, func() bool {
		return errors.As(second(client.TryLock(background, name)), &busy) && busy.HeldFor > 0
	})
	equal(t, waiters(client, name), 0)

	ctx, cancel := context.WithCancel(background)
	result := make(chan error)
	go func() { result <- second(client.Lock(ctx, name)) }()
	eventually(t, func() bool { return waiters(client, name) == 1 })
	cancel()
	expect(t, <-result, context.Canceled)
	eventually(t, func() bool { return waiters(client, name) == 0 })

	expect(t, holder.Release(), nil)
	expect(t, holder.Release(), nil)
	next := must(client.TryLock(background, name))
	equal(t, next.Owner() != holder.Owner() && next.Token() > holder.Token(), true)
}

func TestReadersAndPermitsAdmitSeveralHolders(t *testing.T) {
	client, name := start(t)
	for index := 0; index < 2; index++ {
		must(client.TryLock(background, name+"read", Shared()))
		must(client.TryLock(background, name, Permits(2)))
	}
	expect(t, second(client.TryLock(background, name+"read")), ErrBusy)
	expect(t, second(client.TryLock(background, name, Permits(2))), ErrBusy)
	for _, options := range [][]LockOption{
		{Permits(0)}, {Permits(2), Shared()}, {MaxHold(0)}, {Also("")}, {Candidate("a b")},
	} {
		expect(t, second(client.TryLock(background, name, options...)), ErrInvalid)
	}
}

func TestTheContextOfWorkEndsWithTheLock(t *testing.T) {
	client, name := start(t)
	expect(t, client.WithLock(background, name, func(ctx context.Context, _ *Lock) error {
		ask(client, "LOCK.FORCE", name, "a test")
		<-ctx.Done()
		return ctx.Err()
	}), ErrLost, context.Canceled)

	var inner context.Context
	defer func() {
		equal(t, recover(), "a test")
		expect(t, inner.Err(), context.Canceled)
		must(client.Lock(background, name, Wait(testPatience)))
	}()
	client.WithLock(background, name, func(ctx context.Context, _ *Lock) error {
		inner = ctx
		panic("a test")
	})
}

func TestASectionTellsWhatItHasWritten(t *testing.T) {
	client, name := start(t)
	incrementAnd := func(then func(*Section) error) error {
		return client.WithSection(background, name, func(_ context.Context, s *Section) error {
			expect(t, s.Write("INCRBY", name, 1), nil)
			return then(s)
		})
	}
	expect(t, incrementAnd(func(*Section) error { return os.ErrExist }), os.ErrExist)
	expect(t, incrementAnd(func(s *Section) error { s.Write("SET", s); return nil }), ErrInvalid)
	expect(t, incrementAnd(func(*Section) error {
		ask(client, "LOCK.FORCE", name, "a test")
		return nil
	}), ErrLost)
	err := incrementAnd(func(s *Section) error { return s.Write("SET", name) })
	equal(t, errors.As(err, new(ServerError)) && !errors.Is(err, ErrPartial), true)
	equal(t, ask(client, "GET", name), nil)

	expect(t, incrementAnd(func(s *Section) error {
		expect(t, second(s.Read(background, "GET", name)), ErrInvalid)
		expect(t, second(s.Read(background, "DBSIZE")), ErrInvalid)
		expect(t, second(s.Read(background, "DEL", "other")), ErrInvalid)
		// This is an argument of the write, but not its key.
		must(s.Read(background, "GET", 1))
		return s.Write("LPOP", name)
	}), ErrPartial)
	equal(t, ask(client, "GET", name), "1")
}

func TestLargeBinaryValuesSurvive(t *testing.T) {
	client, name := start(t)
	lock, value := must(client.Lock(background, name)), strings.Repeat("\x00\xff\r\n", 1<<19)
	must(lock.Do(background, "SET", name, []byte(value)))
	values := must(lock.Do(background, "MGET", name, name+"missing")).List()
	equal(t, values[0].String() == value && values[1].IsNil(), true)
}

func TestAnObserverFollowsTheLeader(t *testing.T) {
	client, name := start(t)
	lock := must(client.Lock(background, name, Candidate("a#1")))
	var seen []Leader
	expect(t, client.Observe(background, name, func(leader Leader) error {
		if seen = append(seen, leader); len(seen) == 2 {
			return os.ErrClosed
		}
		return lock.Release()
	}), os.ErrClosed)
	equal(t, [2]Leader{seen[0], seen[1]}, [2]Leader{{"a#1", lock.Token()}, {}})
}

func TestGoroutinesExcludeEachOtherAndNoneIsLeft(t *testing.T) {
	other, name := start(t)
	before := runtime.NumGoroutine()
	client, _ := start(t)
	client.idleMax = 200 * time.Millisecond
	var group sync.WaitGroup
	for index := 0; index < 2*callsMax; index++ {
		group.Add(1)
		go func() {
			defer group.Done()
			must(0, client.WithSection(background, name, func(ctx context.Context, s *Section) error {
				return s.Write("SET", name, must(must(s.Read(ctx, "GET", name)).Int())+1)
			}))
		}()
	}
	group.Wait()
	equal(t, ask(other, "GET", name), decimal(2*callsMax))
	// The idle session ends, and the goroutine that closes it waits for a tenth of the TTL.
	eventually(t, func() bool { return runtime.NumGoroutine() <= before+1 })

	session := must(client.Session(background))
	expect(t, session.Set(background, name, "here"), nil)
	equal(t, ask(other, "GET", name), "here")
	client.Close()
	expect(t, session.Err(), ErrLost)
	expect(t, second(client.Lock(background, name)), ErrClosed)
	eventually(t, func() bool { return ask(other, "GET", name) == nil })
	eventually(t, func() bool { return runtime.NumGoroutine() <= before })
}
